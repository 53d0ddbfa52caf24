"""Failsafe acknowledgements (promises) as they are requested, given and stored. failsafe.py has the rules."""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.lease_record import Position
from agent.toolkit.instant import Instant


@dataclass(frozen=True, slots=True)
class PromiseRequest:
    """The leader's request that a voter block any failover of its epoch.

    `nonce` identifies the round; `wait_s` is the longest wait of the leader's records.
    """

    group: str
    epoch: int
    nonce: str
    holder: str
    wait_s: float
    wrote_to: Position | None = None
    """The primary's position, which no renewal can record now."""
    awaits: tuple[str, ...] = ()
    """The standbys that the primary's commits have been waiting for, without a response, for longer than sync_timeout."""
    knows_conditions: bool = False
    """Whether the leader understands conditional acknowledgements."""
    recovered_epoch: int = 0
    """If set, this is not a request but a notice to a node that was assumed down: a recovery has ended all epochs below this one."""
    required: Position | None = None
    """The required position (replication/required.py), which no renewal can record now."""


@dataclass(frozen=True, slots=True)
class PromiseReply:
    """A voter's reply to one request. `reason` explains a refusal, and is empty if the voter acknowledges."""

    member: str
    group: str
    epoch: int
    nonce: str
    promised: bool
    reason: str = ""
    is_conditional: bool = False

    def is_reply_to(self, request: PromiseRequest, member: str) -> bool:
        """Return whether this is the reply of `member` to exactly this request."""
        actual = (self.member, self.group, self.epoch, self.nonce)
        return actual == (member, request.group, request.epoch, request.nonce)


@dataclass(frozen=True, slots=True)
class StoredPromise:
    """An acknowledgement as stored on disk.

    It has no timestamp, and is binding for the full period again after an agent restart, so one write covers a whole epoch.
    """

    epoch: int
    holder: str
    wait_s: float


@dataclass(frozen=True, slots=True)
class Promise:
    """An acknowledgement that binds this node for `wait_s` from `since`.

    `epoch` is None if the node may have given one before it lost its state.
    """

    epoch: int | None
    holder: str
    wait_s: float
    since: Instant

    @property
    def stored_form(self) -> StoredPromise | None:
        """Return the part of this failsafe acknowledgement that is saved to disk, or None if its epoch is unknown."""
        return None if self.epoch is None else StoredPromise(self.epoch, self.holder, self.wait_s)
