"""Starts the scheduled jobs of this node's groups.

Every agent tries. The transaction that marks the scheduled time as used lets only one succeed.
"""

from __future__ import annotations

import contextlib
from dataclasses import dataclass

import cronsim  # noqa: F401 - here, off the event loop, because validation does not load it for a default schedule

from agent.jobs.contract import JobRefused
from agent.jobs.control import JobControl, log_job_end
from agent.jobs.host import Host
from agent.jobs.record import Job, Summary
from agent.jobs.rules import merge_summaries
from agent.jobs.schedules import Schedule, schedules_of
from agent.jobs.store import Slot
from agent.jobs.stores import JobStores
from agent.reporting.job_status import JobOutcome, JobRequest
from agent.toolkit.errors import CoordinationError

RETRY_S = 5.0
REQUESTER = "the schedule"


@dataclass(slots=True)
class _Period:
    """The interval from one scheduled time to the next."""

    slot: int
    next_wall_s: float
    is_slot_used: bool = False
    reason: str = "no agent could start it"


class JobScheduler:
    """The schedules of one node."""

    def __init__(self, host: Host, stores: JobStores, control: JobControl) -> None:
        self._host = host
        self._stores = stores
        self._control = control
        self._periods: dict[Schedule, _Period] = {}

    async def start_due(self) -> float:
        """Start the jobs that are due, and return the number of seconds until the next call."""
        host = self._host
        schedules = [
            entry for name, group in host.configuration.groups.items() if host.groups.has_group(name) for entry in schedules_of(name, group)
        ]
        self._periods = {entry: self._periods.get(entry) or _Period(*entry.surrounding_times(host.clock.wall_s())) for entry in schedules}
        for schedule in schedules:
            with contextlib.suppress(CoordinationError):
                await self._advance(schedule)
        latest_first = sorted(self._periods.items(), key=lambda pair: -pair[1].next_wall_s)
        self._control.next_times = {(schedule.subject, schedule.kind): period.next_wall_s for schedule, period in latest_first}
        wall_s = host.clock.wall_s()
        return min((period.next_wall_s - wall_s if period.is_slot_used else RETRY_S for period in self._periods.values()), default=60.0)

    async def _advance(self, schedule: Schedule) -> None:
        period = self._periods[schedule]
        wall_s = self._host.clock.wall_s()
        if not period.slot <= wall_s < period.next_wall_s:
            if not period.is_slot_used and wall_s >= period.next_wall_s:
                await self._use_slot(schedule, period, is_late=True)
            period = self._periods[schedule] = _Period(*schedule.surrounding_times(wall_s))
        if not period.is_slot_used:
            period.is_slot_used = await self._use_slot(schedule, period, is_late=wall_s - period.slot > schedule.start_window_s)

    async def _use_slot(self, schedule: Schedule, period: _Period, *, is_late: bool) -> bool:
        """Start the job that is scheduled for this period, or record it as skipped.

        Return True if the scheduled time has now been handled, by this agent or by any other agent in either site.
        """
        store = self._stores.for_subject(schedule.subject)
        slot = Slot(store, await store.summary(schedule.subject, schedule.kind), schedule.name, period.slot)
        other_summaries = [await other.summary(schedule.subject, schedule.kind) for other in self._stores.reachable() if other is not store]
        summary = merge_summaries([slot.stored.summary, *(entry.summary for entry in other_summaries)])
        used = summary.slots.get(schedule.name)
        if used is None:  # a new schedule first runs at its next time
            return await store.skip_slot(slot, None)
        if period.slot in used:
            return True
        if is_late:
            return await self._skip(schedule, slot, period.reason)
        try:
            self._check_can_start(schedule, summary)
            request = JobRequest(self._host.clock.nonce()[:8], schedule.subject, schedule.kind, schedule.parameters, REQUESTER)
            await self._control.start(request, slot)
        except JobRefused as refusal:
            period.reason = str(refusal)
            return False
        return True

    def _check_can_start(self, schedule: Schedule, summary: Summary) -> None:
        group = self._host.group(schedule.subject)
        if group is not None and group.paused and not schedule.runs_while_paused:
            raise JobRefused(f"{schedule.subject} is paused")
        if summary.has_failed and schedule.stops_after_failure:
            raise JobRefused("the last drill of this kind failed. The schedule continues once you have run one that passes")

    async def _skip(self, schedule: Schedule, slot: Slot, reason: str) -> bool:
        clock = self._host.clock
        report = Job(
            *(clock.nonce()[:8], schedule.subject, schedule.kind, REQUESTER, "", float(slot.wall_s), schedule.parameters, schedule.name),
            outcome=JobOutcome.SKIPPED,
            sentence=reason,
            ended_wall_s=clock.wall_s(),
        )
        is_stored = await slot.store.skip_slot(slot, report)
        if is_stored:
            log_job_end(self._host.audit, report)
        return is_stored
