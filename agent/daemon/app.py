"""Builds the agent and keeps it running. It makes no failover decisions.

Start order: configuration, state directory (one agent per node), coordinator, watchdog, groups, and the renewal of each lease that this
node holds. Only then is subsystems.py imported, with the checks and HTTP: whatever this module imports delays that renewal.

Stop order: the subsystems, then the groups (a running command finishes or is journaled) and files. The lease and the session are kept, so a
restart within the ttl causes no failover. shutdown.py hands the groups over first if more than the agent is about to stop.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import importlib
import os
import signal
import socket
import sys
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

import agent
from agent.configuration.address import host_and_port
from agent.configuration.engine_section import seen_from
from agent.configuration.group_spec import coordinator_sites, group_spec_of, is_in_a_group, local_node_name
from agent.configuration.host_needs import require_os_users
from agent.configuration.loader import digest_of, parse, read_text
from agent.configuration.model import Configuration
from agent.coordination.coordinator import Coordinator
from agent.coordination.host_identity import describe_host
from agent.coordination.measured import MeasuredCoordinator
from agent.coordination.peers.keys import PeerKeyFile
from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.daemon.configuration_file import RELOAD_VARIABLE, fallback_for, save_copy, watch
from agent.daemon.parts import Parts
from agent.daemon.shutdown import Scope, shut_down
from agent.daemon.wiring import build_remote_fencer, hooks_of, open_coordinator, peers_of, tokens_of
from agent.decision.command import Resource
from agent.decision.event_kind import EventKind
from agent.decision.group import FenceLayer, GroupSpec
from agent.engines.contract import LeaderProbe
from agent.engines.parts import build_sentinel_loop
from agent.group.commands.lease import shutdown_warning
from agent.group.context import ExecutorContext
from agent.group.crash_points import CrashPoint
from agent.group.disk.decision_record import RecordRing
from agent.group.disk.decision_recorder import Recorder
from agent.group.disk.journal import Journal, JournalEntry, JournalOutcome
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import StateDirectory, Writer
from agent.group.failsafe_voter import FailsafeVoter, restore_saved_state
from agent.group.fences.kernel_lease import build_kernel_lease, remove_stale_rules
from agent.group.fences.watchdog_client import WatchdogClient
from agent.group.fences.watchdog_settings import may_start_watchdog, needs_watchdog, watchdog_device
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.group.runtime_state import GroupRuntimeState
from agent.reporting.events import EventLog
from agent.reporting.group_reporter import GroupReporter
from agent.reporting.log_setup import configure_logging
from agent.reporting.metrics import Metrics
from agent.routing.vip_builder import build_vips
from agent.routing.vips import Vips
from agent.toolkit import sd_notify
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.capabilities import ALL_CAPABILITIES, clear_ambient, inherited_by_children
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import ConfigurationError, WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, has_passed, remaining_s
from agent.toolkit.machine import boot_id, machine_id
from agent.toolkit.masked_output import masked_output
from agent.toolkit.memory import release_free_memory, use_single_arena
from agent.toolkit.resolver import is_address
from checks.loading import is_plugin

if TYPE_CHECKING:
    from agent.daemon.subsystems import Subsystems
    from agent.engines.sentinel.loop import SentinelLoop

log = structlog.get_logger()

THREAD_SWITCH_INTERVAL_S = 0.0002
"""The thread switch interval: how long a busy thread may keep the event loop waiting for the GIL.

The event loop needs the GIL again after each system call. With Python's default of 5 ms, a lease renewal that takes a dozen sends and
receives would last seconds during a reload with hundreds of clients connected.
"""
SESSION_CLOSE_TIMEOUT_S = 0.3
WATCHDOG_CONNECT_ATTEMPTS = 2
"""How often to try to connect to the watchdog at startup.

