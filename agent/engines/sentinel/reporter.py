"""Record each change of master by Sentinel, for `quorate history` and the failover metrics. It only observes verdicts.

Every agent writes the entry, identical except for its times, so each host has the full history even with its own coordinator.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from agent.coordination.coordinator import Coordinator
from agent.coordination.history import HistoryEntry, HistoryReason, append
from agent.decision.event_kind import EventKind
from agent.decision.situation import SentinelSituation
from agent.engines.sentinel.rules import Verdict
from agent.reporting.events import EventLog
from agent.reporting.metrics import FailoverOutcome, Metrics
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
        self._outage_since: Instant | None = None
        """When the master went down or the failover began."""
        self._write_tasks: set[asyncio.Task[None]] = set()

    def on_verdict(self, verdict: Verdict) -> None:
        """Record a failover if the verdict has a new leader. The first known leader is not a change, because no failover was observed."""
        now = self._clock.now()
        if verdict.situation is SentinelSituation.SWITCHING and self._outage_since is None:
            self._outage_since = now
        choice = verdict.choice
        leader = verdict.leader
        if choice is None or leader is None:
            return
        previous = self._leader
        self._leader = leader
        has_changed = previous not in (None, leader) and choice.epoch > self._epoch
        self._epoch = max(self._epoch, choice.epoch)
        if has_changed:
            self._record_failover(leader, previous, choice.epoch, max(0.0, observer_elapsed_s(self._outage_since or now, now)))
        if has_changed or verdict.situation is not SentinelSituation.SWITCHING:
            self._outage_since = None

    def _record_failover(self, leader: str, previous: str | None, epoch: int, duration_s: float) -> None:
        if leader == self._node:
            self._metrics.failover_ended(self._group, HistoryReason.SENTINEL, FailoverOutcome.DONE, duration_s)
        wall_s = self._clock.wall_s()
        sentence = f"Sentinel promoted {leader} to replace {previous}{self.drill_note()}"
        entry = HistoryEntry(epoch, leader, previous, HistoryReason.SENTINEL, wall_s - duration_s, wall_s, duration_s, None, None, sentence)
        task = asyncio.create_task(self._write(entry), name="write history")
        self._write_tasks.add(task)
        task.add_done_callback(self._write_tasks.discard)

    async def _write(self, entry: HistoryEntry) -> None:
        try:
            await append(self._coordinator, self._group, entry)
        except QuorateError as error:
            sentence = f"cannot write the history of epoch {entry.epoch}: {error}"
            self._audit.note(EventKind.COMMAND_FAILED, self._group, entry.epoch, sentence)
