"""Builds the agent and keeps it running. This is the only module that knows all components; it makes no failover decisions.

Start order: configuration, state directory (one agent per node), coordinator, watchdog, groups, checks, HTTP. Stop order: the running
command finishes or is journaled, then HTTP, checks, groups and files. The lease and the session are kept, so a restart within the ttl
causes no failover. shutdown.py hands the groups over first if more than the agent is about to stop.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import signal
import socket
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

import agent
from agent.alerts.remediations import Remediations
from agent.configuration.address import host_and_port
from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import consul_sites, group_spec_of, node_named
from agent.configuration.loader import load
from agent.configuration.model import Configuration
from agent.configuration.this_host import refuse_strange_users
from agent.coordination.coordinator import Coordinator
from agent.coordination.host_identity import whereabouts
from agent.coordination.measured import MeasuredCoordinator
from agent.coordination.peers.keys import KnownKeys, PeerKeyFile
from agent.coordination.peers.signing import PeerVerifier
from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.decision.event_kind import EventKind
from agent.decision.group import FenceLayer, GroupSpec
from agent.engines.contract import SupportsHealthChecks
from agent.engines.parts import follow_sentinel
from agent.engines.sentinel.reporter import SentinelReporter
from agent.followers.endpoints_of_groups import signposts_here
from agent.followers.vips import Vips
from agent.followers.vips_of_groups import build_vips
from agent.group.commands.lease import farewell
from agent.group.crash_points import CrashPoint
from agent.group.disk.decision_record import RecordRing
from agent.group.disk.decision_recorder import Recorder
from agent.group.disk.journal import Journal, JournalEntry, JournalOutcome
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import StateFolder, Writer
from agent.group.failsafe_voter import FailsafeVoter, recall
from agent.group.fences.kernel_lease import kernel_lease_of, take_away
from agent.group.fences.own_watchdog import device_of, may_start_watchdog, needs_watchdog
from agent.group.fences.watchdog_client import WatchdogClient
from agent.group.loop import GroupLoop, Reports
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.groups import Groups
from agent.jobs.host import Host
from agent.jobs.service import Jobs
from agent.monitoring.catalogue import catalogue_of, needs_workers
from agent.monitoring.check_report import count_run, judge, note_change
from agent.monitoring.gates import GateKeeper
from agent.monitoring.history_file import HistoryFile
from agent.monitoring.scheduler import ScheduledCheck, Scheduler
from agent.notifications.notifications import Notifications
from agent.reloading import BEGIN_ANEW, FileReader, begins_anew, end_or_begin_anew
from agent.reporting.events import EventLog
from agent.reporting.group_reporter import GroupReporter, tell_signpost
from agent.reporting.group_watch import GroupWatch
from agent.reporting.log_setup import configure_logging
from agent.reporting.metrics import CheckKey, Metrics
from agent.shutdown import Scope, shut_down
from agent.status_service import StatusService
from agent.toolkit import sd_notify
from agent.toolkit.capabilities import keep_to_ourselves
from agent.toolkit.clock import Clock, SystemClock
from agent.toolkit.errors import ConfigurationError, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.machine import boot_id, machine_id
from agent.toolkit.memory import give_back
from agent.traffic.service import Tools, Traffic
from agent.wiring import build_remote_fencer, hooks_of, open_coordinator, peers_of, tokens_of
from checks.loading import is_plugin

if TYPE_CHECKING:
    from agent.coordination.peers.client import PeerClient
    from agent.engines.sentinel.loop import SentinelLoop
    from agent.monitoring.worker.pool import WorkerPool
    from agent.web.access import Access
    from agent.web.server import Serving
    from agent.web.tokens import TokenFile

log = structlog.get_logger()

THREADS_YIELD_S = 0.0002
"""After so long a thread that computes lets the event loop go on. It asks for that after each call to the system: at Python's 5 ms a
renewal that has to send and hear a dozen things beside a reload, among hundreds of clients, would take seconds."""
STOP_COMMANDS_S = 2.0
"""How long a stopping agent waits for its running command."""
CLOSE_SESSIONS_S = 0.3
CONNECTS = 2
"""Tries to find the watchdog at the start. What it holds is the lease of the life before; without it a healthy primary seems astray."""
WATCHDOG_RETRY_S = 0.2
SUPERVISION_S = 0.5


@dataclass(slots=True)
class Parts:
    """The components of a running agent."""

    configuration: Configuration
    node: str
    incarnation: str
    clock: Clock
    folder: StateFolder
    journal: Journal
    records: RecordRing
    coordinator: Coordinator
    """That of this node's own site."""
    coordinators: Mapping[str, Coordinator]
    """By site, if each has its own."""
    watchdog: WatchdogClient | None
    audit: EventLog
    metrics: Metrics
    scheduler: Scheduler
    history_file: HistoryFile
    workers: WorkerPool | None = None
    """None on a node that is in no group: its checks run in the agent."""
    tokens: TokenFile | None = None
    access: Access | None = None
    """Who may do what, once the agent listens."""
    keys: KnownKeys | None = None
    peers: PeerClient | None = None
    desks: dict[str, FailsafeVoter] = field(default_factory=dict)
    groups: dict[str, GroupLoop] = field(default_factory=dict)
    sentinel_groups: dict[str, SentinelLoop] = field(default_factory=dict)
    """Groups that Sentinel fails over."""
    refused: list[str] = field(default_factory=list)
    watches: dict[str, GroupWatch] = field(default_factory=dict)
    jobs: Jobs | None = None
    gates: GateKeeper = field(init=False)
    remediations: Remediations = field(init=False)
    notifications: Notifications = field(init=False)
    traffic: Traffic = field(init=False)

    def __post_init__(self) -> None:
        self.gates = GateKeeper(self.node, self.clock, self.coordinator, self.scheduler, self.audit)
        known = (self.node, self.clock, self.coordinator, self.gates, self.audit)
        self.remediations = Remediations(*known, self.groups, self.sentinel_groups)
        self.notifications = Notifications(*known, self.metrics, self.folder.path)
        self.traffic = Traffic(Tools(*known, self.folder.path))

    def drill_note(self, group: str) -> str:
        return "" if self.jobs is None else self.jobs.status.drill_note(group)


