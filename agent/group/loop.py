"""The control loop of one group on one node: build the view, decide, execute, publish. The agent's only caller of the decision core.

Four sources wake it: changes in the coordinator, polls of the local service, probes of the leader's service, and the core's own timer. An
iteration never waits for I/O. Commands run as tasks, and their outcomes return through GroupRuntimeState.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, replace

import structlog

from agent.coordination.coordinator import Coordinator, Snapshot
from agent.coordination.values import writing_heartbeat
from agent.decision import order_rules, shutdown
from agent.decision.command import FenceService, Finished, RejoinService, RenewLease, StartService
from agent.decision.decide import Decision
from agent.decision.failsafe import promises_of, resumed, undecided_of
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseState, Tenure, group_folder
from agent.decision.memory import Memory
from agent.decision.quorum import FRESH_PERIODS
from agent.decision.view import FenceView, Observation, ServiceState, View, VipView
from agent.engines.contract import LeaderProbe, SupportsReplicaNames
from agent.engines.rules import ENGINES, decide
from agent.group import standby_site
from agent.group.changes import what_matters
from agent.group.commands.executor import Executor
from agent.group.commands.failsafe import announce_recovery
from agent.group.commands.lease import hand_over
from agent.group.commands.orders import adopt_recovered_store
from agent.group.failsafe_voter import forget_loss, settle_vote
from agent.group.last_error import after_command
from agent.group.standing_fences import needs_no_deadline, standing_now
from agent.group.tools import ExecutorContext
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, QuorateError, WatchdogError
from agent.toolkit.instant import Instant, has_passed, observer_elapsed_s, remaining_s
from agent.toolkit.process_watch import ProcessWatch, Watch, process_start_time
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.waiting import wait_for_event

log = structlog.get_logger()

SETTLE_S = 0.002
"""The minimum delay between iterations, so that changes that arrive together lead to one decision."""


@dataclass(slots=True)
class Reports:
    """Callbacks for a group's decisions and finished commands. They must not block."""

    decided: tuple[Callable[[View, Decision, Instant], None], ...]
    finished: tuple[Callable[[Finished], None], ...]


