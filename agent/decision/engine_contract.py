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


class Rejoin(StrEnum):
    """The step that a member needs to become the leader's standby."""

    FOLLOW = "follow"
    REWIND = "rewind"
    COPY = "copy"
    WAIT = "wait"
    """Cannot be told yet."""


@dataclass(frozen=True, slots=True)
class Loss:
    """Data that the leader's service has lost. `may_pass`: the loss is uncertain or no member has the data, so do not fail over."""

    sentence: str
    may_pass: bool = False


class Engine(Protocol):
    """The replication properties of one type of service."""

    @property
    def has_data(self) -> bool:
        """True if a member can lack data that another has. Standbys then replicate, and an election waits for final positions."""

    @property
    def survives_a_crash(self) -> bool:
        """True if a killed service still has everything that it wrote."""

    def is_recoverable(self, lsn: int) -> bool:
        """True if a server that has flushed up to `lsn` is certain to reach it again in crash recovery."""

    def rejoin(self, own: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> Rejoin:
        """The step that makes the service of `node` a standby of `leader`."""

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """A message that explains how this member's history has diverged from the group's; empty if it has not."""

    def loss(self, own: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord) -> Loss | None:
        """The data that `others` have and the leader's read-only service has lost, which forbids its promotion. None: no loss.

        For an unreachable member, `others` has its last heartbeat with the state unknown; None if it has never sent one.
        """
