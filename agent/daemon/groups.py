"""Builds, starts and stops this node's groups. Whatever this module imports delays the first lease renewal after a restart."""

from __future__ import annotations

import asyncio
import contextlib
import importlib
from collections.abc import Mapping
from functools import partial

import structlog

from agent.configuration.address import host_and_port
from agent.configuration.group_spec import group_spec_of
from agent.configuration.model import Configuration, Group, RemoteFence
from agent.configuration.routing import commands_of
from agent.coordination.admission import GuardedCoordinator
from agent.coordination.host_identity import describe_host
from agent.coordination.two_sites import ActiveSiteCoordinator
from agent.daemon.patient_probe import PatientProbe
from agent.decision.command import Resource
from agent.decision.election.quorum import is_fresh
from agent.decision.event_kind import EventKind
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.view import MemberView
from agent.engines.contract import LeaderProbe
from agent.engines.parts import parts_of
from agent.engines.rules import ENGINES
from agent.group.commands.lease import shutdown_warning
from agent.group.context import ExecutorContext
from agent.group.context import RemoteFence as Means
from agent.group.crash_points import CrashPoint
from agent.group.disk.decision_record import RecordRing
from agent.group.disk.decision_recorder import Recorder
from agent.group.disk.journal import Journal, JournalEntry, JournalOutcome
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.failsafe_voter import FailsafeVoter, restore_saved_state
from agent.group.fences.kernel_lease import build_kernel_lease, remove_stale_rules
from agent.group.fences.watchdog_settings import may_start_watchdog
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.group.runtime_state import GroupRuntimeState
from agent.node.ownership import Ownership, guarded_groups
from agent.node.parts import Parts
from agent.reporting.group_reporter import GroupReporter
from agent.routing.hooks import HookSpec
from agent.routing.vip_builder import build_vips
from agent.routing.vips import Vips
from agent.toolkit.errors import WatchdogError
from agent.toolkit.files import StorageError
from agent.toolkit.instant import Instant, remaining_s
from agent.toolkit.polling import Polling
from agent.toolkit.reloading_files import watch_files
from agent.toolkit.resolver import is_address
from agent.toolkit.threads import OWNER
from agent.toolkit.waiting import cancel_and_wait
lazy from agent.daemon.lost_names import LostNameProbe, probed_endpoints
lazy from agent.engines.sentinel.loop import SentinelLoop
lazy from agent.engines.sentinel.reporter import SentinelReporter
lazy from agent.group.fences.remote_fence import RemoteFencer

log = structlog.get_logger()

SESSION_CLOSE_TIMEOUT_S = 0.3
WATCHDOG_CONNECT_ATTEMPTS = 2
"""How often to try to connect to the watchdog at startup.

The watchdog has the lease deadline of the previous agent process. Without it, a healthy primary appears to be running without a lease.
"""
WATCHDOG_RETRY_S = 0.2
FIRST_RENEWAL_TIMEOUT_S = 1.0
"""How long the rest of the agent waits for the first renewal, which never comes if the coordinator and the peers are unreachable."""
FIRST_RENEWAL_POLL_S = 0.01


def build_remote_fencer(configuration: Configuration, fence: RemoteFence) -> Means:
    """Build the operator's remote fencing method, which stops a former primary on another host."""
    return RemoteFencer(fence, {name: node.address for name, node in configuration.nodes.items()})


def hooks_of(group: Group) -> tuple[HookSpec, ...]:
    """Return the group's hook commands, in the order of the configuration file."""
    hooks = [entry.hook for entry in group.follows_leader if entry.hook is not None]
    return tuple(HookSpec(role, command, hook.timeout) for hook in hooks for role, command in commands_of(hook))


def _build_probe(parts: Parts, runtime_state: GroupRuntimeState) -> LeaderProbe:
    """Return the engine's probe. That of a database is patient with an overloaded primary."""
    group = runtime_state.group
    new_probe = partial(parts_of(parts.configuration, group.name).probe, parts.configuration, group.name)

    def report_of(node: str) -> MemberView | None:
        member = None if runtime_state.reading is None else runtime_state.reading.members.get(node)
        return member if is_fresh(member, runtime_state.group.renew_s, parts.clock.now()) else None

    return PatientProbe(new_probe(), new_probe(), report_of, parts.clock) if ENGINES[group.engine].has_data else new_probe()


