"""/api/v1/page/VIEW: the data of the web UI, which views/ builds from the same reports that the API and the command line give."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial

from aiohttp import web

from agent.toolkit.threads import in_thread
from agent.web.api import COORDINATOR_TIMEOUT_S, METRICS_CACHE_S, cached_json
from agent.web.single_flight import CachedResponse, SingleFlight
from agent.web.source import Sources
from agent.web.uptime import parse_query
from agent.web.views.checks import checks_view
from agent.web.views.history import history_view
from agent.web.views.measurements import report_view
from agent.web.views.parts import View
from agent.web.views.remediations import remediations_view
from agent.web.views.status import status_view
from agent.web.views.uptime import uptime_view

Build = Callable[[], View]
"""Builds a view from reports that have been collected. That may take long, so it runs in a thread."""


class PageData:
    """The handler of all views. `history` and `check` take the parameter `name`."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        self._status = sources.status
        self._flight = SingleFlight()
        self._cached_flight = SingleFlight(METRICS_CACHE_S)
        self._collectors = {
            "status": self._of_status,
            "checks": self._of_checks,
            "check": self._of_check,
            "history": self._of_history,
            "remediations": self._of_remediations,
            "uptime": self._of_uptime,
        }

    async def read(self, request: web.Request) -> web.StreamResponse:
        view = request.match_info["view"]
        if view not in self._collectors:
            raise web.HTTPNotFound(text="unknown view. If the agent was upgraded, reload the page")

        async def respond() -> CachedResponse:
            build = await self._collectors[view](request)
            return await in_thread(lambda: cached_json(build()))

        if view == "checks":
            return await self._cached_flight.respond(request, view, respond)
        return await self._flight.respond(request, request.path_qs, respond)

    def _wall_s(self) -> float:
        return self._status.wall_ms() / 1000

    async def _of_status(self, _request: web.Request) -> Build:
        return partial(status_view, self._status.status())

    async def _of_checks(self, _request: web.Request) -> Build:
        return partial(checks_view, await self._status.overview(), self._status.status())

    async def _of_check(self, request: web.Request) -> Build:
        report = await self._status.check(request.query.get("name", ""))
        if report is None:
            raise web.HTTPNotFound(text="unknown check on this node")
        return partial(report_view, report, self._wall_s())

    async def _of_history(self, request: web.Request) -> Build:
        group = request.query.get("name", "")
        if not self._sources.groups.has_group(group):  # the page drops a removed group with its next status
            return partial(history_view, group, (), self._wall_s())
        async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
            return partial(history_view, group, await self._sources.groups.history(group), self._wall_s())

    async def _of_remediations(self, _request: web.Request) -> Build:
        async with asyncio.timeout(COORDINATOR_TIMEOUT_S):
            return partial(remediations_view, await self._sources.remediations.runs(), self._wall_s())

    async def _of_uptime(self, request: web.Request) -> Build:
        report = await self._status.uptime(parse_query(request, self._status.wall_ms()))
        groups = (self._status.group(subject.name) for subject in report.subjects if subject.kind == "group")
        return partial(uptime_view, report, {group.name for group in groups if group is not None and group.engine == "service"})
