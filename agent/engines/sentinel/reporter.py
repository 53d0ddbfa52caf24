"""Record each change of master and each outage, for `quorate history` and the failover metrics. It only observes verdicts.

Every agent writes a change, identical except for its times, so each host has the full history even with its own coordinator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from agent.coordination.coordinator import Coordinator
from agent.coordination.history import MIN_RECORDED_OUTAGE_S, HistoryEntry, HistoryReason, append
from agent.decision.event_kind import EventKind
from agent.engines.sentinel.rules import Verdict
from agent.reporting.events import EventLog
from agent.reporting.metrics import FailoverOutcome, Metrics
from agent.reporting.outage_events import note_outage
from agent.reporting.write_availability import WriteAvailability
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import Instant, observer_elapsed_s


class SentinelReporter:
    """Records the failovers of one group on one node."""

    def __init__(self, group: str, node: str, clock: Clock, audit: EventLog, metrics: Metrics, coordinator: Coordinator) -> None:
        self._group = group
        self._node = node
        self._clock = clock
        self._audit = audit
        self._metrics = metrics
        self._coordinator = coordinator
        self.drill_note: Callable[[], str] = lambda: ""
        """Names the drill that has interrupted the group, if any."""
        self._leader: str | None = None
        self._epoch = 0
        self._replaced: str | None = None
        """The previous master, until its successor serves clients."""
        self._last_outage: tuple[Instant, Instant] | None = None
        self._write_tasks: set[asyncio.Task[None]] = set()
        self._write_order = asyncio.Lock()

    def on_verdict(self, verdict: Verdict, service: WriteAvailability) -> None:
        """Record a new leader, and its downtime when that ends. The first known leader is not a change, as no failover was observed."""
        choice = verdict.choice
        leader = verdict.leader
        if choice is None or leader is None:
            return
        has_changed = self._leader not in (None, leader) and choice.epoch > self._epoch
        if has_changed:
            self._replaced = self._leader
        if has_changed and leader == self._node:
            self._metrics.failover_ended(self._group, HistoryReason.SENTINEL, FailoverOutcome.DONE)
        self._leader = leader
        self._epoch = max(self._epoch, choice.epoch)
        if service.accepts_writes:
            self._end_downtime(leader, service.last_outage)
        elif has_changed:
            self._record(leader, observer_elapsed_s(service.since, self._clock.now()))

    def _end_downtime(self, leader: str, outage: tuple[Instant, Instant] | None) -> None:
        duration_s = 0.0 if outage is None or outage == self._last_outage else observer_elapsed_s(*outage)
        self._last_outage = outage
        if self._replaced is not None and leader == self._node:
            self._metrics.downtime_ended(self._group, duration_s)
        if self._replaced is not None or (leader == self._node and duration_s >= MIN_RECORDED_OUTAGE_S):
            entry = self._record(leader, duration_s)
            if leader == self._node:
                note_outage(self._audit, self._group, entry)
        self._replaced = None

    def _record(self, leader: str, duration_s: float) -> HistoryEntry:
        wall_s = self._clock.wall_s()
        times = wall_s - duration_s, wall_s, duration_s
        reason = HistoryReason.BACK if self._replaced is None else HistoryReason.SENTINEL
        event = "the master was unavailable" if self._replaced is None else f"Sentinel promoted {leader} to replace {self._replaced}"
        entry = HistoryEntry(self._epoch, leader, self._replaced or leader, reason, *times, None, None, f"{event}{self.drill_note()}")
        task = asyncio.create_task(self._write(entry), name="write history")
        self._write_tasks.add(task)
        task.add_done_callback(self._write_tasks.discard)
        return entry

    async def _write(self, entry: HistoryEntry) -> None:
        try:
            async with self._write_order:
                await append(self._coordinator, self._group, entry)
        except QuorateError as error:
            sentence = f"cannot write the history of epoch {entry.epoch}: {error}"
            self._audit.note(EventKind.COMMAND_FAILED, self._group, entry.epoch, sentence)
