"""Everything in the agent that a lease does not need: checks, gates, remediations, notifications, traffic splits, jobs, HTTP and reloads.

app.py imports this module in a thread after the first renewal. The control loops are running by then, so nothing here may block them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from agent.configuration.address import host_and_port
from agent.configuration.discovery import discovery_of
from agent.configuration.engine_section import service_of
from agent.configuration.group_spec import is_in_a_group
from agent.configuration.loader import digest_of
from agent.configuration.model import Configuration
from agent.configuration.restart_only import RestartNeeded
from agent.configuration.routing import site_of_node
from agent.coordination.peers.signing import PeerVerifier
from agent.coordination.proxy_pauses import ProxyPauses
from agent.daemon.configuration_file import Fallback, save_copy
from agent.daemon.group_operations import GroupOperations
from agent.daemon.leaving import leave
from agent.daemon.parts import Parts
from agent.daemon.reload_result import ReloadResult, write_result
from agent.daemon.reloading import FileReader, report_refusal
from agent.daemon.restarting import prepare_restart
from agent.daemon.status_service import StatusService
from agent.daemon.wiring import peers_of
from agent.decision.severity import SKIPPED
from agent.decision.view import EndpointView, ServiceState
from agent.engines.contract import SupportsHealthChecks
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.check_report import count_run, note_change, notify_service
from agent.monitoring.gates import GateKeeper
from agent.monitoring.heartbeats import Heartbeats
from agent.monitoring.scheduler import CheckState, ScheduledCheck, Scheduler
from agent.monitoring.silences import Silences
from agent.notifications.notifications import Notifications
from agent.preconditions.definition import RunningAgent
from agent.preconditions.runner import PreconditionRunner
from agent.remediation.remediations import Remediations
from agent.reporting.group_reporter import report_endpoint_event
from agent.reporting.metrics import CheckKey
from agent.routing.connection_lists import ConnectionUpdate, UpdateReply
from agent.routing.endpoint_builder import local_endpoints
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.vip_builder import addresses_to_reset
from agent.routing.vip_connections import VipConnections
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.open_files import raise_open_files_limit
from agent.traffic.context import TrafficContext
from agent.traffic.service import Traffic
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from agent.web.source import Sources

if TYPE_CHECKING:
    from agent.coordination.peers.client import PeerClient
    from agent.engines.redis.discovery.server import DiscoveryServer
    from agent.monitoring.worker.pool import WorkerPool

log = structlog.get_logger()


class Subsystems:
    """The subsystems of one agent."""

    def __init__(self, parts: Parts, configuration_path: Path, environment: Mapping[str, str]) -> None:
        self._parts = parts
        self._environment = environment
        self._history = AvailabilityHistory(parts.node, parts.state_dir.path, parts.clock, self._silenced_checks)
        self._scheduler = Scheduler(parts.clock, on_run=self._record_run, is_idle=self._is_check_idle)
        self._gates = GateKeeper(parts.node, parts.clock, parts.coordinator, self._scheduler, parts.audit)
        shared_args = (parts.node, parts.clock, parts.coordinator, self._gates, parts.audit)
        self._silences = Silences(parts.clock, parts.coordinator, parts.audit)
        self._heartbeats = Heartbeats(parts.clock)
        self._remediations = Remediations(*shared_args, parts.groups, parts.sentinel_groups, self._silences)
        self._notifications = Notifications(*shared_args, parts.metrics, parts.state_dir.path)
        self._traffic = Traffic(TrafficContext(*shared_args, parts.state_dir.path))
        self._preconditions = PreconditionRunner(RunningAgent(parts, self._scheduler, configuration_path, environment))
        self._access = Access(parts.tokens, private=parts.configuration.api.private)
        self._reload_errors: list[str] = []
        """Why the last reload failed."""
        self._leaving: Mapping[str, Configuration] = {}
        """The groups to leave when the agent stops, each with the configuration that lacks it."""
        self._workers: WorkerPool | None = None
        """The pool that runs the checks. None on a node that is in no group, where checks run in the agent itself."""
        self._serving: RunningServer | None = None
        self._discovery: list[DiscoveryServer] = []
        self._vip_connections: dict[str, VipConnections] = {}
        self._update_client: PeerClient | None = None
        """Sends the lists of VIP connections. It is not the client of failsafe mode, whose requests must not wait behind them."""

    async def start(self, fallback: Fallback | None) -> None:
        """Start all subsystems. The HTTP server starts last. `fallback` is the copy of the configuration in use, if any."""
        parts = self._parts
        started_wall_s = parts.clock.wall_s()
        raise_open_files_limit()
        self._watch_vip_connections()
        await self._build_endpoints()
        await self._start_discovery()
        status = StatusService(
            parts.node,
            parts.clock,
            parts.coordinator,
            parts.groups,
            self._scheduler,
            parts.audit,
            self._history,
            watchdog=parts.watchdog,
            sentinel_groups=parts.sentinel_groups,
            state_dir=parts.state_dir,
            problems=lambda: (*self._reload_errors, *(server.problem for server in self._discovery if server.problem)),
            gates=self._gates,
            watches=parts.watches,
            remediations=self._remediations,
            notifications=self._notifications,
            silences=self._silences.active,
        )
        groups = GroupOperations(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
        shared_args = (
            parts.node,
            parts.incarnation,
            parts.clock,
            parts.coordinator,
            parts.audit,
            parts.state_dir.path,
            parts.configuration,
        )
        parts.jobs = status.job_service = Jobs(Host(*shared_args, groups, parts.groups, status.status, status.group, self._traffic.splits))
        status.traffic = self._traffic
        status.preconditions = self._preconditions
        for loop in parts.groups.values():
            if isinstance(loop.context.service, SupportsHealthChecks):
                self._scheduler.subscribe_action(partial(notify_service, loop.context.service.on_check_result, loop.poll_service_now))
        self._scheduler.subscribe(partial(note_change, parts.audit))
        if is_in_a_group(parts.configuration, parts.node):
            self._workers = (await import_in_thread("agent.monitoring.worker.pool")).WorkerPool(parts.clock)
        await self._apply_configuration(await asyncio.to_thread(catalogue_of, parts.configuration, parts.node, pool=self._workers))
        if fallback is not None:
            self._report_fallback(fallback)
        self._scheduler.start()
        self._record_writes()
        verifier = None if parts.peer_keys is None else PeerVerifier(parts.node, parts.peer_keys, parts.clock)
        receivers = {name: connections.receive for name, connections in self._vip_connections.items()}
        peers = PeerHandlers(verifier, parts.failsafe_voters, receivers)
        postgres_groups = [name for name in parts.groups if parts.configuration.groups[name].engine == "postgres"]
        postgres_group = postgres_groups[0] if len(postgres_groups) == 1 else None
        sources = Sources(status, groups, self._remediations, self._silences, self._heartbeats, postgres_group)
        application = make_app(sources, parts.metrics, self._access, peers)
        host, port = host_and_port(parts.configuration.nodes[parts.node].listen_address)
        self._serving = await serve(application, host, port, parts.configuration.api.tls)
        log.info("api.listening", sentence=f"the web UI is at {parts.configuration.page_of(parts.node)}")
        await write_result(parts.state_dir.path, ReloadResult(started_wall_s, tuple(self._reload_errors)))

    def _record_writes(self) -> None:
        for name, watch in self._parts.watches.items():
            watch.on_writes = partial(self._history.record_writes, name)
        for name, sentinel in self._parts.sentinel_groups.items():
            sentinel.on_writes = partial(self._history.record_writes, name)

    def _record_run(self, state: CheckState) -> None:
        count_run(self._parts.metrics, state)
        self._history.record_check(state, is_idle=SKIPPED in state.causes and self._is_check_idle(state.name))

    def _silenced_checks(self) -> list[str]:
        return [silence.check for silence in self._silences.active()]

    def _is_check_idle(self, check: str) -> bool:
        """Return whether the check is in the `health` only of services that run on the leader alone, and are not active here."""
        parts = self._parts
        idle = []
        for name, loop in parts.groups.items():
            group = parts.configuration.groups[name]
            if group.engine == "service" and parts.node in group.members and check in (service := service_of(group, parts.node)).health:
                idle.append(service.runs == "leader" and loop.context.runtime_state.service.state is not ServiceState.PRIMARY)
        return bool(idle) and all(idle)

    def _report_fallback(self, fallback: Fallback) -> None:
        """Report a start with the copy of the configuration as a failed reload."""
        for problem in fallback.problems:
            log.error("configuration.refused", problem=problem)
        self._reload_errors[:] = [fallback.sentence]
        self._parts.metrics.reloaded(self._parts.clock.wall_s(), is_applied=False)

    async def _start_discovery(self) -> None:
        parts = self._parts
        if any(discovery_of(parts.configuration.groups[name], parts.node) for name in parts.groups):
            builder = await import_in_thread("agent.engines.redis.discovery.builder")
            views = {name: loop.fresh_view for name, loop in parts.groups.items()}
            self._discovery = builder.start_servers(parts.configuration, parts.node, views, parts.clock)

    def _watch_vip_connections(self) -> None:
        parts = self._parts
        all_vips = {name: loop.context.vips for name, loop in parts.groups.items()}
        all_vips |= {name: loop.follower.vips for name, loop in parts.sentinel_groups.items()}
        for name, vips in all_vips.items():
            group = parts.configuration.groups[name]
            addresses = {member: addresses_to_reset(group, site_of_node(parts.configuration, group, member)) for member in group.members}
            own_addresses = addresses.pop(parts.node, ())
            if vips is None or not own_addresses:
                continue
            if parts.peer_keys is not None and self._update_client is None:
                self._update_client = peers_of(parts.configuration, parts.node, parts.peer_keys, parts.clock)
            send = None if self._update_client is None else partial(_send_update, self._update_client, name)
            members = [member for member, theirs in addresses.items() if set(theirs) & set(own_addresses)]
            self._vip_connections[name] = VipConnections(name, own_addresses, members, send, parts.clock)
            vips.watch_connections(self._vip_connections[name])

    async def _build_endpoints(self) -> None:
        parts = self._parts

        async def build(name: str, on_change: Callable[[tuple[EndpointView, ...]], None]) -> LeaderEndpoints | None:
            pauses = ProxyPauses(parts.coordinator, name, parts.node)
            on_event = partial(report_endpoint_event, parts.audit)
            return await local_endpoints(parts.configuration, parts.node, parts.clock, pauses, on_event, name, on_change)

        for name, loop in parts.groups.items():
            loop.context.endpoints = await build(name, loop.context.runtime_state.set_endpoints)
            if loop.context.endpoints is not None:
                loop.context.runtime_state.endpoint_problem = loop.context.endpoints.lasting_problem
            loop.wake()
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.follower.endpoints = await build(name, sentinel.set_endpoints)

    async def _apply_configuration(self, catalogue: tuple[ScheduledCheck, ...]) -> None:
        parts = self._parts
        self._silences.reconfigure(parts.configuration)
        self._history.reconfigure(parts.configuration, [scheduled.name for scheduled in catalogue], {*parts.groups, *parts.sentinel_groups})
        await self._heartbeats.reconfigure(catalogue)
        await self._scheduler.reload(catalogue)
        parts.metrics.set_subjects(
            [CheckKey(c.name, c.check.kind, c.check.level.value) for c in catalogue], {*parts.groups, *parts.sentinel_groups}
        )
        await self._gates.reconfigure(parts.configuration)
        await self._traffic.reconfigure(parts.configuration)
        await asyncio.gather(self._remediations.reconfigure(parts.configuration), self._notifications.reconfigure(parts.configuration))
        if parts.jobs is not None:
            await parts.jobs.reconfigure(parts.configuration)
        await self._preconditions.reconfigure(parts.configuration)
        parts.metrics.reloaded(parts.clock.wall_s(), is_applied=True)

    def file_reader(self, path: Path, environment: Mapping[str, str]) -> FileReader:
        """Return a reader for `reload`. The caller must close it."""
        return FileReader(path, environment, self._parts.node, self._workers)

    async def reload(self, reader: FileReader) -> bool:
        """Apply the changed file, and return whether the agent must restart to do so. A file that is refused changes nothing."""
        parts = self._parts
        started_wall_s = parts.clock.wall_s()
        try:
            notes = await self._apply_file(reader)
        except RestartNeeded as change:
            return await self._prepare_restart(change, started_wall_s)
        except ConfigurationError as error:
            await self._refuse_reload(error, started_wall_s)
        else:
            await write_result(parts.state_dir.path, ReloadResult(started_wall_s, notes=notes))
        return False

    async def _prepare_restart(self, change: RestartNeeded, started_wall_s: float) -> bool:
        try:
            leaving = await prepare_restart(self._parts, change)
        except ConfigurationError as error:
            await self._refuse_reload(error, started_wall_s)
            return False
        self._leaving = dict.fromkeys(leaving, change.configuration)
        log.info("configuration.restarts", sentence=f"restarting the agent to apply changes to {change.changed_keys}")
        return True

    async def _refuse_reload(self, error: ConfigurationError, started_wall_s: float) -> None:
        parts = self._parts
        parts.metrics.reloaded(parts.clock.wall_s(), is_applied=False)
        self._reload_errors[:] = report_refusal(error)
        await write_result(parts.state_dir.path, ReloadResult(started_wall_s, tuple(self._reload_errors)))

    async def _apply_file(self, reader: FileReader) -> tuple[str, ...]:
        parts = self._parts
        reloaded = await reader.read(parts.configuration)
        notes = await reader.apply_settings(parts.groups, parts.configuration, reloaded.configuration)
        parts.configuration = reloaded.configuration
        parts.configuration_digest = digest_of(reloaded.text)
        self._reload_errors[:] = ()
        for name, loop in parts.groups.items():
            loop.reconfigure(reloaded.groups[name])
            await loop.context.persistent_state.note_shared_settings(loop.context.runtime_state.group.shared_settings)
        await self._apply_configuration(reloaded.catalogue)
        await save_copy(reloaded.text, self._environment)
        log.info("configuration.reloaded", path=str(reader.path), notes=notes)
        return notes

    async def stop(self) -> None:
        """Stop all subsystems, the HTTP server first. This also works after a start that failed halfway."""
        jobs = self._parts.jobs
        if self._serving is not None:
            await self._serving.close()
        await asyncio.gather(self._remediations.stop(), self._notifications.stop(), *([] if jobs is None else [jobs.stop()]))
        await asyncio.gather(self._traffic.stop(), self._gates.stop(), self._silences.stop(), self._preconditions.stop())
        await asyncio.gather(self._scheduler.close(), self._history.close())
        await asyncio.gather(*(server.close() for server in self._discovery))
        await asyncio.gather(*(connections.close() for connections in self._vip_connections.values()))
        if self._update_client is not None:
            await self._update_client.close()
        if self._workers is not None:
            await self._workers.close()
        failures = await asyncio.gather(*(leave(self._parts, name, reloaded) for name, reloaded in self._leaving.items()))
        if unfinished := tuple(failure for of_group in failures for failure in of_group):
            await write_result(self._parts.state_dir.path, ReloadResult(self._parts.clock.wall_s(), unfinished=unfinished))


async def _send_update(client: PeerClient, group: str, member: str, update: ConnectionUpdate, timeout_s: float) -> UpdateReply:
    return await client.exchange(member, f"/api/v1/peers/{group}/connections", update, UpdateReply, timeout_s)
