"""Everything in the agent that a lease does not need: checks, gates, remediations, notifications, traffic splits, jobs, HTTP and reloads.

app.py imports this module in a thread after the first renewal. The control loops are running by then, so nothing here may block them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import partial
from pathlib import Path

import structlog

import actions.http_exchange  # noqa: F401 - proxies, DNS providers and remediations would otherwise import it on the event loop
from agent.configuration.address import host_and_port
from agent.configuration.engine_section import service_of
from agent.configuration.loader import digest_of
from agent.configuration.model import Configuration
from agent.configuration.restart_only import RestartNeeded
from agent.coordination.peers.signing import PeerVerifier
from agent.daemon.client_routing import ClientRouting
from agent.daemon.configuration_file import Fallback, save_copy
from agent.daemon.leaving import leave
from agent.daemon.reload_result import ReloadResult, write_result
from agent.daemon.reloading import FileReader, report_refusal
from agent.daemon.restarting import prepare_restart
from agent.daemon.status_service import StatusService
from agent.decision.severity import SKIPPED
from agent.decision.view import ServiceState
from agent.engines.contract import SupportsHealthChecks
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.catalogue import catalogue_of
from agent.monitoring.check_report import count_run, note_change, notify_service
from agent.monitoring.context import SubsystemContext
from agent.monitoring.gates import GateKeeper
from agent.monitoring.heartbeats import Heartbeats
from agent.monitoring.result_exchange import ResultExchange
from agent.monitoring.scheduler import CheckState, ScheduledCheck, Scheduler
from agent.monitoring.silences import Silences
from agent.monitoring.worker.pool import WorkerPool
from agent.node.parts import Parts
from agent.notifications.notifications import Notifications
from agent.operations.groups import GroupOperations
from agent.preconditions.definition import RunningAgent
from agent.preconditions.runner import PreconditionRunner
from agent.remediation.remediations import Remediations
from agent.reporting.metrics import CheckKey
from agent.reporting.status import GroupStatus, StatusDocument
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.system.open_files import raise_open_files_limit
from agent.toolkit.threads import in_thread
from agent.traffic.service import Traffic
from agent.web.access import Access
from agent.web.peers import PeerHandlers
from agent.web.server import RunningServer, make_app, serve
from agent.web.source import Sources

log = structlog.get_logger()


class Subsystems:
    """The subsystems of one agent."""

    def __init__(self, parts: Parts, configuration_path: Path, environment: Mapping[str, str]) -> None:
        self._parts = parts
        self._environment = environment
        self._routing = ClientRouting(parts)
        self._history = AvailabilityHistory(parts.node, parts.directory, parts.clock, self._silenced_checks)
        self._scheduler = Scheduler(parts.clock, on_run=self._record_run, is_idle=self._is_check_idle)
        self._results = ResultExchange(
            parts.node, parts.clock, parts.coordinator, self._scheduler, self._history, in_container=parts.in_container
        )
        self._gates = GateKeeper(parts.node, parts.clock, self._results, parts.audit)
        self._operations = GroupOperations(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
        context = SubsystemContext(
            parts.node,
            parts.clock,
            parts.coordinator,
            self._results,
            parts.audit,
            parts.directory,
            parts.in_container,
            self._operations.outages,
        )
        self._silences = Silences(parts.clock, parts.coordinator, parts.audit)
        self._heartbeats = Heartbeats(parts.clock)
        self._remediations = Remediations(context, self._operations, self._silences)
        self._notifications = Notifications(context, parts.metrics, self._document)
        self._traffic = Traffic(context)
        self.jobs = self._build_jobs()
        parts.drill_note = self.jobs.drill_note
        agent = RunningAgent(
            parts,
            self._scheduler,
            configuration_path,
            environment,
            lambda: self._history.save_error,
            self.jobs.backup_problem,
            self._notifications.delivery_error,
        )
        self._preconditions = PreconditionRunner(agent)
        self._reload_errors: list[str] = []
        """Why the last reload failed."""
        self._leaving: Mapping[str, Configuration] = {}
        """The groups to leave when the agent stops, each with the configuration that lacks it."""
        self._status = StatusService(
            parts,
            self._scheduler,
            self._history,
            self._results,
            self._gates,
            self._silences,
            self._remediations,
            self._traffic,
            self.jobs,
            self._preconditions,
            self._problems,
            self._operations.outages,
        )
        self._workers = WorkerPool(parts.clock) if parts.group_names else None
        """The pool that runs the checks. None on a node that is in no group, where checks run in the agent itself."""
        self._reader = FileReader(configuration_path, environment, parts.node, self._workers)
        self._serving: RunningServer | None = None

    def _build_jobs(self) -> Jobs:
        parts = self._parts
        host = Host(
            node=parts.node,
            incarnation=parts.incarnation,
            clock=parts.clock,
            coordinator=parts.coordinator,
            audit=parts.audit,
            directory=parts.directory,
            configuration=parts.configuration,
            groups=self._operations,
            loops=parts.groups,
            status=self._document,
            group=self._group_status,
            splits=self._traffic.splits,
        )
        return Jobs(host)

    def _document(self) -> StatusDocument:
        """Return the status, for the subsystems that also contribute to it and are therefore built before its service."""
        return self._status.status()

    def _group_status(self, name: str) -> GroupStatus | None:
        return self._status.group(name)

    def _problems(self) -> tuple[str, ...]:
        return *self._parts.state_dir.problems, *self._reload_errors, *self._routing.problems

    async def start(self, fallback: Fallback | None) -> None:
        """Start all subsystems. The HTTP server starts last. `fallback` is the copy of the configuration in use, if any."""
        parts = self._parts
        started_wall_s = parts.clock.wall_s()
        raise_open_files_limit()
        await self._routing.start()
        for loop in parts.groups.values():
            if isinstance(loop.context.service, SupportsHealthChecks):
                self._scheduler.subscribe_action(partial(notify_service, loop.context.service.on_check_result, loop.poll_service_now))
        self._scheduler.subscribe(partial(note_change, parts.audit))
        await self._apply_configuration(await in_thread(catalogue_of, parts.configuration, parts.node, pool=self._workers))
        if fallback is not None:
            self._report_fallback(fallback)
        self._scheduler.start()
        for name, watch in parts.watches.items():
            watch.on_writes = partial(self._history.record_writes, name)
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.on_writes = partial(self._history.record_writes, name)
        verifier = None if parts.peer_keys is None else PeerVerifier(parts.node, parts.peer_keys, parts.clock)
        peers = PeerHandlers(verifier, parts.failsafe_voters, self._routing.connection_receivers)
        postgres_groups = [name for name in parts.groups if parts.configuration.groups[name].engine == "postgres"]
        postgres_group = postgres_groups[0] if len(postgres_groups) == 1 else None
        sources = Sources(self._status, self._operations, self._remediations, self._silences, self._heartbeats, postgres_group)
        access = Access(parts.tokens, private=parts.configuration.api.private, node=parts.node)
        application = make_app(sources, parts.metrics, access, peers)
        address = parts.configuration.nodes[parts.node].listen_address
        host, port = host_and_port(address)
        self._serving = await serve(application, host, port, parts.configuration.api.tls)
        page = parts.configuration.page_of(parts.node, in_container=parts.in_container)
        log.info("api.listening", sentence=f"the web UI is at {page}" if page else f"the API and the web UI listen on {address}")
        await write_result(parts.directory, ReloadResult(started_wall_s, tuple(self._reload_errors)))

    def _record_run(self, state: CheckState) -> None:
        count_run(self._parts.metrics, state)
        is_idle = SKIPPED in state.causes and self._is_check_idle(state.name)
        self._history.record_check(state, is_idle=is_idle, is_uncalled=state.name in self._heartbeats.uncalled)
        if (since := self._history.inherited_start(state)) is not None:
            self._scheduler.backdate(state.name, since)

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

    async def _apply_configuration(self, catalogue: tuple[ScheduledCheck, ...]) -> None:
        parts = self._parts
        self._silences.reconfigure(parts.configuration)
        self._history.reconfigure(parts.configuration, [scheduled.name for scheduled in catalogue], parts.group_names)
        await self._heartbeats.reconfigure(catalogue)
        await self._scheduler.reload(catalogue)
        parts.metrics.set_subjects([CheckKey(c.name, c.check.kind, c.check.level.value) for c in catalogue], parts.group_names)
        await self._gates.reconfigure(parts.configuration)  # first, so that no gate needs a result that is no longer exchanged
        await self._results.reconfigure(parts.configuration)
        await self._traffic.reconfigure(parts.configuration)
        await asyncio.gather(self._remediations.reconfigure(parts.configuration), self._notifications.reconfigure(parts.configuration))
        await self.jobs.reconfigure(parts.configuration)
        await self._preconditions.reconfigure(parts.configuration)
        parts.metrics.reloaded(parts.clock.wall_s(), is_applied=True)

    async def reload(self) -> bool:
        """Apply the changed file, and return whether the agent must restart to do so. A file that is refused changes nothing."""
        parts = self._parts
        started_wall_s = parts.clock.wall_s()
        try:
            notes = await self._apply_file()
        except RestartNeeded as change:
            return await self._prepare_restart(change, started_wall_s)
        except ConfigurationError as error:
            await self._refuse_reload(error, started_wall_s)
        else:
            await write_result(parts.directory, ReloadResult(started_wall_s, notes=notes))
        return False

    async def _prepare_restart(self, change: RestartNeeded, started_wall_s: float) -> bool:
        try:
            self._leaving = dict.fromkeys(await prepare_restart(self._parts, change), change.configuration)
        except ConfigurationError as error:
            await self._refuse_reload(error, started_wall_s)
            return False
        log.info("configuration.restarts", sentence=f"restarting the agent to apply changes to {change.changed_keys}")
        return True

    async def _refuse_reload(self, error: ConfigurationError, started_wall_s: float) -> None:
        parts = self._parts
        parts.metrics.reloaded(parts.clock.wall_s(), is_applied=False)
        self._reload_errors[:] = report_refusal(error)
        await write_result(parts.directory, ReloadResult(started_wall_s, tuple(self._reload_errors)))

    async def _apply_file(self) -> tuple[str, ...]:
        parts = self._parts
        reloaded = await self._reader.read(parts.configuration)
        notes = await self._reader.apply_settings(parts.groups, parts.configuration, reloaded.configuration)
        parts.configuration = reloaded.configuration
        parts.configuration_digest = digest_of(reloaded.text)
        self._reload_errors[:] = ()
        for name, loop in parts.groups.items():
            loop.reconfigure(reloaded.groups[name])
            await loop.context.persistent_state.note_shared_settings(loop.context.runtime_state.group.shared_settings)
        await self._apply_configuration(reloaded.catalogue)
        await save_copy(reloaded.text, self._environment)
        log.info("configuration.reloaded", path=str(self._reader.path), notes=notes)
        return notes

    async def stop(self) -> None:
        """Stop all subsystems, the HTTP server first. This also works after a start that failed halfway."""
        parts = self._parts
        if self._serving is not None:
            await self._serving.close()
        await asyncio.gather(self._remediations.stop(), self._notifications.stop(), self.jobs.stop())
        await asyncio.gather(
            self._traffic.stop(), self._gates.stop(), self._results.stop(), self._silences.stop(), self._preconditions.stop()
        )
        await asyncio.gather(self._scheduler.close(), self._history.close())
        await self._routing.stop()
        if self._workers is not None:
            await self._workers.close()
        failures = await asyncio.gather(*(leave(parts, name, reloaded) for name, reloaded in self._leaving.items()))
        if unfinished := tuple(failure for of_group in failures for failure in of_group):
            await write_result(parts.directory, ReloadResult(parts.clock.wall_s(), unfinished=unfinished))
