"""Exchanges the nodes' overviews through the coordinator, so that any node's web UI can list every check.

An overview is large, so it is published only on demand: a node whose web UI is open requests it in its health report.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable

from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report_exchange import HealthReportExchange
from agent.decision.transaction import Operation, Verb
from agent.monitoring.overview import NodeOverview, Overview, pack_overview, unpack_overview
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait, wait_for_event

KEY_PREFIX = "_overviews/"
REQUEST_TTL_S = 60.0
PUBLISH_EVERY_S = 10.0
MIN_INTERVAL_S = 2.0
TIMEOUT_S = 2.0


class OverviewExchange:
    """Publishes this node's overview and reads those of the others. Call `serve_requests` whenever health reports have arrived."""

    def __init__(
        self,
        node: str,
        clock: Clock,
        coordinator: Coordinator,
        reports: HealthReportExchange,
        local_overview: Callable[[], Awaitable[NodeOverview]],
    ) -> None:
        self._node = node
        self._clock = clock
        self._coordinator = coordinator
        self._reports = reports
        self._local_overview = local_overview
        self._requested_at: Instant | None = None
        self._changed = asyncio.Event()
        self._publish_task: asyncio.Task[None] | None = None
        self.is_published = False

    @property
    def is_wanted(self) -> bool:
        """Whether a client has recently requested the overview from this node."""
        return self._requested_at is not None and observer_elapsed_s(self._requested_at, self._clock.now()) < REQUEST_TTL_S

    async def read(self, others: Iterable[str]) -> Overview:
        """Return the check overviews of this node and of the nodes in `others`.

        Nodes publish their overviews only on demand. The first call therefore asks them to publish, and returns whatever they published
        last, which may be outdated.
        """
        was_wanted = self.is_wanted
        self._requested_at = self._clock.now()
        if not was_wanted:
            self._reports.publish_soon()
        names = tuple(others)
        current = {node for node, report in self._reports.current_reports().items() if report.publishes_overview}
        local_overview = await self._local_overview()
        try:
            entries = (await self._coordinator.read(KEY_PREFIX, TIMEOUT_S)).entries if names else {}
        except CoordinationError as error:
            return Overview((local_overview, *map(NodeOverview, names)), f"cannot read the checks of the other nodes: {error}")
        values = {name: entry.value if (entry := entries.get(KEY_PREFIX + name)) else b"" for name in names}
        return Overview(
            (
                local_overview,
                *await in_thread(lambda: [unpack_overview(name, values[name], is_current=name in current) for name in names]),
            )
        )

    def _is_requested(self) -> bool:
        return any(report.wants_overviews for report in self._reports.current_reports().values())

    def serve_requests(self) -> None:
        if (self._publish_task is None or self._publish_task.done()) and self._is_requested():
            self._publish_task = asyncio.create_task(self._publish(), name="publish the overview")

    def publish_soon(self) -> None:
        """Publish again without waiting for the full interval, because a check has changed its status."""
        self._changed.set()

    async def stop(self) -> None:
        await cancel_and_wait(self._publish_task, timeout_s=TIMEOUT_S)

    async def _publish(self) -> None:
        warning = RepeatedWarning("checks.overview_not_published", "", self._clock)
        try:
            while self._is_requested():
                self._changed.clear()
                value = await in_thread(pack_overview, await self._local_overview())
                try:
                    await self._coordinator.transact((Operation(Verb.SET, KEY_PREFIX + self._node, value=value),), TIMEOUT_S)
                    warning.clear()
                    self._announce(is_published=True)
                except CoordinationError as error:
                    warning.warn(str(error))
                    self._announce(is_published=False)
                await asyncio.sleep(MIN_INTERVAL_S)
                await wait_for_event(self._changed, PUBLISH_EVERY_S - MIN_INTERVAL_S)
        finally:
            self._announce(is_published=False)

    def _announce(self, *, is_published: bool) -> None:
        if is_published is not self.is_published:
            self.is_published = is_published
            self._reports.publish_soon()