def run_agent(configuration_path: Path, node: str | None) -> int:
    """The command `quorate agent`. Returns the exit code; raises QuorateError for what a user has to mend."""
    keep_to_ourselves()
    sys.setswitchinterval(THREADS_YIELD_S)
    configure_logging()
    return end_or_begin_anew(asyncio.run(App(configuration_path, node).run()))


class App:
    """One agent, from start to stop."""

    def __init__(self, configuration_path: Path, node: str | None, environment: Mapping[str, str] | None = None) -> None:
        self._path = configuration_path
        self._environment = dict(os.environ) if environment is None else dict(environment)
        self._given_node = node
        self._stopping = asyncio.Event()
        self._reload_wanted = asyncio.Event()
        self._begins_anew = False
        self._shutdown: Scope | None = None
        self._serving: Serving | None = None

    async def run(self) -> int:
        """Start, stay, stop."""
        loop = asyncio.get_running_loop()
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, self._stop_for_good)
        for scope in Scope:
            loop.add_signal_handler(scope.value, self._stop_for_good, scope)
        loop.add_signal_handler(signal.SIGHUP, self._reload_wanted.set)
        configuration = load(self._path, self._environment, skip_plugins=True)
        node = node_named(configuration, self._given_node, self._environment, socket.gethostname())
        if not needs_workers(configuration, node) and any(is_plugin(entry.type) for entry in configuration.checks.values()):
            configuration = load(self._path, self._environment)
        gc.freeze()  # what is there by now stays; to look through it again takes 100 ms, in which no renewal goes out
        gc.enable()
        parts = await self._build(seen_from(configuration, node), node)
        try:
            await self._start(parts)
            give_back()
            code = await self._stay(parts)
            if self._shutdown is not None:
                await shut_down(parts.groups, self._shutdown)
            return code or (BEGIN_ANEW if self._begins_anew else 0)
        finally:
            await self._stop(parts)

    def _stop_for_good(self, shutdown: Scope | None = None) -> None:
        self._shutdown = self._shutdown or shutdown
        self._begins_anew = False
        self._stopping.set()

    # ------------------------------------------------------------------ building

    async def _build(self, configuration: Configuration, node: str) -> Parts:
        clock = SystemClock()
        incarnation = f"{boot_id()[:8]}-{clock.nonce()}"
        refuse_strange_users(configuration, node)
        tokens = tokens_of(configuration)
        folder = StateFolder.open(configuration.state_dir / node, Writer(boot_id(), machine_id(), incarnation))
        journal = Journal.open(folder.path, incarnation, clock)
        audit = EventLog(clock, log)
        metrics, history_file = Metrics(), HistoryFile(folder.path, clock)

        async def connect(site: str | None) -> Coordinator:
            return MeasuredCoordinator(await open_coordinator(configuration, clock, site), clock, metrics.coordination_asked)

        coordinators = {site: await connect(site) for site in consul_sites(configuration)}
        coordinator = coordinators.get(configuration.nodes[node].site or "") or await connect(None)
        parts = Parts(
            configuration=configuration,
            node=node,
            incarnation=incarnation,
            clock=clock,
            folder=folder,
            journal=journal,
            records=RecordRing.open(folder.path),
            coordinator=coordinator,
            coordinators=coordinators,
            watchdog=WatchdogClient(folder.path, clock, device_of(configuration, node)) if needs_watchdog(configuration, node) else None,
            audit=audit,
            metrics=metrics,
            scheduler=Scheduler(clock, on_run=partial(count_run, metrics, history_file.history)),
            history_file=history_file,
            tokens=tokens,
        )
        if configuration.api.peer_key_file is not None:
            parts.keys = PeerKeyFile(configuration.api.peer_key_file, clock)
            parts.peers = peers_of(configuration, node, parts.keys, clock)
        for name, group in configuration.groups.items():
            spec = group_spec_of(configuration, name)
            if node in spec.nodes and group.is_led_elsewhere:
                routes = build_vips(name, group, node, spec.site_of(node)) if node in group.members else ()
                parts.sentinel_groups[name] = follow_sentinel(
                    configuration, name, node, clock, audit, PersistentGroupState(folder, name), hooks_of(group), routes
                )
                reporter = SentinelReporter(name, node, clock, audit, metrics, coordinator)
                parts.sentinel_groups[name].judged = reporter.judged
                parts.sentinel_groups[name].drill_note = reporter.drill_note = partial(parts.drill_note, name)
            elif node in spec.nodes:
                parts.groups[name] = self._build_group(parts, spec, incarnation)
        host = await whereabouts(other.address for name, other in configuration.nodes.items() if name != node) if parts.groups else ""
        for loop in parts.groups.values():
            loop.tools.knowledge.host = host
        return parts

    def _build_group(self, parts: Parts, spec: GroupSpec, incarnation: str) -> GroupLoop:
        from agent.engines.parts import parts_of  # noqa: PLC0415 - an engine's client library only when there is a group

        engine = parts_of(parts.configuration, spec.name)
        remembered = PersistentGroupState(parts.folder, spec.name)
        highest = remembered.state.highest
        knowledge = GroupRuntimeState(parts.node, incarnation, spec, highest)
        knowledge.own_timelines = remembered.own_timelines
        knowledge.took_writes = remembered.state.took_writes
        recall(knowledge, remembered.state, parts.clock.now())
        active_site = knowledge.group.active_site
        coordinator = parts.coordinator if active_site is None else ActiveSiteCoordinator(parts.coordinators, active_site)
        is_member = parts.node in spec.members
        group = parts.configuration.groups[spec.name]
        kernel, absence = None, ""
        if is_member:
            on_cut = partial(parts.metrics.service_fenced, spec.name, FenceLayer.KERNEL)
            kernel, absence = kernel_lease_of(parts.configuration, spec, parts.node, parts.clock, on_cut)
            if kernel is None:
                take_away(parts.configuration, spec, parts.node)
        tools = ExecutorContext(
            clock=parts.clock,
            coordinator=coordinator,
            knowledge=knowledge,
            remembered=remembered,
            journal=parts.journal,
            service=engine.service(parts.configuration, spec.name, parts.node) if is_member else None,
            watchdog=parts.watchdog if is_member and group.fence != () else None,
            crash_point=CrashPoint(self._environment, parts.folder.path),
            kernel=kernel,
            kernel_absence=absence,
            hooks=hooks_of(group) if is_member else (),
            peers=parts.peers,
        )
        parts.desks[spec.name] = FailsafeVoter(knowledge, remembered, parts.clock)
        knowledge.told = remembered.state.told
        reporter = GroupReporter(parts.audit, parts.metrics, parts.clock, coordinator, parts.folder.last_seen(spec.name))
        reporter.drill_note = partial(parts.drill_note, spec.name)
        parts.watches[spec.name] = reporter.watch
        recorder = Recorder(parts.records, parts.clock)
        loop = GroupLoop(
            tools,
            engine.probe(parts.configuration, spec.name),
            Reports(decided=(reporter.decided, recorder.decided), finished=(reporter.finished,)),
        )
        if is_member and group.remote_fence is not None:
            tools.remote_fence = build_remote_fencer(parts.configuration, group.remote_fence)
        if isinstance(tools.service, SupportsHealthChecks):
            parts.scheduler.subscribe(partial(judge, tools.service.hear, loop.look_anew))
        if is_member and (routes := build_vips(spec.name, group, parts.node, spec.site_of(parts.node))):
            tools.vips = Vips(routes, parts.clock, loop.vips_changed)
        return loop

    # ------------------------------------------------------------------ living

    async def _start(self, parts: Parts) -> None:
        """Everything begins to turn; the first renewal of an own lease comes first of all."""
        parts.audit.note(EventKind.AGENT_STARTED, None, None, f"quorate {agent.__version__} started on {parts.node}", pid=os.getpid())
        cut_short = parts.journal.unfinished()
        if parts.watchdog is not None:
            parts.watchdog.on_death = lambda: self._watchdog_died(parts)
            for _ in range(CONNECTS):
                with contextlib.suppress(WatchdogError):
                    await parts.watchdog.connect(spawn=may_start_watchdog(self._environment))
                    break
        await asyncio.gather(*(self._start_group(loop) for loop in parts.groups.values()))  # one must not wait for another's first look
        with contextlib.suppress(StorageError):  # on a full disk they are dropped by a later life
            await self._drop(parts, cut_short)
        for sentinel in parts.sentinel_groups.values():
            await sentinel.start()
        await self._make_signposts(parts)
        told = (
            parts.scheduler,
            parts.audit,
            parts.watchdog,
            parts.sentinel_groups,
            parts.folder,
            parts.refused,
            parts.gates,
            parts.watches,
            parts.remediations,
            parts.notifications,
            parts.history_file.history,
        )
        face = StatusService(parts.node, parts.clock, parts.coordinator, parts.groups, *told)
        groups = Groups(parts.clock, parts.coordinator, parts.audit, parts.groups, parts.sentinel_groups)
        known = (parts.node, parts.incarnation, parts.clock, parts.coordinator, parts.audit, parts.folder.path, parts.configuration)
        parts.jobs = face.job_service = Jobs(Host(*known, groups, parts.groups, face.status, face.group, parts.traffic.splits))
        face.traffic = parts.traffic
        parts.scheduler.subscribe(partial(note_change, parts.audit))
        if needs_workers(parts.configuration, parts.node):  # imported in a thread, so that no renewal waits for it
            parts.workers = (await asyncio.to_thread(import_module, "agent.monitoring.worker.pool")).WorkerPool(parts.clock)
        await self._take_catalogue(parts, await asyncio.to_thread(catalogue_of, parts.configuration, parts.node, pool=parts.workers))
        parts.scheduler.start()
        await self._serve(parts, face)
        sd_notify.notify("READY=1")

    async def _start_group(self, loop: GroupLoop) -> None:
        knowledge = loop.tools.knowledge
        before = await loop.tools.remembered.note_shared(knowledge.group.shared)
        knowledge.shared_before = (before,) if before else ()
        await loop.start()

    async def _make_signposts(self, parts: Parts) -> None:
        """Only now, and in a thread: a restarted agent first renews, and no turn waits for a client library to be imported."""
        build = partial(signposts_here, parts.configuration, parts.node, parts.clock, partial(tell_signpost, parts.audit))
        for name, loop in parts.groups.items():
            loop.tools.signposts = await build(name, loop.tools.knowledge.take_signposts)
            loop.wake()
        for name, sentinel in parts.sentinel_groups.items():
            sentinel.follower.signposts = await build(name, sentinel.take_signposts)

    async def _serve(self, parts: Parts, face: StatusService) -> None:
        """Listen on this node's address of `nodes`. Imported only now, and in a thread: a restarted agent first renews, and goes on."""
        await asyncio.to_thread(import_module, "agent.web.server")
        from agent.web.access import Access  # noqa: PLC0415 - see above
        from agent.web.peers import PeerEdge  # noqa: PLC0415
        from agent.web.server import make_app, serve  # noqa: PLC0415

        api = parts.configuration.api
        door = None if parts.keys is None else PeerVerifier(parts.node, parts.keys, parts.clock)
        parts.access = Access(parts.tokens, private=api.private)
        edge = make_app(face, parts.metrics, parts.access, PeerEdge(door, parts.desks))
        host, port = host_and_port(parts.configuration.nodes[parts.node].listens_on)
        self._serving = await serve(edge, host, port, api.tls)

    async def _drop(self, parts: Parts, cut_short: tuple[JournalEntry, ...]) -> None:
        """What an earlier life left in the journal is not resumed: the core decides anew from what it sees, which finishes or undoes it."""
        for entry in cut_short:
            begun, last = entry.begun, entry.steps[-1] if entry.steps else "begin"
            sentence = (
                f"{begun.command} in epoch {begun.epoch} was interrupted at step {last} and is not resumed; the agent re-evaluates the "
                "state"
            )
            await parts.journal.end(begun.entry, JournalOutcome.DROPPED, sentence)
            parts.audit.note(EventKind.COMMAND_FAILED, begun.group, begun.epoch, sentence)

    async def _take_catalogue(self, parts: Parts, catalogue: tuple[ScheduledCheck, ...]) -> None:
        await parts.history_file.keep(each.name for each in catalogue)
        await parts.scheduler.reload(catalogue)
        parts.metrics.keep(
            [CheckKey(c.name, c.check.kind, c.check.level.value) for c in catalogue], {*parts.groups, *parts.sentinel_groups}
        )
        await parts.gates.take(parts.configuration)
        await parts.traffic.take(parts.configuration)
        await asyncio.gather(parts.remediations.take(parts.configuration), parts.notifications.take(parts.configuration))
        if parts.jobs is not None:
            await parts.jobs.take(parts.configuration)
        parts.metrics.reloaded(parts.clock.wall_s(), is_taken=True)

    async def _stay(self, parts: Parts) -> int:
        """Until told to stop, or until a loop has ended by a bug: then the supervisor starts the agent anew."""
        reloading = asyncio.create_task(self._reload_loop(parts), name="reload")
        try:
            return await self._supervise(parts, reloading)
        finally:
            reloading.cancel()

    async def _supervise(self, parts: Parts, reloading: asyncio.Task[None]) -> int:
        while not self._stopping.is_set():
            stop = asyncio.create_task(self._stopping.wait())
            await asyncio.wait({stop, reloading}, timeout=SUPERVISION_S, return_when=asyncio.FIRST_COMPLETED)
            stop.cancel()
            if reloading.done():
                reloading.result()
            failures = {name: loop.failed for name, loop in parts.groups.items()} | {
                n: loop.failed for n, loop in parts.sentinel_groups.items()
            }
            for name, failure in failures.items():
                if failure is not None:
                    log.error("agent.failed", group=name, reason=repr(failure))
                    return 70
            if parts.jobs is not None:
                parts.jobs.look()
            if parts.watchdog is not None and not parts.watchdog.alive:
                await self._find_watchdog(parts)
        return 0

    async def _find_watchdog(self, parts: Parts) -> None:
        """Connect to the watchdog again, or start one. What an earlier one held is void."""
        assert parts.watchdog is not None
        try:
            await parts.watchdog.connect(spawn=may_start_watchdog(self._environment))
        except WatchdogError as error:
            log.warning("watchdog.missing", reason=str(error))
            await asyncio.sleep(WATCHDOG_RETRY_S)
            return
        parts.audit.note(EventKind.WATCHDOG_FOUND, None, None, "connected to the watchdog")
        for loop in parts.groups.values():
            await loop.watchdog_came_back()

    def _watchdog_died(self, parts: Parts) -> None:
        parts.audit.note(
            EventKind.WATCHDOG_LOST, None, None, "lost the connection to the watchdog; no service on this node may accept writes without it"
        )
        for loop in parts.groups.values():
            loop.wake()

    async def _reload_loop(self, parts: Parts) -> None:
        """Beside the supervision: a file may be long, and its disk slow."""
        reader = FileReader(self._path, self._environment, parts.node, parts.workers)
        try:
            while True:
                await self._reload_wanted.wait()
                self._reload_wanted.clear()
                await self._reload(parts, reader)
        finally:
            reader.close()

    async def _reload(self, parts: Parts, reader: FileReader) -> None:
        """Take a changed file. A bad one changes nothing; what only a restart can change is named."""
        try:
            fresh = await reader.read(parts.configuration)
            tokens = await asyncio.to_thread(tokens_of, fresh.configuration)
        except ConfigurationError as error:
            parts.metrics.reloaded(parts.clock.wall_s(), is_taken=False)
            if not self._stopping.is_set() and begins_anew(error, parts.groups, parts.refused):
                self._begins_anew = True
                self._stopping.set()
            return
        parts.configuration, parts.refused[:] = fresh.configuration, ()
        if parts.access is not None:
            parts.access.tokens = tokens
        for name, loop in parts.groups.items():
            loop.reconfigure(fresh.groups[name])
            await loop.tools.remembered.note_shared(loop.tools.knowledge.group.shared)
        await self._take_catalogue(parts, fresh.catalogue)
        log.info("configuration.reloaded", path=str(self._path))

    async def _stop(self, parts: Parts) -> None:
        """Keep lease and session as they are; say what happens if nobody comes back."""
        if self._serving is not None:
            await self._serving.close()
        await asyncio.gather(parts.remediations.stop(), parts.notifications.stop(), *([] if parts.jobs is None else [parts.jobs.stop()]))
        await asyncio.gather(parts.traffic.stop(), parts.gates.stop())
        await asyncio.gather(parts.scheduler.close(), parts.history_file.close())
        if parts.workers is not None:
            await parts.workers.close()
        for leads in (False, True):  # a lease here has to last until the next agent renews it
            loops = [loop for loop in parts.groups.values() if (loop.tools.knowledge.tenure is not None) is leads]
            await asyncio.gather(*(loop.stop(STOP_COMMANDS_S) for loop in loops))
        for sentinel in parts.sentinel_groups.values():
            await sentinel.stop()
        last_words = {name: farewell(loop.tools) for name, loop in parts.groups.items()}
        if parts.watchdog is not None:
            parts.watchdog.on_death = None
            await parts.watchdog.close()
        idle = [(loop.tools.coordinator, loop.tools.knowledge.session) for name, loop in parts.groups.items() if last_words[name] is None]
        with contextlib.suppress(TimeoutError):  # they end by themselves, too
            async with asyncio.timeout(CLOSE_SESSIONS_S):
                closing = [coordinator.close_session(session) for coordinator, session in idle if session is not None]
                await asyncio.gather(*closing, return_exceptions=True)
        await asyncio.gather(*(each.close() for each in {parts.coordinator, *parts.coordinators.values()}))
        if parts.peers is not None:
            await parts.peers.close()
        await parts.journal.close()
        await parts.records.close()
        parts.folder.close()
        for name, sentence in last_words.items():
            if sentence is not None:
                parts.audit.note(EventKind.AGENT_STOPPED, name, None, sentence)
        parts.audit.note(EventKind.AGENT_STOPPED, None, None, "the agent stopped")
