"""The rules for a service with one active instance and no data, such as a pair of proxies behind a VIP or a scheduler.

Every member shares the group's history, all positions are equal, and a standby can always follow. The candidate is chosen by health,
priority and name.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.engine_contract import RejoinStep
from agent.decision.lease import LeaseRecord, Position
from agent.decision.view import MemberView, ServiceView

FIXED_POSITION = Position(1, 0)
"""The position that every member always has."""


class ServiceEngine:
    """The engine `service`."""

    has_data = False
    survives_a_crash = True

    def is_recoverable(self, lsn: int) -> bool:
        """Return False, because there is no data."""
        del lsn
        return False

    def rejoin(self, service: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> RejoinStep:  # noqa: ARG002
        """Return FOLLOW, because a member without data cannot diverge."""
        return RejoinStep.FOLLOW

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:  # noqa: ARG002
        """Return "", because a member without data cannot diverge."""
        return ""

    def loss(self, service: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord, held_s: float) -> None:
        """Report no loss, because there is no data."""
