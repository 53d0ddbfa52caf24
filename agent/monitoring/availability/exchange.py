"""Collects the other nodes' parts of a report through the coordinator, and supplies this node's.

A node puts its query into its health report. Each other node writes its part to `_uptime/ASKING/ANSWERING`, and then names the query in its
own health report. The asking node reads the parts and deletes them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping

from agent.coordination.coordinator import Coordinator
from agent.coordination.deletion import delete_keys
from agent.coordination.health_report import UptimeQuery
from agent.coordination.health_report_exchange import HealthReportExchange
from agent.decision.transaction import Operation, Verb
from agent.monitoring.availability.calculation import NodePart, shortened
from agent.monitoring.packing import pack, unpack
from agent.toolkit.errors import CoordinationError
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import cancel_and_wait

KEY_PREFIX = "_uptime/"
ANSWER_TIMEOUT_S = 4.0
TIMEOUT_S = 1.0


class UptimeExchange:
    """One node's side of the exchange. Call `on_reports` whenever health reports have arrived."""

    def __init__(
        self, node: str, coordinator: Coordinator, reports: HealthReportExchange, local_part: Callable[[UptimeQuery], Awaitable[NodePart]]
    ) -> None:
        self._node = node
        self._coordinator = coordinator
        self._reports = reports
        self._local_part = local_part
        self._one_query = asyncio.Lock()
        self._reports_arrived = asyncio.Event()
        self._answer_task: asyncio.Task[None] | None = None
        self.query: UptimeQuery | None = None
        """What this node is asking."""
        self.answered: dict[str, str] = {}
        """The identity of the query that this node has last answered, for each node that is asking."""

    async def stop(self) -> None:
        await cancel_and_wait(self._answer_task, timeout_s=TIMEOUT_S)

    async def ask(self, query: UptimeQuery, nodes: Collection[str]) -> dict[str, NodePart]:
        """Return a part for each of these nodes. That of a node which does not answer has only the problem."""
        current = self._reports.current_reports()
        able = [node for node in nodes if node in current]
        problem = "its agent did not answer in time"
        values: Mapping[str, bytes] = {}
        try:
            values = await self._collect(query, able) if able else {}
        except CoordinationError as error:
            problem = f"its part cannot be read: {error}"
        parts = await in_thread(lambda: {node: unpack(NodePart, value) for node, value in values.items()})
        problems = {node: problem if node in able else "its agent does not report" for node in nodes}
        return {
            node: part if (part := parts.get(node)) and part.identity == query.identity else NodePart("", problem=problems[node])
            for node in nodes
        }

    async def _collect(self, query: UptimeQuery, nodes: Collection[str]) -> dict[str, bytes]:
        async with contextlib.AsyncExitStack() as stack:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ANSWER_TIMEOUT_S):
                    await stack.enter_async_context(self._one_query)
                    stack.callback(self._set_query, None)
                    self._set_query(query)
                    await self._wait_for_answers(query, nodes)
            if self.query is not query:
                return {}
            prefix = f"{KEY_PREFIX}{self._node}/"
            entries = (await self._coordinator.read(prefix, TIMEOUT_S)).entries
            with contextlib.suppress(CoordinationError, TimeoutError):  # the next answers replace them
                await asyncio.wait_for(delete_keys(self._coordinator, prefix), TIMEOUT_S)
            return {key.removeprefix(prefix): entry.value for key, entry in entries.items()}

    def _set_query(self, query: UptimeQuery | None) -> None:
        self.query = query
        if query is not None:
            self._reports.publish_soon()

    async def _wait_for_answers(self, query: UptimeQuery, nodes: Collection[str]) -> None:
        while True:
            current = self._reports.current_reports()
            if all(query.identity in (current[node].uptime_answers or ()) for node in nodes if node in current):
                return
            self._reports_arrived.clear()
            await self._reports_arrived.wait()

    def on_reports(self) -> None:
        self._reports_arrived.set()
        if (self._answer_task is None or self._answer_task.done()) and self._next_query() is not None:
            self._answer_task = asyncio.create_task(self._answer(), name="answer queries about availability")

    def _next_query(self) -> tuple[str, UptimeQuery] | None:
        queries = {node: report.uptime_query for node, report in self._reports.current_reports().items() if report.uptime_query}
        self.answered = {node: identity for node, identity in self.answered.items() if node in queries}
        return next(((node, query) for node, query in queries.items() if self.answered.get(node) != query.identity), None)

    async def _answer(self) -> None:
        while (asked := self._next_query()) is not None:
            node, query = asked
            try:
                value = await in_thread(pack, await self._local_part(query), shortened)
                with contextlib.suppress(CoordinationError):  # the asking node reports that the part is missing
                    await self._coordinator.transact((Operation(Verb.SET, f"{KEY_PREFIX}{node}/{self._node}", value=value),), TIMEOUT_S)
            finally:
                self.answered[node] = query.identity
                self._reports.publish_soon()
