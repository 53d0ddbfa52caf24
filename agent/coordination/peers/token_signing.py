"""Proves that a client has an API token without sending it. No I/O.

The client first sends its request with the bare scheme, and is refused with the agent's name and a stamp (signing.py). It then repeats the
request with a proof: the token, encrypted with a key stream that depends on the token's hash and on the whole request. The agent decrypts
the proof with each stored hash, and accepts a result that has this hash.

As in SCRAM, the stored hash is therefore no credential, because a proof needs the token itself. Only a party that has both the hash and a
captured request can recover the token.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from collections.abc import Iterable

from agent.coordination.peers.signing import SignedRequest

SCHEME = "Quorate"
STAMP_TTL_S = 8.0
"""A client uses a stamp at once, and waits no longer than this for the response."""
BLOCK_BYTES = 64
"""A token is padded to a multiple of this, which hides its length."""
_CREDENTIALS = re.compile(r"([0-9a-f]{1,32}-[0-9]{1,19})\.([0-9a-f]{1,32})\.((?:[0-9a-f]{2})+)", re.ASCII)


def digest_of(token: str) -> bytes:
    return hashlib.sha256(_encoded(token)).digest()


def token_request(method: str, target: str, node: str, stamp: str, nonce: str, body: bytes) -> SignedRequest:
    """Return what a proof covers. `target` is the path with its query. The body is hashed once, however many tokens there are."""
    return SignedRequest(method, target, "", node, stamp, nonce, hashlib.sha256(body).digest())


def authorization(request: SignedRequest, token: str) -> str:
    """Return the value of the header Authorization."""
    data = _encoded(token)
    proof = _crypt(data + bytes(BLOCK_BYTES - len(data) % BLOCK_BYTES), request, digest_of(token))
    return f"{SCHEME} {request.stamp}.{request.nonce}.{proof.hex()}"


def parse_credentials(text: str) -> tuple[str, str, bytes] | None:
    """Return the stamp, the nonce and the proof in the text after the scheme, or None if it has another format."""
    match = _CREDENTIALS.fullmatch(text)
    return None if match is None else (match[1], match[2], bytes.fromhex(match[3]))


def proven_digest(request: SignedRequest, proof: bytes, digests: Iterable[bytes]) -> bytes | None:
    """Return the hash of the token that made the proof for this request, or None."""
    proven = None
    for digest in digests:
        if hmac.compare_digest(hashlib.sha256(_crypt(proof, request, digest).rstrip(b"\0")).digest(), digest):
            proven = digest
    return proven


def _crypt(data: bytes, request: SignedRequest, digest: bytes) -> bytes:
    stream = hashlib.shake_256(request.mac(digest).encode()).digest(len(data))
    return (int.from_bytes(data) ^ int.from_bytes(stream)).to_bytes(len(data))


def _encoded(token: str) -> bytes:
    return token.encode("utf-8", "surrogatepass")
