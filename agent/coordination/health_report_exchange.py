"""Publishes this agent's check results and reads those of the others. A coordinator outage stops the exchange without an error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace

from agent.coordination.coordinator import Coordinator, Snapshot
from agent.coordination.health_report import KEY_PREFIX, NodeHealthReport, ReceivedHealthReport, health_report_key, merge_reports
from agent.coordination.values import encode
from agent.coordination.watch import Then, watch
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

PUBLISH_INTERVAL_S = 5.0
"""The interval between a node's reports while nothing changes."""
STALE_AFTER_S = 3 * PUBLISH_INTERVAL_S
"""A report that was received longer ago than this no longer counts."""
MIN_PUBLISH_INTERVAL_S = 0.2
"""The minimum interval between two reports."""
READ_GAP_PER_NODE_S = 0.02
MAX_READ_GAP_S = 2.0
"""Each read returns all reports. If every node read after every write, the traffic would grow with the cube of the number of nodes."""
RETRY_DELAY_S = 1.0
STOP_TIMEOUT_S = 1.0

ReportSource = Callable[[], NodeHealthReport]


def is_current(received: ReceivedHealthReport, now: Instant) -> bool:
    """Return whether the report is recent enough to count."""
    age_s = received.age_s(now)
    return age_s is not None and age_s < STALE_AFTER_S


class HealthReportExchange:
    """Exchanges one node's health reports. `build_report` returns its current report; `on_reports` is called after each read."""

    def __init__(
        self, node: str, clock: Clock, coordinator: Coordinator, build_report: ReportSource, on_reports: Callable[[], None]
    ) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._build_report = build_report
        self._on_reports = on_reports
        self._incarnation = clock.nonce()
        self._beat = 0
        self._wakeup = asyncio.Event()
        self._reports: dict[str, ReceivedHealthReport] | None = None
        self._first_read_done = asyncio.Event()
        self.is_disconnected = False
        """Whether the last read from the coordinator failed."""
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def peer_reports(self) -> Mapping[str, ReceivedHealthReport]:
        """Return the latest report of each other node, regardless of its age."""
        return {node: received for node, received in (self._reports or {}).items() if node != self._node}

    def current_reports(self) -> dict[str, NodeHealthReport]:
        """Return the reports of the other nodes that are recent enough to count."""
        now = self._clock.now()
        return {node: received.report for node, received in self.peer_reports().items() if is_current(received, now)}

    def start(self) -> None:
        """Start publishing and reading reports."""
        if not self._tasks:
            self._first_read_done.clear()
            self._wakeup.set()
            self._tasks = (start_loop(self._publish_loop, "publish health reports"), start_loop(self._read_loop, "read health reports"))

    async def stop(self) -> None:
        """Stop publishing and reading. The other nodes notice when this node's report becomes stale."""
        tasks = self._tasks
        self._tasks = ()
        self._reports = None
        self.is_disconnected = False
        await cancel_and_wait(*tasks, timeout_s=STOP_TIMEOUT_S)

    def publish_soon(self) -> None:
        """Publish a report without waiting for the interval, because something has changed."""
        self._wakeup.set()

    async def _publish_loop(self) -> None:
        warning = RepeatedWarning("checks.not_told", "", self._clock)
        await self._first_read_done.wait()  # read first, so that the reports sent in reply count as fresh
        while True:
            await wait_for_event(self._wakeup, PUBLISH_INTERVAL_S)
            self._wakeup.clear()
            try:
                await self._publish()
                warning.clear()
            except CoordinationError as error:
                warning.warn(str(error))
                self._wakeup.set()
                await asyncio.sleep(RETRY_DELAY_S)
            await asyncio.sleep(MIN_PUBLISH_INTERVAL_S)

    async def _publish(self) -> None:
        self._beat += 1
        value = encode(replace(self._build_report(), beat=self._beat, incarnation=self._incarnation))
        await self._coordinator.transact((Operation(Verb.SET, health_report_key(self._node), value=value),), PUBLISH_INTERVAL_S)

    async def _read_loop(self) -> None:
        warning = RepeatedWarning("checks.not_heard", "", self._clock)
        await watch(self._coordinator, KEY_PREFIX, self._on_snapshot, warning, on_error=self._on_read_error)

    async def _on_snapshot(self, snapshot: Snapshot) -> Then:
        self.is_disconnected = False
        known_incarnations = self._peer_incarnations()
        self._reports = merge_reports(self._reports, snapshot, self._clock.now())
        self._first_read_done.set()
        if not self._peer_incarnations() <= known_incarnations:
            self.publish_soon()
        self._on_reports()
        await asyncio.sleep(min(MAX_READ_GAP_S, READ_GAP_PER_NODE_S * len(self._reports)))
        return Then.WAIT

    def _on_read_error(self) -> None:
        self.is_disconnected = True

    def _peer_incarnations(self) -> set[str]:
        """Return the IDs of the other agents' current runs (their incarnations), from their health reports.

        When a new ID appears, this node publishes its report at once, because its stored report may be stale.
        """
        return {received.report.incarnation for received in self.peer_reports().values()}
