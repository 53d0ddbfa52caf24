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

from agent.coordination.peers.keys import KnownKeys
from agent.toolkit.clock import Clock
from agent.toolkit.instant import NANOSECONDS

STAMP_S = 20.0
"""How long a stamp is valid, by the clock of the node that issued it."""
MAX_NONCES = 4096
"""The limit on stored nonces. Only a holder of the key can reach it; requests are then refused until the oldest nonces expire."""

PEER = "Quorate-Peer"
MEANT = "Quorate-For"
NONCE = "Quorate-Nonce"
STAMP = "Quorate-Stamp"
MAC = "Quorate-Mac"


@dataclass(frozen=True, slots=True)
class Asked:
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

    def headers(self, keys: KnownKeys) -> dict[str, str]:
        """Return the HTTP headers that authenticate the request."""
        named = {PEER: self.sender, MEANT: self.receiver, NONCE: self.nonce, STAMP: self.stamp}
        return {**named, MAC: self.mac(keys.signing)}


@dataclass(frozen=True, slots=True)
class Answered:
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
        return {PEER: self.receiver, STAMP: self.stamp, MAC: self.mac(key)}


def _mac(key: bytes, *parts: str | bytes) -> str:
    """Return the HMAC of the parts. Each is prefixed with its length, so that different lists never produce the same input."""
    mac = hmac.new(key, b"quorate peers 1", hashlib.sha256)
    for part in parts:
        data = part.encode("utf-8", "surrogateescape") if isinstance(part, str) else part
        mac.update(b"%d:" % len(data))
        mac.update(data)
    return mac.hexdigest()


def signed_with(said: Asked | Answered, mac: str, keys: KnownKeys) -> bytes | None:
    """Return the accepted key that signed the message, or None. It takes the same time for a wrong signature as for a correct one."""
    found = None
    for key in keys.keys:
        if hmac.compare_digest(said.mac(key).encode(), mac.encode("utf-8", "surrogateescape")):
            found = key
    return found


class Verdict(Enum):
    """The result of authenticating a request."""

    ADMITTED = auto()
    STALE = auto()
    """The signature is correct, but the stamp is from another incarnation or has expired, or the nonce was already used."""
    STRANGER = auto()
    """The request is not signed with an accepted key, or is addressed to another node."""


class PeerVerifier:
    """The receiving side: issues stamps, and admits each signed request once."""

    def __init__(self, node: str, keys: KnownKeys, clock: Clock) -> None:
        self.node = node
        self._keys = keys
        self._clock = clock
        self._life = clock.nonce()
        self._nonces: dict[tuple[str, str], int] = {}

    def stamp(self) -> str:
        """Return a new stamp: this agent's incarnation and its current boot clock."""
        return f"{self._life}-{self._clock.now().boot_ns}"

    def judge(self, asked: Asked, mac: str) -> tuple[Verdict, bytes]:
        """Authenticate a request. Return the verdict, and the key with which to sign the reply."""
        key = signed_with(asked, mac, self._keys)
        if key is None or asked.receiver != self.node or not asked.nonce or not asked.sender:
            return Verdict.STRANGER, self._keys.signing
        now_ns = self._clock.now().boot_ns
        made_ns = self._made_ns(asked.stamp)
        self._forget(now_ns)
        name = (asked.sender, asked.nonce)
        known = name in self._nonces
        if made_ns is None or not 0 <= now_ns - made_ns <= STAMP_S * NANOSECONDS or known or len(self._nonces) >= MAX_NONCES:
            return Verdict.STALE, key
        self._nonces[name] = made_ns
        return Verdict.ADMITTED, key

    def _made_ns(self, stamp: str) -> int | None:
        life, _, made_ns = stamp.partition("-")
        is_ours = life == self._life and made_ns.isascii() and made_ns.isdecimal() and len(made_ns) < 20
        return int(made_ns) if is_ours else None

    def _forget(self, now_ns: int) -> None:
        """Drop the nonces whose stamps have expired. A replay of such a request is refused because of its stamp."""
        if len(self._nonces) >= MAX_NONCES // 2:
            self._nonces = {name: made for name, made in self._nonces.items() if now_ns - made <= STAMP_S * NANOSECONDS}
