"""Everything in the agent that a lease does not need: checks, gates, remediations, notifications, traffic splits, jobs, HTTP and reloads.

app.py imports this module in a thread after the first renewal. The control loops are running by then, so nothing here may block them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from agent.configuration.address import host_and_port
from agent.configuration.group_spec import is_in_a_group
from agent.coordination.peers.signing import PeerVerifier
from agent.engines.contract import SupportsHealthChecks
from agent.groups import Groups
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.check_report import count_run, judge, note_change
from agent.monitoring.gates import GateKeeper
from agent.monitoring.history_file import HistoryFile
from agent.monitoring.scheduler import ScheduledCheck, Scheduler
from agent.notifications.notifications import Notifications
from agent.parts import Parts
from agent.reload_result import ReloadResult, write_result
from agent.reloading import FileReader, begins_anew
from agent.remediation.remediations import Remediations
from agent.reporting.group_reporter import tell_signpost
from agent.reporting.metrics import CheckKey
from agent.routing.endpoints_of_groups import signposts_here
from agent.status_service import StatusService
from agent.toolkit.errors import ConfigurationError
from agent.traffic.service import Traffic
from agent.traffic.tools import Tools
from agent.web.access import Access
from agent.web.peers import PeerEdge
from agent.web.server import Serving, make_app, serve
from agent.web.source import Sources
from agent.wiring import tokens_of

if TYPE_CHECKING:
    from agent.monitoring.worker.pool import WorkerPool

log = structlog.get_logger()


class Services:
    """The services of one agent."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._history_file = HistoryFile(parts.folder.path, parts.clock)
        self._scheduler = Scheduler(parts.clock, on_run=partial(count_run, parts.metrics, self._history_file.history))
        self._gates = GateKeeper(parts.node, parts.clock, parts.coordinator, self._scheduler, parts.audit)
        known = (parts.node, parts.clock, parts.coordinator, self._gates, parts.audit)
        self._remediations = Remediations(*known, parts.groups, parts.sentinel_groups)
        self._notifications = Notifications(*known, parts.metrics, parts.folder.path)
        self._traffic = Traffic(Tools(*known, parts.folder.path))
        self._access = Access(parts.tokens, private=parts.configuration.api.private)
        self._refused: list[str] = []
        """Why the last reload failed."""
        self._workers: WorkerPool | None = None
        """The pool that runs the checks. None on a node that is in no group, where checks run in the agent itself."""
        self._serving: Serving | None = None

    async def start(self) -> None:
        """Start all services. The HTTP server starts last."""
        parts = self._parts
        began_wall_s = parts.clock.wall_s()
        await self._make_signposts()
        status = StatusService(
            parts.node,
            parts.clock,
            parts.coordinator,
            parts.groups,
            self._scheduler,
            parts.audit,
            watchdog=parts.watchdog,
            sentinel_groups=parts.sentinel_groups,
            folder=parts.folder,
            refused=self._refused,
            gates=self._gates,
            watches=parts.watches,
            remediations=self._remediations,
            notifications=self._notifications,
            history=self._history_file.history,
        )
        groups = Groups(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
        known = (parts.node, parts.incarnation, parts.clock, parts.coordinator, parts.audit, parts.folder.path, parts.configuration)
        parts.jobs = status.job_service = Jobs(Host(*known, groups, parts.groups, status.status, status.group, self._traffic.splits))
        status.traffic = self._traffic
        for loop in parts.groups.values():
            if isinstance(loop.tools.service, SupportsHealthChecks):
                self._scheduler.subscribe_action(partial(judge, loop.tools.service.hear, loop.look_anew))
        self._scheduler.subscribe(partial(note_change, parts.audit))
        if is_in_a_group(parts.configuration, parts.node):
            self._workers = (await asyncio.to_thread(import_module, "agent.monitoring.worker.pool")).WorkerPool(parts.clock)
        await self._take_catalogue(await asyncio.to_thread(catalogue_of, parts.configuration, parts.node, pool=self._workers))
        self._scheduler.start()
        verifier = None if parts.keys is None else PeerVerifier(parts.node, parts.keys, parts.clock)
        application = make_app(Sources(status, groups, self._remediations), parts.metrics, self._access, PeerEdge(verifier, parts.desks))
        host, port = host_and_port(parts.configuration.nodes[parts.node].listens_on)
        self._serving = await serve(application, host, port, parts.configuration.api.tls)
        await write_result(parts.folder.path, ReloadResult(began_wall_s))

    async def _make_signposts(self) -> None:
        parts = self._parts
        build = partial(signposts_here, parts.configuration, parts.node, parts.clock, partial(tell_signpost, parts.audit))
        for name, loop in parts.groups.items():
            loop.tools.signposts = await build(name, loop.tools.knowledge.take_signposts)
            loop.wake()
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.follower.signposts = await build(name, sentinel.take_signposts)

    async def _take_catalogue(self, catalogue: tuple[ScheduledCheck, ...]) -> None:
        parts = self._parts
        await self._history_file.keep(each.name for each in catalogue)
        await self._scheduler.reload(catalogue)
        parts.metrics.keep(
            [CheckKey(c.name, c.check.kind, c.check.level.value) for c in catalogue], {*parts.groups, *parts.sentinel_groups}
        )
        await self._gates.take(parts.configuration)
        await self._traffic.take(parts.configuration)
        await asyncio.gather(self._remediations.take(parts.configuration), self._notifications.take(parts.configuration))
        if parts.jobs is not None:
            await parts.jobs.take(parts.configuration)
        parts.metrics.reloaded(parts.clock.wall_s(), is_taken=True)

    def file_reader(self, path: Path, environment: Mapping[str, str]) -> FileReader:
        """Return a reader for `reload`. The caller must close it."""
        return FileReader(path, environment, self._parts.node, self._workers)

    async def reload(self, reader: FileReader, stopping: asyncio.Event) -> bool:
        """Apply the changed file, and return whether the agent must restart to do so. An invalid file changes nothing."""
        parts = self._parts
        began_wall_s = parts.clock.wall_s()
        try:
            fresh = await reader.read(parts.configuration)
            tokens = await asyncio.to_thread(tokens_of, fresh.configuration)
        except ConfigurationError as error:
            parts.metrics.reloaded(parts.clock.wall_s(), is_taken=False)
            if not stopping.is_set() and begins_anew(error, parts.groups, self._refused):
                return True
            await write_result(parts.folder.path, ReloadResult(began_wall_s, tuple(self._refused or error.problems)))
            return False
        parts.configuration = fresh.configuration
        self._access.tokens = tokens
        self._refused[:] = ()
        for name, loop in parts.groups.items():
            loop.reconfigure(fresh.groups[name])
            await loop.tools.remembered.note_shared(loop.tools.knowledge.group.shared)
        await self._take_catalogue(fresh.catalogue)
        log.info("configuration.reloaded", path=str(reader.path))
        await write_result(parts.folder.path, ReloadResult(began_wall_s))
        return False

    async def stop(self) -> None:
        """Stop all services, the HTTP server first. This also works after a start that failed halfway."""
        jobs = self._parts.jobs
        if self._serving is not None:
            await self._serving.close()
        await asyncio.gather(self._remediations.stop(), self._notifications.stop(), *([] if jobs is None else [jobs.stop()]))
        await asyncio.gather(self._traffic.stop(), self._gates.stop())
        await asyncio.gather(self._scheduler.close(), self._history_file.close())
        if self._workers is not None:
            await self._workers.close()
