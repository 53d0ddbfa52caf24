"""What differs by kind of service: the questions that the rules ask. No rule asks which engine it is.

If one has to, outside this folder, this contract is wrong: mend it here.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from agent.decision.lease import LeaseRecord
from agent.decision.view import MemberView, ServiceView


class Rejoin(StrEnum):
    """What a member has to do to become the leader's standby."""

    FOLLOW = "follow"
    REWIND = "rewind"
    COPY = "copy"
    WAIT = "wait"
    """Cannot be told yet."""


@dataclass(frozen=True, slots=True)
class Loss:
    """What a holder's service has lost. `may_pass`: that is not certain, or nobody is known who has it: no reason to let another lead."""

    sentence: str
    may_pass: bool = False


class Engine(Protocol):
    """One kind of service."""

    @property
    def has_data(self) -> bool:
        """Whether a member can lack what another one has: then standbys receive from the leader, and a choice waits for final positions."""

    @property
    def survives_a_crash(self) -> bool:
        """Whether a service that ended by force still has all that it wrote."""

    def is_recoverable(self, lsn: int) -> bool:
        """Whether a server that has flushed up to `lsn` is certain to reach it again in crash recovery."""

    def rejoin(self, own: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> Rejoin:
        """How the service of `node` becomes a standby of `leader`."""

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """Why this member's history is no part of the group's, in one sentence; empty when it is."""

    def loss(self, own: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord) -> Loss | None:
        """Why the holder's service, which takes no writes, must not be made writable: it lost what `others` have. None: nothing was lost.

        Of a member that is not heard any more `others` has its last words, and its state as unknown; None: it said nothing yet.
        """
