"""The contract through which the rules query a type of service. No rule depends on which engine it is.

If a rule would have to, this contract is incomplete and must be extended.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Protocol

from agent.decision.lease import LeaseRecord
from agent.decision.view import MemberView, ServiceView


class RejoinStep(StrEnum):
    """The step that a member needs to become the leader's standby."""

    FOLLOW = "follow"
    REWIND = "rewind"
    COPY = "copy"
    WAIT = "wait"
    """The step cannot be determined yet."""


@dataclass(frozen=True, slots=True)
class Loss:
    """Data that the leader's service has lost.

    `is_inconclusive` is set if the loss is uncertain or no other member has the data, so that it is no reason for a failover.
    """

    sentence: str
    is_inconclusive: bool = False


class Engine(Protocol):
    """The replication properties of one type of service."""

    @property
    def has_data(self) -> bool:
        """Return whether a member can lack data that another has. Standbys then replicate, and an election waits for final positions."""

    @property
    def survives_a_crash(self) -> bool:
        """Return whether a killed service still has everything that it wrote."""

    def is_recoverable(self, lsn: int) -> bool:
        """Return whether a server that has flushed up to `lsn` is certain to reach it again in crash recovery."""

    def rejoin(self, service: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> RejoinStep:
        """Return the step that makes the service of `node` a standby of `leader`."""

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """Return a message that explains how this member's history has diverged from the group's, or an empty string if it has not."""

    def loss(self, service: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord, held_s: float) -> Loss | None:
        """Return the data loss if the leader's read-only service lacks data that the members in `others` have, or else None.

        A loss forbids promoting the service. For an unreachable member, `others` has its last heartbeat with the state unknown, or None if
        it has never sent one. `held_s` is how long the leader has held its lease.
        """


def has_durable_data(engine: Engine) -> bool:
    """Return whether the service has data that survives a crash, as Postgres has."""
    return engine.has_data and engine.survives_a_crash