The watchdog has the lease deadline of the previous agent process. Without it, a healthy primary appears to be running without a lease.
"""
WATCHDOG_RETRY_S = 0.2
SUPERVISION_INTERVAL_S = 0.5
FIRST_RENEWAL_TIMEOUT_S = 1.0
"""How long the rest of the agent waits for the first renewal, which never comes if the coordinator and the peers are unreachable."""
FIRST_RENEWAL_POLL_S = 0.01
RESTART_REQUIRED = 75
"""Returned by `App.run` if a reload needs a restart. It never becomes the exit code."""


def run_agent(configuration_path: Path, node: str | None, on_started: Callable[[], None]) -> int:
    """Run `quorate agent` and return its exit code. Raise QuorateError for a problem that the user has to fix.

    `on_started` is called once everything is loaded and running.
    """
    use_single_arena()
    clear_ambient()
    sys.setswitchinterval(THREAD_SWITCH_INTERVAL_S)
    configure_logging()
    with masked_output():
        code = asyncio.run(App(configuration_path, node).run(on_started))
    if code == RESTART_REQUIRED:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # another SIGHUP must not kill the new process before it installs its handler
        with inherited_by_children(ALL_CAPABILITIES):  # without root, only ambient capabilities survive an exec
            os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])  # noqa: S606 - re-executes the agent with the same arguments
    return code


def _with_lost_names(probe: LeaderProbe, parts: Parts, runtime_state: GroupRuntimeState) -> LeaderProbe:
    """Add the fallback for names that no longer resolve, if a member has a host name."""
    nodes = [parts.configuration.nodes[name] for name in runtime_state.group.members]
    if all(is_address(node.address) and is_address(host_and_port(node.api)[0]) for node in nodes):
        return probe
    from agent.daemon.lost_names import LostNameProbe, probed_endpoints  # noqa: PLC0415 - only for such a group

    return LostNameProbe(probe, probed_endpoints(parts.configuration, runtime_state.group.name), runtime_state, parts.clock)


class App:
    """One agent, from start to stop."""

    def __init__(self, configuration_path: Path, node: str | None, environment: Mapping[str, str] | None = None) -> None:
        self._path = configuration_path
        self._environment = dict(os.environ) if environment is None else dict(environment)
        self._node_option = node
        self._stopping = asyncio.Event()
        self._watchdog_lost = asyncio.Event()
        self._reload_requested = asyncio.Event()
        self._must_restart = False
        self._shutdown: Scope | None = None
        self._subsystems: Subsystems | None = None

    async def run(self, on_started: Callable[[], None]) -> int:
        """Start the agent, run until it is asked to stop, and return the exit code or `RESTART_REQUIRED`."""
        loop = asyncio.get_running_loop()
        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, self._request_stop)
        for scope in Scope:
            loop.add_signal_handler(scope.value, self._request_stop, scope)
        loop.add_signal_handler(signal.SIGHUP, self._reload_requested.set)
        fallback = fallback_for(self._path, self._environment, self._node_option)
        text = read_text(self._path if fallback is None else fallback.path)
        parts = await self._build(*self._load(text))
        parts.configuration_digest = digest_of(text)
        gc.freeze()  # these objects are permanent, and scanning them would block lease renewals for 100 ms
        gc.enable()
        try:
            await self._start_groups(parts)
            await import_in_thread("agent.daemon.subsystems")  # in a thread, so that the renewals continue
            from agent.daemon.subsystems import Subsystems  # noqa: PLC0415 - see above

            self._subsystems = Subsystems(parts, self._path, self._environment)
            await self._subsystems.start(fallback)
            on_started()
            sd_notify.notify("READY=1")
            release_free_memory()
            for group_loop in parts.groups.values():
                group_loop.context.runtime_state.is_agent_starting = False
                group_loop.wake()
            await save_copy(text, self._environment)
            code = await self._run_until_stopped(parts, self._subsystems, has_fallen_back=fallback is not None)
            if self._shutdown is not None:
                await shut_down(parts.groups, self._shutdown)
            return code or (RESTART_REQUIRED if self._must_restart else 0)
        finally:
            await self._stop(parts)

    def dry_run(self) -> str:
        """Load the code and the files that a start needs, change nothing, and return the node's name. Raise what a start would raise.

        A file without which the API would stay closed is an error too, because a running agent still has its previous contents.
        So is a file without a group that this node leads.
        """
        from agent.daemon.leaving import abandoned_primaries  # noqa: PLC0415 - not before the first renewal
        from agent.daemon.start_files import unusable_start_files  # noqa: PLC0415 - not before the first renewal
        from agent.engines.parts import parts_of  # noqa: PLC0415 - an engine's client library only when there is a group

        configuration, node = self._load(read_text(self._path))
        require_os_users(configuration, node)
        if problems := (*unusable_start_files(configuration, node), *abandoned_primaries(configuration, node)):
            raise ConfigurationError(problems)
        importlib.import_module("agent.daemon.subsystems")
        for name, group in configuration.groups.items():
            if not group.has_external_failover and (node in group.members or node in group.witnesses):
                parts_of(configuration, name).probe(configuration, name)
        return node

    def _request_stop(self, shutdown: Scope | None = None) -> None:
        self._shutdown = self._shutdown or shutdown
        self._must_restart = False
        self._stopping.set()

    # ------------------------------------------------------------------ construction

    def _load(self, text: str) -> tuple[Configuration, str]:
        """Return the configuration as this node sees it, and the node's name."""
        configuration = parse(text, str(self._path), self._environment, skip_plugins=True)
        node = local_node_name(configuration, self._node_option, self._environment, socket.gethostname())
        if not is_in_a_group(configuration, node) and any(is_plugin(entry.type) for entry in configuration.checks.values()):
            configuration = parse(text, str(self._path), self._environment)
        return seen_from(configuration, node), node

    async def _build(self, configuration: Configuration, node: str) -> Parts:
        clock = SystemClock()
        incarnation = f"{boot_id()[:8]}-{clock.nonce()}"
        require_os_users(configuration, node)
        tokens = tokens_of(configuration)
        state_dir = StateDirectory.open(configuration.state_dir / node, Writer(boot_id(), machine_id(), incarnation))
        journal = Journal.open(state_dir.path, incarnation, clock)
        audit = EventLog(clock, log)
        metrics = Metrics()

        async def connect(site: str | None) -> Coordinator:
            return MeasuredCoordinator(await open_coordinator(configuration, clock, site), clock, metrics.coordination_request_ended)

        coordinators = {site: await connect(site) for site in coordinator_sites(configuration)}
        coordinator = coordinators.get(configuration.nodes[node].site or "") or await connect(None)
        parts = Parts(
            configuration=configuration,
            node=node,
            incarnation=incarnation,
            clock=clock,
            state_dir=state_dir,
            journal=journal,
            decision_records=RecordRing.open(state_dir.path),
            coordinator=coordinator,
            coordinators=coordinators,
            watchdog=WatchdogClient(state_dir.path, clock, watchdog_device(configuration, node))
            if needs_watchdog(configuration, node)
            else None,
            audit=audit,
            metrics=metrics,
            tokens=tokens,
        )
        if configuration.api.peer_key_file is not None:
            parts.peer_keys = PeerKeyFile(configuration.api.peer_key_file, clock)
            parts.peers = peers_of(configuration, node, parts.peer_keys, clock)
        for name, group in configuration.groups.items():
            spec = group_spec_of(configuration, name)
            if node in spec.nodes and group.has_external_failover:
                parts.sentinel_groups[name] = self._build_sentinel_group(parts, spec)
            elif node in spec.nodes:
                parts.groups[name] = self._build_group(parts, spec, incarnation)
        host = await describe_host(other.address for name, other in configuration.nodes.items() if name != node) if parts.groups else ""
        for loop in parts.groups.values():
            loop.context.runtime_state.host = host
        return parts

    def _build_sentinel_group(self, parts: Parts, spec: GroupSpec) -> SentinelLoop:
        from agent.engines.sentinel.reporter import SentinelReporter  # noqa: PLC0415 - only if there is such a group

        name = spec.name
        node = parts.node
        group = parts.configuration.groups[spec.name]
        vips = build_vips(name, group, node, spec.site_of(node)) if node in group.members else ()
        persistent_state = PersistentGroupState(parts.state_dir, name)
        loop = build_sentinel_loop(parts.configuration, name, node, parts.clock, parts.audit, persistent_state, hooks_of(group), vips)
        reporter = SentinelReporter(name, node, parts.clock, parts.audit, parts.metrics, parts.coordinator)
        loop.on_verdict = reporter.on_verdict
        loop.drill_note = reporter.drill_note = partial(parts.drill_note, name)
        return loop

    def _build_group(self, parts: Parts, spec: GroupSpec, incarnation: str) -> GroupLoop:
        from agent.engines.parts import parts_of  # noqa: PLC0415 - an engine's client library only when there is a group

        engine = parts_of(parts.configuration, spec.name)
        persistent_state = PersistentGroupState(parts.state_dir, spec.name)
        highest = persistent_state.state.highest
        runtime_state = GroupRuntimeState(parts.node, incarnation, spec, highest)
        runtime_state.is_agent_starting = True
        runtime_state.own_timelines = persistent_state.own_timelines
        runtime_state.took_writes = persistent_state.state.took_writes
        restore_saved_state(runtime_state, persistent_state.state, parts.clock.now())
        active_site = runtime_state.group.active_site
        coordinator = parts.coordinator if active_site is None else ActiveSiteCoordinator(parts.coordinators, active_site)
        is_member = parts.node in spec.members
        group = parts.configuration.groups[spec.name]
        kernel = None
        kernel_unavailable_reason = ""
        if is_member:
            on_kernel_fence = partial(parts.metrics.service_fenced, spec.name, FenceLayer.KERNEL)
            kernel, kernel_unavailable_reason = build_kernel_lease(parts.configuration, spec, parts.node, parts.clock, on_kernel_fence)
            if kernel is None:
                remove_stale_rules(parts.configuration, spec, parts.node)
        context = ExecutorContext(
            clock=parts.clock,
            coordinator=coordinator,
            runtime_state=runtime_state,
            persistent_state=persistent_state,
            journal=parts.journal,
            service=engine.service(parts.configuration, spec.name, parts.node) if is_member else None,
            watchdog=parts.watchdog if is_member and group.fence != () else None,
            crash_point=CrashPoint(self._environment, parts.state_dir.path),
            kernel=kernel,
            kernel_unavailable_reason=kernel_unavailable_reason,
            hooks=hooks_of(group) if is_member else (),
            peers=parts.peers,
        )
        parts.failsafe_voters[spec.name] = FailsafeVoter(runtime_state, persistent_state, parts.clock)
        runtime_state.last_hook_run = persistent_state.state.told
        reporter = GroupReporter(parts.audit, parts.metrics, parts.clock, coordinator, parts.state_dir.last_seen(spec.name))
        reporter.drill_note = partial(parts.drill_note, spec.name)
        parts.watches[spec.name] = reporter.watch
        recorder = Recorder(parts.decision_records, parts.clock)
        loop = GroupLoop(
            context,
            _with_lost_names(engine.probe(parts.configuration, spec.name), parts, runtime_state),
            LoopCallbacks(on_decision=(reporter.on_decision, recorder.on_decision), on_finished=(reporter.on_finished,)),
        )
        if is_member and group.remote_fence is not None:
            context.remote_fence = build_remote_fencer(parts.configuration, group.remote_fence)
        if is_member and (vips := build_vips(spec.name, group, parts.node, spec.site_of(parts.node))):
            context.vips = Vips(vips, parts.clock, loop.on_vips_changed)
        return loop

    # ------------------------------------------------------------------ running

    async def _start_groups(self, parts: Parts) -> None:
        """Start the control loops, and wait until they have renewed the leases that this node held before the restart."""
        parts.audit.note(EventKind.AGENT_STARTED, None, None, f"quorate {agent.__version__} started on {parts.node}", pid=os.getpid())
        interrupted = parts.journal.unfinished()
        if parts.watchdog is not None:
            parts.watchdog.on_death = lambda: self._on_watchdog_death(parts)
            for _ in range(WATCHDOG_CONNECT_ATTEMPTS):
                with contextlib.suppress(WatchdogError):
                    await parts.watchdog.connect(spawn=may_start_watchdog(self._environment))
                    break
        # No group waits for another's service.
        inherited_deadlines = await asyncio.gather(*(self._start_group(loop) for loop in parts.groups.values()))
        with contextlib.suppress(StorageError):  # if the disk is full, they are dropped at a later start
            await self._drop_interrupted(parts, interrupted)
        for sentinel in parts.sentinel_groups.values():
            await sentinel.start()
        await asyncio.gather(*map(self._await_first_renewal, parts.groups.values(), inherited_deadlines))

    async def _start_group(self, loop: GroupLoop) -> Instant | None:
        """Start a group's control loop, and return the deadline that the watchdog is counting down to, if any."""
        runtime_state = loop.context.runtime_state
        previous = await loop.context.persistent_state.note_shared_settings(runtime_state.group.shared_settings)
        runtime_state.previous_shared_settings = (previous,) if previous else ()
        await loop.start()
        return None if runtime_state.fences.suspended else runtime_state.fences.armed_deadline

    async def _await_first_renewal(self, loop: GroupLoop, inherited_deadline: Instant | None) -> None:
        """Wait until the first lease renewal has given the watchdog, the kernel fence and the VIPs a new deadline.

        `inherited_deadline` is the deadline that the previous agent process left. The wait ends when it passes, or after
        FIRST_RENEWAL_TIMEOUT_S.
        """
        runtime_state = loop.context.runtime_state
        clock = loop.context.clock
        if inherited_deadline is None:
            return
        limit = inherited_deadline.earlier(clock.now().after(FIRST_RENEWAL_TIMEOUT_S))
        while not has_passed(limit, clock.now()):
            is_writing = any(flight.command.resource is Resource.LEASE for flight in runtime_state.in_flight.values())
            if runtime_state.fences.armed_deadline != inherited_deadline and not is_writing:
                if runtime_state.held_lease is not None:
                    log.info(
                        "lease.first_renewal",
                        group=runtime_state.group.name,
                        margin_s=round(remaining_s(inherited_deadline, clock.now()), 2),
                    )
                return
            await asyncio.sleep(FIRST_RENEWAL_POLL_S)

    async def _drop_interrupted(self, parts: Parts, interrupted: tuple[JournalEntry, ...]) -> None:
        """Close the journal entries of the commands that a previous agent process left unfinished.

        They are not resumed. The decision core evaluates the current state, which either completes or undoes their work.
        """
        for entry in interrupted:
            begun = entry.begun
            last_step = entry.steps[-1] if entry.steps else "begin"
            sentence = (
                f"{begun.command} in epoch {begun.epoch} was interrupted at step {last_step} and is not resumed; "
                "the agent re-evaluates the "
                "state"
            )
            await parts.journal.end(begun.entry, JournalOutcome.DROPPED, sentence)
            parts.audit.note(EventKind.COMMAND_FAILED, begun.group, begun.epoch, sentence)

    async def _run_until_stopped(self, parts: Parts, subsystems: Subsystems, *, has_fallen_back: bool) -> int:
        """Run until a stop is requested or a control loop fails, and return the exit code.

        A loop fails only because of a bug. The service manager then restarts the agent.
        """
        reload_task = asyncio.create_task(self._reload_loop(subsystems), name="reload")
        tasks = [reload_task]
        if self._environment.get(RELOAD_VARIABLE) == "auto":
            watching = watch(self._path, lambda: parts.configuration_digest, self._reload_requested.set, is_rejected=has_fallen_back)
            tasks.append(asyncio.create_task(watching, name="watch the configuration"))
        try:
            return await self._supervise(parts, reload_task)
        finally:
            for task in tasks:
                task.cancel()

    async def _supervise(self, parts: Parts, reload_task: asyncio.Task[None]) -> int:
        while not self._stopping.is_set():
            events = {asyncio.create_task(event.wait()) for event in (self._stopping, self._watchdog_lost)}
            await asyncio.wait({*events, reload_task}, timeout=SUPERVISION_INTERVAL_S, return_when=asyncio.FIRST_COMPLETED)
            for event_task in events:
                event_task.cancel()
            if reload_task.done():
                reload_task.result()
            failures = {name: loop.task_error for name, loop in parts.groups.items()} | {
                name: loop.failed for name, loop in parts.sentinel_groups.items()
            }
            for name, failure in failures.items():
                if failure is not None:
                    log.error("agent.failed", group=name, reason=repr(failure))
                    return 70
            if parts.jobs is not None:
                parts.jobs.poll_markers()
            if parts.watchdog is not None and not parts.watchdog.alive:
                await self._reconnect_watchdog(parts)
        return 0

    async def _reconnect_watchdog(self, parts: Parts) -> None:
        """Reconnect to the watchdog, or start one."""
        assert parts.watchdog is not None
        has_just_died = self._watchdog_lost.is_set()
        self._watchdog_lost.clear()
        try:
            await parts.watchdog.connect(spawn=may_start_watchdog(self._environment), wait=has_just_died)
        except WatchdogError as error:
            log.warning("watchdog.missing", reason=str(error))
            await asyncio.sleep(WATCHDOG_RETRY_S)
            return
        parts.audit.note(EventKind.WATCHDOG_FOUND, None, None, "connected to the watchdog")
        for loop in parts.groups.values():
            await loop.on_watchdog_restart()

    def _on_watchdog_death(self, parts: Parts) -> None:
        parts.audit.note(
            EventKind.WATCHDOG_LOST, None, None, "lost the connection to the watchdog; a primary on this node is stopped unless it returns"
        )
        self._watchdog_lost.set()
        for loop in parts.groups.values():
            loop.wake()

    async def _reload_loop(self, subsystems: Subsystems) -> None:
        """Reload the configuration on request. This is a separate task, because a large file or a slow disk must not delay supervision."""
        reader = subsystems.file_reader(self._path, self._environment)
        try:
            while True:
                await self._reload_requested.wait()
                self._reload_requested.clear()
                if await subsystems.reload(reader):
                    self._must_restart = not self._stopping.is_set()
                    self._stopping.set()
                    return
        finally:
            reader.close()

    async def _stop(self, parts: Parts) -> None:
        """Stop all components, keeping each held lease and its session, and log what will happen if the agent is not restarted."""
        if self._subsystems is not None:
            await self._subsystems.stop()
        for is_leader in (False, True):  # leaders stop last, because their leases must last until the next agent renews them
            loops = [loop for loop in parts.groups.values() if (loop.context.runtime_state.held_lease is not None) is is_leader]
            await asyncio.gather(*(loop.stop() for loop in loops))
        for sentinel in parts.sentinel_groups.values():
            await sentinel.stop()
        stop_messages = {name: shutdown_warning(loop.context) for name, loop in parts.groups.items()}
        if parts.watchdog is not None:
            parts.watchdog.on_death = None
            await parts.watchdog.close()
        idle_sessions = [
            (loop.context.coordinator, loop.context.runtime_state.session)
            for name, loop in parts.groups.items()
            if stop_messages[name] is None
        ]
        with contextlib.suppress(TimeoutError):  # the sessions also expire by themselves
            async with asyncio.timeout(SESSION_CLOSE_TIMEOUT_S):
                closing = [coordinator.close_session(session) for coordinator, session in idle_sessions if session is not None]
                await asyncio.gather(*closing, return_exceptions=True)
        await asyncio.gather(*(coordinator.close() for coordinator in {parts.coordinator, *parts.coordinators.values()}))
        if parts.peers is not None:
            await parts.peers.close()
        await parts.journal.close()
        await parts.decision_records.close()
        parts.state_dir.close()
        for name, sentence in stop_messages.items():
            if sentence is not None:
                parts.audit.note(EventKind.AGENT_STOPPED, name, None, sentence)
        parts.audit.note(EventKind.AGENT_STOPPED, None, None, "the agent stopped")
