"""Authentication between agents: HMAC-SHA256 with the shared key over each request and reply. No I/O.

A request's signature covers method, path, sender, receiver, a time, a nonce and the body. A reply's covers its status, both names, the
request's nonce, a time and the body. The time is a *stamp* that the receiver issued with its last reply, made of its incarnation and its
boot clock, so wall clock errors do not matter.

A captured request cannot be replayed to another receiver, after a restart, after STAMP_TTL_S, or twice: within STAMP_TTL_S each nonce is
accepted once, with bounded memory. A sender without a valid stamp gets a fresh one in a signed reply and retries, which happens once after
a start and once after an idle period. Unsigned input never creates state.
"""

from __future__ import annotations

import hashlib
import hmac
from dataclasses import dataclass
from enum import Enum, auto

from agent.coordination.peers.keys import AcceptedKeys
from agent.toolkit.clock import Clock
from agent.toolkit.instant import NANOSECONDS

STAMP_TTL_S = 20.0
"""How long a stamp is valid, by the clock of the node that issued it."""
MAX_NONCES = 4096
"""The limit on stored nonces. Only a holder of the key can reach it; requests are then refused until the oldest nonces expire."""

PEER_HEADER = "Quorate-Peer"
RECEIVER_HEADER = "Quorate-For"
NONCE_HEADER = "Quorate-Nonce"
STAMP_HEADER = "Quorate-Stamp"
MAC_HEADER = "Quorate-Mac"


@dataclass(frozen=True, slots=True)
class SignedRequest:
    """The signed fields of a request."""

    method: str
    path: str
    sender: str
    receiver: str
    stamp: str
    nonce: str
    body: bytes

    def mac(self, key: bytes) -> str:
        return _mac(key, "question", self.method, self.path, self.sender, self.receiver, self.stamp, self.nonce, self.body)

    def headers(self, keys: AcceptedKeys) -> dict[str, str]:
        """Return the HTTP headers that authenticate the request."""
        headers = {PEER_HEADER: self.sender, RECEIVER_HEADER: self.receiver, NONCE_HEADER: self.nonce, STAMP_HEADER: self.stamp}
        return {**headers, MAC_HEADER: self.mac(keys.signing_key)}


@dataclass(frozen=True, slots=True)
class SignedReply:
    """The signed fields of a reply. `sender` is the requesting node, and `stamp` is a fresh one from the receiver."""

    status: int
    sender: str
    receiver: str
    stamp: str
    nonce: str
    body: bytes

    def mac(self, key: bytes) -> str:
        return _mac(key, "answer", str(self.status), self.sender, self.receiver, self.stamp, self.nonce, self.body)

    def headers(self, key: bytes) -> dict[str, str]:
        """Return the HTTP headers that authenticate the reply. `key` must be the key that signed the request."""
        return {PEER_HEADER: self.receiver, STAMP_HEADER: self.stamp, MAC_HEADER: self.mac(key)}


def _mac(key: bytes, *parts: str | bytes) -> str:
    """Return the HMAC of the parts. Each is prefixed with its length, so that different lists never produce the same input."""
    mac = hmac.new(key, b"quorate peers 1", hashlib.sha256)
    for part in parts:
        data = part.encode("utf-8", "surrogateescape") if isinstance(part, str) else part
        mac.update(b"%d:" % len(data))
        mac.update(data)
    return mac.hexdigest()


def find_signing_key(message: SignedRequest | SignedReply, mac: str, keys: AcceptedKeys) -> bytes | None:
    """Return the accepted key that signed the message, or None. It takes the same time for a wrong signature as for a correct one."""
    matching_key = None
    for key in keys.keys:
        if hmac.compare_digest(message.mac(key).encode(), mac.encode("utf-8", "surrogateescape")):
            matching_key = key
    return matching_key


class Verdict(Enum):
    """The result of authenticating a request."""

    ADMITTED = auto()
    STALE = auto()
    """The signature is correct, but the stamp is from another incarnation or has expired, or the nonce was already used."""
    STRANGER = auto()
    """The request is not signed with an accepted key, or is addressed to another node."""


class ReplayGuard:
    """Issues stamps that are valid for `ttl_s`, and admits each request that has one once."""

    def __init__(self, clock: Clock, ttl_s: float = STAMP_TTL_S) -> None:
        self._clock = clock
        self._ttl_ns = ttl_s * NANOSECONDS
        self._incarnation = clock.nonce()
        self._nonces: dict[tuple[str, str], int] = {}

    def stamp(self) -> str:
        """Return a new stamp: this agent's incarnation and its current boot clock."""
        return f"{self._incarnation}-{self._clock.now().boot_ns}"

    def is_valid(self, stamp: str) -> bool:
        """Return whether this agent process has issued the stamp, and it has not expired."""
        issued_ns = self._stamp_issued_ns(stamp)
        return issued_ns is not None and 0 <= self._clock.now().boot_ns - issued_ns <= self._ttl_ns

    def admit(self, request: SignedRequest) -> bool:
        """Return whether the request's stamp is valid and its nonce is new. Call it only for a correct signature."""
        now_ns = self._clock.now().boot_ns
        issued_ns = self._stamp_issued_ns(request.stamp)
        self._expire_nonces(now_ns)
        nonce_id = (request.sender, request.nonce)
        is_replay = nonce_id in self._nonces
        if issued_ns is None or not self.is_valid(request.stamp) or is_replay or len(self._nonces) >= MAX_NONCES:
            return False
        self._nonces[nonce_id] = issued_ns
        return True

    def _stamp_issued_ns(self, stamp: str) -> int | None:
        incarnation, _, issued_ns = stamp.partition("-")
        is_valid = incarnation == self._incarnation and issued_ns.isascii() and issued_ns.isdecimal() and len(issued_ns) < 20
        return int(issued_ns) if is_valid else None

    def _expire_nonces(self, now_ns: int) -> None:
        """Drop the nonces whose stamps have expired. A replay of such a request is refused because of its stamp."""
        if len(self._nonces) >= MAX_NONCES // 2:
            self._nonces = {nonce_id: issued_ns for nonce_id, issued_ns in self._nonces.items() if now_ns - issued_ns <= self._ttl_ns}


class PeerVerifier(ReplayGuard):
    """The receiving side: admits each request that is signed with a peer key once."""

    def __init__(self, node: str, keys: AcceptedKeys, clock: Clock) -> None:
        super().__init__(clock)
        self.node = node
        self._keys = keys

    def independent_copy(self) -> PeerVerifier:
        """Return a verifier with the same keys, but its own stamps and nonces."""
        return PeerVerifier(self.node, self._keys, self._clock)

    def verify(self, request: SignedRequest, mac: str) -> tuple[Verdict, bytes]:
        """Authenticate a request. Return the verdict, and the key with which to sign the reply."""
        key = find_signing_key(request, mac, self._keys)
        if key is None or request.receiver != self.node or not request.nonce or not request.sender:
            return Verdict.STRANGER, self._keys.signing_key
        return Verdict.ADMITTED if self.admit(request) else Verdict.STALE, key