def _with_lost_names(probe: LeaderProbe, parts: Parts, runtime_state: GroupRuntimeState) -> LeaderProbe:
    """Add the fallback for names that no longer resolve, if a member has a host name."""
    nodes = [parts.configuration.nodes[name] for name in runtime_state.group.members]
    if all(is_address(node.address) and is_address(host_and_port(node.api)[0]) for node in nodes):
        return probe
    return LostNameProbe(probe, probed_endpoints(parts.configuration, runtime_state.group.name), runtime_state, parts.clock)


class Groups:
    """The control loops of one node, with their watchdog and their files."""

    def __init__(self, parts: Parts, environment: Mapping[str, str]) -> None:
        self._parts = parts
        self._environment = environment
        self._journal = Journal.open(parts.directory, parts.incarnation, parts.clock)
        self._decision_records = RecordRing.open(parts.directory)
        self._file_watch: asyncio.Task[None] | None = None
        self.watchdog_lost = asyncio.Event()

    async def build(self) -> None:
        """Add the groups to the agent's parts."""
        parts = self._parts
        configuration = parts.configuration
        node = parts.node
        self._guard_coordinators()
        for name, group in configuration.groups.items():
            spec = group_spec_of(configuration, name)
            if node in spec.nodes and group.has_external_failover:
                parts.sentinel_groups[name] = self._build_sentinel_group(spec)
            elif node in spec.nodes:
                parts.groups[name] = self._build_group(spec)
        host = await describe_host(other.address for name, other in configuration.nodes.items() if name != node) if parts.groups else ""
        for loop in parts.groups.values():
            loop.context.runtime_state.host = host

    def _guard_coordinators(self) -> None:
        """Put the agent's coordinators behind the admission to all its groups. Each control loop depends only on that to its own."""
        parts = self._parts
        for name in guarded_groups(parts.configuration, parts.node):
            has_two_sites = group_spec_of(parts.configuration, name).active_site is not None
            used = parts.coordinators if has_two_sites else {"": parts.coordinator}
            parts.ownerships[name] = Ownership(
                parts.configuration, name, parts.node, used, clock=parts.clock, incarnation=parts.incarnation, peer_keys=parts.peer_keys
            )
        admissions = [admission for ownership in parts.ownerships.values() for admission in ownership.admissions.values()]
        guarded = {
            coordinator: GuardedCoordinator(coordinator, [admission for admission in admissions if admission.coordinator is coordinator])
            for coordinator in (parts.coordinator, *parts.coordinators.values())
        }
        parts.coordinator = guarded[parts.coordinator]
        parts.coordinators = {site: guarded[coordinator] for site, coordinator in parts.coordinators.items()}

    def _build_sentinel_group(self, spec: GroupSpec) -> SentinelLoop:
        parts = self._parts
        name = spec.name
        node = parts.node
        group = parts.configuration.groups[spec.name]
        vips = build_vips(name, group, node, spec.site_of(node)) if node in group.members else ()
        persistent_state = PersistentGroupState(parts.state_dir, name)
        loop = SentinelLoop(parts.configuration, name, node, parts.clock, parts.audit, persistent_state, hooks_of(group), vips)
        reporter = SentinelReporter(name, node, parts.clock, parts.audit, parts.metrics, parts.coordinator)
        loop.on_verdict = reporter.on_verdict
        loop.drill_note = reporter.drill_note = lambda: parts.drill_note(name)
        return loop

    def _build_group(self, spec: GroupSpec) -> GroupLoop:
        parts = self._parts
        engine = parts_of(parts.configuration, spec.name)
        persistent_state = PersistentGroupState(parts.state_dir, spec.name)
        highest = persistent_state.state.highest
        runtime_state = GroupRuntimeState(parts.node, parts.incarnation, spec, highest)
        runtime_state.is_agent_starting = True
        runtime_state.own_timelines = persistent_state.own_timelines
        runtime_state.took_writes = persistent_state.state.took_writes
        restore_saved_state(runtime_state, persistent_state.state, parts.clock.now())
        active_site = runtime_state.group.active_site
        ownership = parts.ownerships[spec.name]
        ownership.attach(runtime_state)
        by_site = {site: GuardedCoordinator(admission.coordinator, (admission,)) for site, admission in ownership.admissions.items()}
        coordinator = by_site[""] if active_site is None else ActiveSiteCoordinator(by_site, active_site)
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
            journal=self._journal,
            service=engine.service(parts.configuration, spec.name, parts.node) if is_member else None,
            watchdog=parts.watchdog if is_member and group.fence != () else None,
            crash_point=CrashPoint(self._environment, parts.directory),
            kernel=kernel,
            kernel_unavailable_reason=kernel_unavailable_reason,
            hooks=hooks_of(group) if is_member else (),
            peers=parts.peers,
        )
        parts.failsafe_voters[spec.name] = FailsafeVoter(runtime_state, persistent_state, parts.clock)
        runtime_state.last_hook_run = persistent_state.state.told
        if spec.sites is not None:
            importlib.import_module("agent.reporting.site_watch")  # now, because the running control loop must not wait for it
        reporter = GroupReporter(parts.audit, parts.metrics, parts.clock, coordinator, parts.state_dir.last_seen(spec.name))
        reporter.drill_note = lambda: parts.drill_note(spec.name)
        reporter.watch.on_served_without_renewal = lambda wall_s: parts.state_dir.note_served(spec.name, wall_s)
        parts.watches[spec.name] = reporter.watch
        runtime_state.downtime_s = reporter.watch.downtime_s
        runtime_state.outage_start_wall_s = lambda: reporter.watch.outage_start_wall_s
        recorder = Recorder(self._decision_records, parts.clock)
        loop = GroupLoop(
            context,
            _with_lost_names(_build_probe(parts, runtime_state), parts, runtime_state),
            LoopCallbacks(on_decision=(reporter.on_decision, recorder.on_decision), on_finished=(reporter.on_finished,)),
        )
        if is_member and group.remote_fence is not None:
            context.remote_fence = build_remote_fencer(parts.configuration, group.remote_fence)
        if is_member and (vips := build_vips(spec.name, group, parts.node, spec.site_of(parts.node))):
            context.vips = Vips(vips, parts.clock, loop.on_vips_changed)
        return loop

    async def start(self) -> None:
        """Start the control loops, and wait until they have renewed the leases that this node held before the restart."""
        parts = self._parts
        if parts.groups or parts.sentinel_groups:
            self._file_watch = asyncio.create_task(watch_files(), name="watch secrets and certificates")
        interrupted = self._journal.unfinished()
        if parts.watchdog is not None:
            parts.watchdog.on_death = self._on_watchdog_death
            for _ in range(WATCHDOG_CONNECT_ATTEMPTS):
                with contextlib.suppress(WatchdogError):
                    await parts.watchdog.connect(spawn=may_start_watchdog(self._environment))
                    break
        # No group waits for another's service.
        inherited_deadlines = await asyncio.gather(*(self._start_group(loop) for loop in parts.groups.values()))
        with contextlib.suppress(StorageError):  # if the disk is full, they are dropped at a later start
            await self._drop_interrupted(interrupted)
        for sentinel in parts.sentinel_groups.values():
            await sentinel.start()
        await asyncio.gather(*map(self._await_first_renewal, parts.groups.values(), inherited_deadlines, strict=True))

    async def _start_group(self, loop: GroupLoop) -> Instant | None:
        """Start a group's control loop, and return the deadline that the watchdog is counting down to, if any."""
        runtime_state = loop.context.runtime_state
        OWNER.set(runtime_state.group.name)
        previous = await loop.context.persistent_state.note_shared_settings(runtime_state.group.shared_settings)
        runtime_state.previous_shared_settings = (previous,) if previous else ()
        await loop.start()
        return None if runtime_state.fences.paused else runtime_state.fences.armed_deadline

    async def _await_first_renewal(self, loop: GroupLoop, inherited_deadline: Instant | None) -> None:
        """Wait until the first lease renewal has given the watchdog, the kernel fence and the VIPs a new deadline.

        `inherited_deadline` is the deadline that the previous agent process left. The wait ends when it passes, or after
        FIRST_RENEWAL_TIMEOUT_S.
        """
        runtime_state = loop.context.runtime_state
        clock = loop.context.clock
        if inherited_deadline is None:
            return
        timeout_s = min(FIRST_RENEWAL_TIMEOUT_S, remaining_s(inherited_deadline, clock.now()))
        async for _ in Polling(timeout_s, FIRST_RENEWAL_POLL_S, clock):
            is_writing = any(flight.command.resource is Resource.LEASE for flight in runtime_state.in_flight.values())
            if runtime_state.fences.armed_deadline != inherited_deadline and not is_writing:
                if runtime_state.held_lease is not None:
                    log.info(
                        "lease.first_renewal",
                        group=runtime_state.group.name,
                        margin_s=round(remaining_s(inherited_deadline, clock.now()), 2),
                    )
                return

    async def _drop_interrupted(self, interrupted: tuple[JournalEntry, ...]) -> None:
        """Close the journal entries of the commands that a previous agent process left unfinished.

        They are not resumed. The decision core evaluates the current state, which either completes or undoes their work.
        """
        parts = self._parts
        for entry in interrupted:
            begun = entry.begun
            last_step = entry.steps[-1] if entry.steps else "begin"
            sentence = (
                f"{begun.command} in epoch {begun.epoch} was interrupted at step {last_step} and is not resumed; "
                "the agent re-evaluates the "
                "state"
            )
            await self._journal.end(begun.entry, JournalOutcome.DROPPED, sentence)
            parts.audit.note(EventKind.COMMAND_FAILED, begun.group, begun.epoch, sentence)

    def on_agent_started(self) -> None:
        for loop in self._parts.groups.values():
            loop.context.runtime_state.is_agent_starting = False
            loop.wake()

    async def ensure_watchdog(self) -> None:
        """If the connection to the watchdog is lost, reconnect or start a new watchdog."""
        parts = self._parts
        if parts.watchdog is None or parts.watchdog.alive:
            return
        has_just_died = self.watchdog_lost.is_set()
        self.watchdog_lost.clear()
        try:
            await parts.watchdog.connect(spawn=may_start_watchdog(self._environment), wait=has_just_died)
        except WatchdogError as error:
            log.warning("watchdog.missing", reason=str(error))
            await asyncio.sleep(WATCHDOG_RETRY_S)
            return
        parts.audit.note(EventKind.WATCHDOG_FOUND, None, None, "connected to the watchdog")
        for loop in parts.groups.values():
            await loop.on_watchdog_restart()

    def _on_watchdog_death(self) -> None:
        parts = self._parts
        parts.audit.note(
            EventKind.WATCHDOG_LOST, None, None, "lost the connection to the watchdog; a primary on this node is stopped unless it returns"
        )
        self.watchdog_lost.set()
        for loop in parts.groups.values():
            loop.wake()

    async def stop(self) -> dict[str, str]:
        """Stop the loops, keeping each held lease and its session. Return what will happen to those groups without an agent."""
        parts = self._parts
        for is_leader in (False, True):  # leaders stop last, because their leases must last until the next agent renews them
            loops = [loop for loop in parts.groups.values() if (loop.context.runtime_state.held_lease is not None) is is_leader]
            await asyncio.gather(*(loop.stop() for loop in loops))
        for sentinel in parts.sentinel_groups.values():
            await sentinel.stop()
        await cancel_and_wait(self._file_watch)
        await asyncio.gather(*(ownership.close() for ownership in parts.ownerships.values()))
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
        return {name: sentence for name, sentence in stop_messages.items() if sentence is not None}

    async def close_files(self) -> None:
        await self._journal.close()
        await self._decision_records.close()
        self._parts.state_dir.close()