class GroupLoop:
    """The control loop of one group."""

    def __init__(self, tools: ExecutorContext, probe: LeaderProbe, reports: Reports, watch: Watch | None = None) -> None:
        self.tools = tools
        self._knowledge = tools.knowledge
        self._coordinator: Coordinator = tools.coordinator
        self._clock: Clock = tools.clock
        self._probe = probe
        self._reports = reports
        self._memory = Memory()
        self._woken = asyncio.Event()
        self._publish_now = asyncio.Event()
        self._publish_now.set()
        self._publish_to_standby_site = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._coordinator_tasks: list[asyncio.Task[None]] = []
        self._connections = 0
        self._doubts_session = asyncio.Event()
        self._session_seen: Instant | None = None
        """When the session was last known to be alive, or None if it must be checked now."""
        self._decided_upon: tuple[object, ...] = ()
        self._reading_lock = asyncio.Lock()
        self._readings = 0
        self._service_lock = asyncio.Lock()
        self._watch = watch or ProcessWatch()
        self._watched: tuple[int, int | None] | None = None
        self._stopping = False
        self._place: str | None = self._place_now()  # the path that the watchdog guards, or None to register it again
        self.executor = Executor(tools, self._clock, self._finished)
        self.decision: Decision | None = None
        self.view: View | None = None
        tools.refresh = self.refresh_service
        tools.refresh_reading = self.refresh_reading
        tools.reconnect = self._connect

    # ------------------------------------------------------------------ lifecycle

    async def start(self) -> None:
        """Poll every source once, then start the loops. An unavailable coordinator does not prevent the start."""
        if self._knowledge.high.epoch == 0:
            await self.refresh_service()
        await self._adopt_fences()
        await self._adopt_port()
        await self._poll_vips()
        await self.refresh_service()
        self._resume_tenure()
        if self._knowledge.tenure is None:
            with contextlib.suppress(QuorateError):  # includes a full disk; the loops keep retrying
                await self.refresh_reading()
        self._connect()
        loops = [self._service_loop, self._probe_loop, self._turn_loop]
        if self.tools.vips is not None:
            loops.append(self._vips_loop)
        self._tasks += [self._spawn(loop()) for loop in loops]

    def _spawn(self, loop: Coroutine[None, None, None]) -> asyncio.Task[None]:
        return asyncio.create_task(loop, name=f"{self._knowledge.group.name} {getattr(loop, '__name__', '')}")

    def _connect(self) -> None:
        """Start the tasks that use the coordinators. After a move, the earlier ones may be waiting for a site that is lost."""
        for task in self._coordinator_tasks:
            task.cancel()
            self._tasks.remove(task)
        self._connections = self._connections + 1
        self._session_seen = None
        self._announce()
        loops = [self._coordination_loop(), self._session_loop(), self._publish_loop()]
        if self._knowledge.standby_site is not None:
            loops += [standby_site.follow(self.tools, self.wake), standby_site.publish(self.tools, self._publish_to_standby_site)]
        self._coordinator_tasks = [self._spawn(loop) for loop in loops]
        self._tasks += self._coordinator_tasks

    def _announce(self) -> None:
        """Request an immediate heartbeat."""
        self._publish_now.set()
        self._publish_to_standby_site.set()

    async def stop(self, within_s: float) -> None:
        """Stop the loop. Running commands may finish within `timeout_s`, and are then cancelled, leaving their journal entries open."""
        self._stopping = True
        await self.executor.finish(within_s)
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._watch.close()
        if self.tools.vips is not None:
            await self.tools.vips.close()
        if self.tools.signposts is not None:
            await self.tools.signposts.close()
        if self.tools.kernel is not None:
            await self.tools.kernel.hang_up()
        if self.tools.service is not None:
            await self.tools.service.close()

    def begin_shutdown(self) -> None:
        """Leave the group. A start or a base backup is cancelled, because it may take hours."""
        self._knowledge.shutdown_since = self._clock.now()
        self.executor.cancel(StartService, RejoinService)
        self._announce()
        self.wake()

    @property
    def has_shut_down(self) -> bool:
        return self.decision is not None and shutdown.is_complete(self.decision.context)

    @property
    def failed(self) -> BaseException | None:
        """The exception that ended one of the tasks, or None. It indicates a bug; the agent then exits and its supervisor restarts it."""
        for task in self._tasks:
            if task.done() and not task.cancelled() and task.exception() is not None:
                return task.exception()
        return None

    def wake(self) -> None:
        """Request an immediate decision."""
        self._woken.set()

    def reconfigure(self, group: GroupSpec) -> None:
        """Apply a changed specification of the group from the next iteration on."""
        self._knowledge.take_group(group)
        self.wake()

    def fresh_view(self) -> View:
        """Return the current view, for display."""
        return self._knowledge.view(self._clock.now())

    # ------------------------------------------------------------------ iterations

    async def _turn_loop(self) -> None:
        while not self._stopping:
            self._woken.clear()
            wake_up = self._turn()
            pause_s = max(SETTLE_S, remaining_s(wake_up, self._clock.now()))
            await wait_for_event(self._woken, pause_s)

    def _turn(self) -> Instant:
        """Build the view, decide, and start the resulting commands. Return when the next iteration is due."""
        now = self._clock.now()
        self._refresh_fences()
        self._knowledge.is_news = False
        view = self._knowledge.view(now)
        decision = decide(self._memory, view, now)
        was_recovering = self.decision is not None and order_rules.takes_over_the_service(self.decision.context)
        if order_rules.takes_over_the_service(decision.context) and not was_recovering:
            self.executor.cancel(StartService, RejoinService)  # they may take hours, and the recovery waits for every node
        self._memory = decision.memory
        self._decided_upon = self._state_here()
        self.view = view
        self.decision = decision
        self._knowledge.sync_wait = decision.sync_wait
        loss = decision.context.loss
        self._knowledge.loss = "" if loss is None or loss.may_pass else loss.sentence
        if decision.context.diverged != self._knowledge.diverged:
            self._knowledge.diverged = decision.context.diverged
            self._announce()
        for report in self._reports.decided:
            report(view, decision, now)
        started = [command for command in decision.commands if not self._stopping and self.executor.start(command)]
        if any(isinstance(command, FenceService) for command in started):
            log.warning("service.fencing", group=view.group.name, epoch=self._knowledge.high.epoch)
        return decision.wake_up

    def _finished(self, finished: Finished) -> None:
        self._knowledge.failure = after_command(self._knowledge.failure, finished, self._knowledge.service, self._clock.now())
        for report in self._reports.finished:
            report(finished)
        if not finished.ok:
            self._session_seen = None
            self._doubts_session.set()
        if not finished.ok or not isinstance(finished.command, RenewLease):  # a successful renewal does not change the heartbeat
            self._announce()
        self.wake()

    # ------------------------------------------------------------------ coordination

    async def _coordination_loop(self) -> None:
        """Watch the group's keys, and open a session if there is none. Reads never wait for the check of an existing session."""
        trouble = RepeatedWarning("coordination.failed", self._knowledge.group.name, self._clock)
        namesakes = RepeatedWarning("name.taken_twice", self._knowledge.group.name, self._clock)
        while True:
            try:
                if self._knowledge.session is None:
                    await self._ensure_session()
                await self._read(wait=True)
                trouble.over()
                self._knowledge.note_request("read")
                for node, sentence in self._knowledge.namesakes(self._clock.now()).items():
                    namesakes.tell(f"{node}: {sentence}")
            except (QuorateError, TimeoutError) as error:
                trouble.tell(str(error))
                self._knowledge.note_request("read", str(error))
                self.wake()
                await asyncio.sleep(min(0.2, self._knowledge.group.renew_s))

    async def _session_loop(self) -> None:
        """Check that the session is alive. This has its own task, because Consul may take seconds to answer just after an election."""
        trouble = RepeatedWarning("session.unknown", self._knowledge.group.name, self._clock)
        while True:
            await wait_for_event(self._doubts_session, self._knowledge.group.renew_s)
            self._doubts_session.clear()
            if self._knowledge.session is None:
                continue
            try:
                await self._ensure_session()
                trouble.over()
                self._knowledge.note_request("session")
            except (QuorateError, TimeoutError) as error:
                trouble.tell(str(error) or "timed out checking the coordinator session")
                self._knowledge.note_request("session", str(error))
                self._doubts_session.set()
            await asyncio.sleep(min(0.2, self._knowledge.group.renew_s))

    async def _ensure_session(self) -> None:
        """Open a session unless a live one exists.

        An existing one is checked once per renewal period, or at once after a failed command.
        """
        session = self._knowledge.session
        asked = self._clock.now()
        renew_s = self._knowledge.group.renew_s
        if session is not None and self._session_seen is not None and observer_elapsed_s(self._session_seen, asked) < renew_s:
            return
        self._session_seen = None
        async with asyncio.timeout(2 * renew_s + 1):
            if session is None or not await self._coordinator.session_is_alive(session):
                name = f"quorate-{self._knowledge.group.name}-{self._knowledge.node}"
                await self._recognise_store()
                self._knowledge.session = await self._coordinator.open_session(name)
            elif self._knowledge.store is None:  # the group has moved back to a site in which this node still has its session
                await self._recognise_store()
        self._session_seen = asked

    async def _recognise_store(self) -> None:
        """Compare the store's identity with the saved one. In a different store, no node resumes or takes over a lease.

        Such a store was rebuilt or is the wrong one, so its contents prove nothing.
        """
        identity = await self._coordinator.identity()
        known = self.tools.remembered.state.coordinator
        if known is None:
            await self.tools.remembered.note_store(identity)
        self._knowledge.store = identity
        self._knowledge.foreign_store = known not in (None, identity)

    async def refresh_reading(self) -> None:
        """Read the group's keys now."""
        await self._read(wait=False)

    async def _read(self, *, wait: bool) -> None:
        """Read the group's keys once, and date the reading by the arrival of the response."""
        knowledge = self._knowledge
        asked_after = self._readings
        connection = self._connections
        folder = group_folder(knowledge.group.name)
        floor = knowledge.committed_index
        timeout_s = knowledge.group.renew_s
        if wait and knowledge.reading is not None:
            snapshot = await self._coordinator.wait(folder, knowledge.reading.index, timeout_s)
        else:
            snapshot = await self._coordinator.read(folder, 2 * timeout_s)
        async with self._reading_lock:
            before = knowledge.tenure
            own = knowledge.own_affairs
            is_outdated = connection != self._connections or self._was_overtaken(snapshot, asked_after)
            if is_outdated or not knowledge.take_snapshot(snapshot, floor, self._clock.now()):
                return
            self._readings += 1
            await self._after_reading(before)
        was_unsure = self.view is None or self.view.coordination.lags or self.view.coordination.went_back
        if self.view is not None and self.view.coordination.went_back != knowledge.went_back:
            self._announce()
        if knowledge.is_news or was_unsure or knowledge.own_affairs != own:
            self.wake()

    def _was_overtaken(self, snapshot: Snapshot, asked_after: int) -> bool:
        """Return whether a newer reading was applied during this request. The snapshot is then merely old, and no sign of a restore."""
        reading = self._knowledge.reading
        return self._readings != asked_after and reading is not None and snapshot.index < reading.index

    async def _after_reading(self, before: Tenure | None) -> None:
        """Act on a new reading: adopt this node's lease after a restart, arm a newly confirmed deadline, and save the high-water mark."""
        knowledge = self._knowledge
        await adopt_recovered_store(self.tools)
        self._adopt_tenure()
        confirmed_by_reading = knowledge.tenure is not None and before is not None and knowledge.tenure.dated != before.dated
        if confirmed_by_reading:
            await hand_over(self.tools)
        record = knowledge.reading.lease.record if knowledge.reading is not None else None
        if record is not None and not knowledge.went_back:
            is_own = knowledge.tenure is not None  # the leader has every write anyway, and must not wait for a slow disk
            await self.tools.remembered.note_seen(record.epoch, record.sequence, None if is_own else promises_of(record))
            knowledge.joined_epoch = self.tools.remembered.state.joined_epoch or knowledge.joined_epoch
        await settle_vote(knowledge, self.tools.remembered)
        await forget_loss(knowledge, self.tools.remembered, self._clock.now())

    def _resume_tenure(self) -> None:
        """Resume the lease from disk after a restart, if the service is a primary and the watchdog's deadline has not passed.

        The agent can then use failsafe mode at once, without the coordinator. The lease in the coordinator applies as soon as it is read.
        """
        knowledge = self._knowledge
        remembered = self.tools.remembered
        fences = self._knowledge.fences
        deadline = fences.armed_deadline
        now = self._clock.now()
        if deadline is None or fences.suspended or has_passed(deadline, now) or not remembered.is_of_this_boot:
            return
        tenure = resumed(remembered.state.kept_records, knowledge.node, deadline, now)
        is_it = tenure is not None and tenure.epoch == fences.armed_epoch == knowledge.high.epoch
        if is_it and knowledge.group.failsafe and knowledge.service.state is ServiceState.PRIMARY:
            knowledge.tenure = tenure

    def _adopt_tenure(self) -> None:
        """Adopt this node's lease from the coordinator after a restart. Only the watchdog's deadline shows when it was last renewed."""
        knowledge = self._knowledge
        lease = self._knowledge.reading.lease if self._knowledge.reading else None
        if lease is None or lease.record is None or lease.entry is None or knowledge.tenure is not None or knowledge.went_back:
            return
        record = lease.record
        fences = knowledge.fences
        mine = record.holder == knowledge.node and record.state is LeaseState.HELD and record.incarnation != knowledge.incarnation
        if not mine or fences.armed_epoch != record.epoch or fences.armed_deadline is None:
            return
        time_stands_still = record.paused and fences.suspended
        if has_passed(fences.armed_deadline, self._clock.now()) and not time_stands_still:
            return
        knowledge.tenure = Tenure(
            record,
            lease.entry.index,
            knowledge.session or "",
            dated=None,
            adopted_deadline=fences.armed_deadline,
            attempts=undecided_of(self.tools.remembered.state.kept_records, record, fences.armed_deadline),
            began=self._clock.now(),
        )
        log.info("lease.adopted", group=knowledge.group.name, epoch=record.epoch)

    # ------------------------------------------------------------------ the local service

    async def _service_loop(self) -> None:
        """Poll the service at a fixed rate. Its exit is detected immediately, by a separate process watch."""
        while True:
            await asyncio.sleep(self._knowledge.group.renew_s / 2)
            await self.refresh_service()

    async def refresh_service(self) -> None:
        """Poll the local service now."""
        service = self.tools.service
        if service is None:
            return
        async with self._service_lock:
            if isinstance(service, SupportsReplicaNames):
                service.set_replica_names(self._knowledge.streams, self._knowledge.trusted_record)
            asked = self._clock.now()
            seen = await service.read(timeout_s=max(0.5, self._knowledge.group.renew_s))
            if seen.state is ServiceState.PRIMARY and self._knowledge.tenure is not None:
                self._knowledge.note_active(self._knowledge.node, asked)
            if self._knowledge.take_service(seen, self._clock.now()):
                self._announce()
            self._watch_main_process()
        if self._place_now() != self._place:
            await self._adopt_fences()
        if needs_no_deadline(self._knowledge):
            await self.tools.release_watchdog()
        await self._settle_port()
        if self._state_here() != self._decided_upon:
            self.wake()

    def _place_now(self) -> str:
        """Return the data directory with symlinks resolved. It changes when a container is recreated or another release is activated."""
        place = None if self.tools.service is None else self.tools.service.data_dir
        return "" if place is None else os.path.realpath(place)

    def _state_here(self) -> tuple[object, ...]:
        """Return the local state that requires a new decision if it has changed since the last iteration.

        An advancing position can wait for the next iteration. The time for which a standby has been unresponsive cannot.
        """
        kernel = self.tools.kernel
        port = None if kernel is None else (kernel.epoch, kernel.stands, kernel.problem)
        return *what_matters(self._knowledge.service), self._knowledge.fences, port

    async def _settle_port(self) -> None:
        """Set the port of a node without the lease: open for a verified standby that serves reads, and closed otherwise.

        A stopped service thus gets no clients, even if something else starts it.
        """
        kernel = self.tools.kernel
        state = self._knowledge.service.state
        has_readers = ENGINES[self._knowledge.group.engine].has_data
        if kernel is not None and state is ServiceState.STANDBY and has_readers:
            await kernel.stand(self._is_unleased)
        elif kernel is not None and state in (ServiceState.STANDBY, ServiceState.DOWN):
            await kernel.close(self._is_unleased)

    def _is_unleased(self) -> bool:
        return self._knowledge.tenure is None and not self._knowledge.in_flight

    def _watch_main_process(self) -> None:
        assert self.tools.service is not None
        pid = self.tools.service.main_pid()
        life = None if pid is None else (pid, process_start_time(pid))
        if pid is not None and life != self._watched:
            self._watched = life
            self._watch.watch(pid, self.service_died, None if life is None else life[1])

    def service_died(self) -> None:
        """Handle the kernel's notification that the service has exited, without waiting for the next poll."""
        self._watched = None
        self.look_anew()

    def look_anew(self) -> None:
        """Poll the service immediately, in a separate task."""
        self._tasks.append(asyncio.create_task(self.refresh_service(), name="read after death"))
        self._tasks = [t for t in self._tasks if not t.done() or t.get_name() != "read after death"]

    # ------------------------------------------------------------------ probing the leader

    async def _probe_loop(self) -> None:
        """Probe the leader's service from this node in every renewal period, and also former leaders with a pending fencing wait."""
        while True:
            period_s = self._knowledge.group.renew_s
            await asyncio.sleep(period_s)
            said = self._knowledge.witnessed(self._clock.now())
            looks: list[Awaitable[object]] = [self._look_at_holder(period_s), self._look_at_debtors(period_s)]
            looks += [self._ask(node, period_s) for node in self._knowledge.suspects(self._clock.now())]
            await asyncio.gather(*looks, announce_recovery(self.tools))
            if self._knowledge.witnessed(self._clock.now()) != said:
                self._announce()

    async def _look_at_holder(self, period_s: float) -> None:
        record = self._knowledge.reading.lease.record if self._knowledge.reading is not None else None
        if record is None or record.holder == self._knowledge.node or record.state is not LeaseState.HELD:
            self._knowledge.observation = None
            return
        asked = self._clock.now()
        writable, sentence = await self._ask(record.holder, period_s)
        if writable:
            self._knowledge.note_active(record.holder, asked)
        self._note_observation(record.holder, record.epoch, writable, sentence)

    async def _look_at_debtors(self, period_s: float) -> None:
        """Probe the former leaders with a pending fencing wait. Reporting one that still accepts writes vetoes the promotion."""

        async def look(node: str) -> None:
            writable, sentence = await self._ask(node, period_s)
            self._knowledge.note_debtor(node, writable, sentence, self._clock.now())
            self.wake()

        await asyncio.gather(*map(look, self._knowledge.debtors()))

    async def _ask(self, node: str, period_s: float) -> tuple[bool | None, str]:
        writable, sentence = await self._probe.ask(node, max(0.2, period_s))
        if writable:
            self._knowledge.note_writing(node, self._clock.now())
        return writable, sentence

    def _note_observation(self, node: str, epoch: int, writable: bool | None, sentence: str) -> None:
        """Record a probe of the leader. The grace period (`quorum.patience`) restarts when the epoch or the result changes."""
        now = self._clock.now()
        before = self._knowledge.observation
        same = before is not None and (before.node, before.epoch, before.writable) == (node, epoch, writable)
        since = before.since if same and before is not None else now
        self._knowledge.observation = Observation(node, epoch, writable, now, since, sentence)
        was_fresh = before is not None and observer_elapsed_s(before.asked, now) <= FRESH_PERIODS * self._knowledge.group.renew_s
        if not (same and was_fresh and writable):  # a leader that keeps accepting writes needs no new decision
            self.wake()

    # ------------------------------------------------------------------ VIPs

    def vips_changed(self, routes: tuple[VipView, ...]) -> None:
        """Record the state of the VIPs on this node, and publish it immediately if it has changed."""
        moved = [route.state for route in routes] != [route.state for route in self._knowledge.routes]
        self._knowledge.routes = routes
        if moved:
            self._announce()
            self.wake()

    async def _vips_loop(self) -> None:
        """Poll the VIPs in every renewal period, because they may have been changed manually."""
        while True:
            await asyncio.sleep(self._knowledge.group.renew_s)
            await self._poll_vips()

    async def _poll_vips(self) -> None:
        if self.tools.vips is not None:
            await self.tools.vips.look()

    # ------------------------------------------------------------------ publishing

    async def _publish_loop(self) -> None:
        """Write this node's heartbeat in every renewal period, and immediately after an important change."""
        trouble = RepeatedWarning("heartbeat.failed", self._knowledge.group.name, self._clock)
        while True:
            await wait_for_event(self._publish_now, self._knowledge.group.renew_s)
            self._publish_now.clear()
            try:
                await self._publish()
                trouble.over()
                self._knowledge.note_request("heartbeat")
            except CoordinationError as error:
                trouble.tell(str(error))
                self._knowledge.note_request("heartbeat", str(error))
                await asyncio.sleep(min(0.2, self._knowledge.group.renew_s))
            await asyncio.sleep(SETTLE_S)

    async def _publish(self) -> None:
        self._refresh_fences()
        knowledge = self._knowledge
        knowledge.beat += 1
        write = writing_heartbeat(knowledge.group.name, knowledge.node, knowledge.member_value(self._clock.now()))
        await self._coordinator.transact((write,), 2 * knowledge.group.renew_s)

    # ------------------------------------------------------------------ fences

    async def _adopt_fences(self) -> None:
        """Register the service's current path with the watchdog, and adopt the deadline that the watchdog holds."""
        knowledge = self._knowledge
        self._place = None if knowledge.ran_before else self._place_now()
        try:
            armed = await self.tools.guarded()
        except WatchdogError as error:
            knowledge.fences = replace(knowledge.fences, refused=str(error))
            self._place = None
            return
        if armed is not None:
            knowledge.fences = replace(knowledge.fences, armed_epoch=armed.epoch, armed_deadline=armed.deadline)
        knowledge.fences = replace(knowledge.fences, suspended=armed is not None and armed.paused)

    async def _adopt_port(self) -> None:
        """Make the kernel fence match the watchdog's state.

        That state may be from a previous run of the agent, or the kernel fence may be new to a service that is already running.
        """
        kernel = self.tools.kernel
        fences = self._knowledge.fences
        if kernel is None:
            return
        if fences.suspended or (self._knowledge.ran_before and fences.armed_epoch is None):
            await kernel.stand()
        elif fences.armed_epoch is not None and fences.armed_deadline is not None:
            await kernel.arm(fences.armed_epoch, fences.armed_deadline)
        else:
            await kernel.begin()

    def _refresh_fences(self) -> None:
        self._knowledge.fences = standing_now(self.tools)

    async def watchdog_came_back(self) -> None:
        """Register with a restarted watchdog. The deadlines of the old one are void, but the new one remembers a pause."""
        self._knowledge.fences = FenceView(frozenset(), suspended=self._knowledge.fences.suspended)
        await self._adopt_fences()
        self.wake()
