"""The timeline of a leader change, for the history: when writes stopped, when that was detected, and each step that followed.

The old and the new leader each see one half, by their own clocks. Both see the release of the lease.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.coordination.history import VACATED, HistoryStep, in_order
from agent.decision.command import Command, FenceService, PromoteService, RecoverGroup, StopService, TakeLease, VacateLease
from agent.decision.lease import LeaseState
from agent.decision.view import LeaseView
from agent.toolkit.instant import Instant, observer_elapsed_s

DETECTED = "detected"
DONE: Mapping[type[Command], str] = {
    FenceService: "fenced",
    StopService: "stopped",
    VacateLease: VACATED,
    TakeLease: "elected",
    RecoverGroup: "elected",
    PromoteService: "promoted",
}


class FailoverTimeline:
    """The steps of a leader change that one node has observed or performed since writes stopped."""

    def __init__(self) -> None:
        self._at: dict[str, Instant] = {}
        self._gave_up: int | None = None
        """The epoch whose lease this node released."""

    def look(self, lease: LeaseView, now: Instant, *, is_over: bool) -> None:
        """Update the timeline from the lease.

        `writes_resumed` clears it: a member accepts writes again, and the change has been reported.
        """
        if is_over:
            self._at.clear()
            return
        self._at.setdefault(DETECTED, now)
        if lease.record is not None and lease.record.is_vacant and lease.sight is not None:
            self._at.setdefault(VACATED, lease.sight.since)

    def did(self, command: Command, now: Instant) -> None:
        """Record the step for a command that has succeeded."""
        step = DONE.get(type(command))
        if step is not None:
            self._at.setdefault(step, now)
        if isinstance(command, VacateLease):
            self._gave_up = command.epoch

    def steps(self, began: Instant) -> tuple[HistoryStep, ...]:
        """Return the steps in chronological order, each with its seconds since `start`."""
        return in_order({name: max(0.0, at_s) for name, at_s in self._since(began).items()})

    def _since(self, began: Instant) -> dict[str, float]:
        return {name: round(observer_elapsed_s(began, at), 3) for name, at in self._at.items()}

    def handed_over(self, lease: LeaseView) -> tuple[int, tuple[HistoryStep, ...]] | None:
        """Return the new epoch and this node's steps, once another node has acquired the lease that this node released.

        The steps are timed from the release. They are returned only once, and only if the new epoch directly follows the released one.
        """
        record = lease.record
        gave_up = self._at.get(VACATED)
        if self._gave_up is None or gave_up is None or record is None or record.state is not LeaseState.HELD:
            return None
        if record.epoch <= self._gave_up:
            return None
        is_next = record.epoch == self._gave_up + 1
        self._gave_up = None
        return (record.epoch, in_order(self._since(gave_up))) if is_next else None
