"""Publishes this agent's check results and reads those of the others. A coordinator outage stops the exchange without an error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import replace

from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import FOLDER, NodeHealthReport, ReceivedHealthReport, bulletin_key, hear
from agent.coordination.values import encode
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.restarting import start_loop
from agent.toolkit.waiting import wait_for_event

TELL_S = 5.0
"""The interval between a node's reports while nothing changes."""
SILENT_AFTER_S = 3 * TELL_S
"""A report that was received longer ago than this no longer counts."""
SETTLE_S = 0.2
"""The minimum interval between two reports."""
READ_GAP_PER_NODE_S = 0.02
MAX_READ_GAP_S = 2.0
"""Each read returns all reports. If every node read after every write, the traffic would grow with the cube of the number of nodes."""
WAIT_S = 10.0
TRY_AGAIN_S = 1.0
STOP_S = 1.0

Own = Callable[[], NodeHealthReport]


def is_current(received: ReceivedHealthReport, now: Instant) -> bool:
    """Return whether the report is recent enough to count."""
    age_s = received.age_s(now)
    return age_s is not None and age_s < SILENT_AFTER_S


class HealthReportExchange:
    """Exchanges one node's health reports. `build_report` returns its current report; `on_reports` is called after each read."""

    def __init__(self, node: str, clock: Clock, coordinator: Coordinator, own: Own, on_news: Callable[[], None]) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._own = own
        self._on_news = on_news
        self._life = clock.nonce()
        self._beat = 0
        self._bell = asyncio.Event()
        self._heard: dict[str, ReceivedHealthReport] | None = None
        self._listens = asyncio.Event()
        self.is_cut_off = False
        """Whether the last read from the coordinator failed."""
        self._tasks: tuple[asyncio.Task[None], ...] = ()

    def heard(self) -> Mapping[str, ReceivedHealthReport]:
        """Return the latest report of each other node, regardless of its age."""
        return {node: heard for node, heard in (self._heard or {}).items() if node != self._node}

    def start(self) -> None:
        """Start publishing and reading reports."""
        if not self._tasks:
            self._listens.clear()
            self._bell.set()
            self._tasks = (start_loop(self._speak, "tell checks"), start_loop(self._listen, "hear checks"))

    async def stop(self) -> None:
        """Stop publishing and reading. The other nodes notice when this node's report becomes stale."""
        tasks = self._tasks
        self._tasks = ()
        self._heard = None
        self.is_cut_off = False
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=STOP_S)

    def tell_soon(self) -> None:
        """Publish a report without waiting for the interval, because something has changed."""
        self._bell.set()

    async def _speak(self) -> None:
        trouble = RepeatedWarning("checks.not_told", "", self._clock)
        await self._listens.wait()  # read first, so that the reports sent in reply count as fresh
        while True:
            await wait_for_event(self._bell, TELL_S)
            self._bell.clear()
            try:
                await self._tell()
                trouble.over()
            except CoordinationError as error:
                trouble.tell(str(error))
                self._bell.set()
                await asyncio.sleep(TRY_AGAIN_S)
            await asyncio.sleep(SETTLE_S)

    async def _tell(self) -> None:
        self._beat += 1
        value = encode(replace(self._own(), beat=self._beat, incarnation=self._life))
        await self._coordinator.transact((Operation(Verb.SET, bulletin_key(self._node), value=value),), TELL_S)

    async def _listen(self) -> None:
        trouble = RepeatedWarning("checks.not_heard", "", self._clock)
        index = 0
        while True:
            try:
                ask = self._coordinator.read(FOLDER, WAIT_S) if self._heard is None else self._coordinator.wait(FOLDER, index, WAIT_S)
                snapshot = await ask
                self.is_cut_off = False
                trouble.over()
            except CoordinationError as error:
                self.is_cut_off = True
                trouble.tell(str(error))
                await asyncio.sleep(TRY_AGAIN_S)
                continue
            before = self._lives()
            index = snapshot.index
            self._heard = hear(self._heard, snapshot, self._clock.now())
            self._listens.set()
            if not self._lives() <= before:
                self.tell_soon()
            self._on_news()
            await asyncio.sleep(min(MAX_READ_GAP_S, READ_GAP_PER_NODE_S * len(self._heard)))

    def _lives(self) -> set[str]:
        """Return the incarnations of the other agents. A new one is sent a report at once, because the stored report may be stale."""
        return {heard.bulletin.incarnation for heard in self.heard().values()}
