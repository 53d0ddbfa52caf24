"""The timeline of a leader change, for the history: when writes stopped, when that was detected, and each step that followed.

The old and the new leader each see one half, by their own clocks. Both see the release of the lease.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.coordination.history import VACATED, HistoryStep, sorted_steps
from agent.decision.command import Command, FenceService, PromoteService, RecoverGroup, StopService, TakeLease, VacateLease
from agent.decision.lease import LeaseState
from agent.decision.view import LeaseView
from agent.toolkit.instant import Instant, observer_elapsed_s

DETECTED = "detected"
STEP_NAMES: Mapping[type[Command], str] = {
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
        self._step_times: dict[str, Instant] = {}
        self._released_epoch: int | None = None
        """The epoch whose lease this node released."""

    def observe(self, lease: LeaseView, now: Instant, *, writes_resumed: bool) -> None:
        """Update the failover timeline from the current state of the lease.

        If `writes_resumed` is true, the timeline is cleared instead, because a member accepts writes again and the leader change has been
        reported.
        """
        if writes_resumed:
            self._step_times.clear()
            return
        self._step_times.setdefault(DETECTED, now)
        if lease.record is not None and lease.record.is_cleanly_released and lease.observed_lease is not None:
            self._step_times.setdefault(VACATED, lease.observed_lease.since)

    def note_command(self, command: Command, now: Instant) -> None:
        """Record the step for a command that has succeeded."""
        step = STEP_NAMES.get(type(command))
        if step is not None:
            self._step_times.setdefault(step, now)
        if isinstance(command, VacateLease):
            self._released_epoch = command.epoch

    def steps(self, start: Instant) -> tuple[HistoryStep, ...]:
        """Return the steps in chronological order, each with its seconds since `start`."""
        return sorted_steps({name: max(0.0, at_s) for name, at_s in self._seconds_since(start).items()})

    def _seconds_since(self, start: Instant) -> dict[str, float]:
        return {name: round(observer_elapsed_s(start, at), 3) for name, at in self._step_times.items()}

    def pop_handover(self, lease: LeaseView) -> tuple[int, tuple[HistoryStep, ...]] | None:
        """Return the new epoch and this node's steps, once another node has acquired the lease that this node released.

        The steps are timed from the release. They are returned only once, and only if the new epoch directly follows the released one.
        """
        record = lease.record
        released_at = self._step_times.get(VACATED)
        if self._released_epoch is None or released_at is None or record is None or record.state is not LeaseState.HELD:
            return None
        if record.epoch <= self._released_epoch:
            return None
        is_next = record.epoch == self._released_epoch + 1
        self._released_epoch = None
        return (record.epoch, sorted_steps(self._seconds_since(released_at))) if is_next else None
