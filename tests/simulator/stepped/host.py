"""A host as a state machine that advances one step at a time.

It contains the agent's real control loop, executors and failsafe voter. Whatever they await stays pending until the explorer chooses it as
the next step (group.py).

Everything outside the agent is a plain value: the disk, the watchdog and the service. `key` identifies a state by everything that can
affect the agent's future behaviour, including suspended coroutines, with times relative to now. It must never omit any of that, because two
states with the same key are treated as one.
"""

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache
from typing import NamedTuple, cast

from agent.coordination.coordinator import Snapshot
from agent.coordination.heartbeat import Heartbeat, encode_heartbeat
from agent.decision.lease import LeaseRecord, LeaseState, Position, decode_record, lease_key, member_key
from agent.decision.memory import Memory
from agent.decision.promise import PromiseRequest
from agent.decision.transaction import Entry
from agent.decision.view import Branch, MemberView, Observation, ServiceState
from agent.engines.rules import decide
from agent.group.context import ExecutorContext
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import GroupState
from agent.group.failsafe_voter import FailsafeVoter, restore_saved_state
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.errors import CoordinationError, PeerError, QuorateError, WatchdogError
from agent.toolkit.instant import NANOSECONDS, Instant, has_passed
from agent.watchdog import deadline as rules
from tests.simulator.agent_wiring import NullProcessWatch
from tests.simulator.loop import VirtualLoop
from tests.simulator.postgres import SYSTEM_IDENTIFIER
from tests.simulator.stepped.edges import LSN, SteppedIO, SteppedService, SteppedWatchdog
from tests.simulator.stepped.host_state import Database, HostSettings, HostSnapshot, HostState, SentMessage, SentPromise
from tests.simulator.stepped.state_keys import LONG_AGO_NS, KeyBuilder

Event = tuple[object, ...]
DecisionState = tuple[Memory, bool]
"""The decision core's memory, and whether an iteration of the control loop would start a command."""
HEARTBEAT_BASE_INDEX = 1_000_000
"""The base index of heartbeats. It is so high that no heartbeat is older than the newest read."""


class HostFacts(NamedTuple):
    """The properties of a state that are needed to choose the next step."""

    is_up: bool
    """Whether an agent is running and has finished its startup."""
    is_alive: bool
    has_pending_commands: bool
    """Whether an iteration of the control loop would start a command now."""
    has_read: bool
    is_reading: bool
    read_index: int
    min_index: int
    has_pending_save: bool
    has_watchdog_request: bool
    needs_refresh: bool
    may_fence: bool
    must_fence: bool
    """Whether the watchdog's time to fence ends before the next tick."""
    is_promoting: bool
    is_running: bool
    is_writable: bool
    held_epoch: int | None
    """The epoch in which the agent considers itself the leader, by its own clocks."""
    promised_epoch: int | None
    """The epoch for which a failsafe acknowledgement still binds this host, whether or not its agent remembers it."""
    may_see_primary: bool
    session: str | None
    awaited_ids: frozenset[int]


@lru_cache(256)
def _heartbeat(voter: str, record: LeaseRecord, beat: int) -> bytes:
    state = ServiceState.PRIMARY if voter == record.holder and record.state is LeaseState.HELD else ServiceState.STANDBY
    timeline = max([1, *(promotion.timeline for promotion in record.promotions if not promotion.is_reserved)])
    member = MemberView(
        *(voter, Instant(0, 0), "", state, Position(timeline, LSN)),
        stopped_for_epoch=record.epoch,
        system_identifier=SYSTEM_IDENTIFIER,
        shared_settings=(record.shared,),
    )
    return encode_heartbeat(Heartbeat(beat, member))


def copy_runtime_state(runtime_state: GroupRuntimeState) -> GroupRuntimeState:
    """Return a copy, including the dictionaries that are modified in place."""
    return replace(runtime_state, in_flight=dict(runtime_state.in_flight), outcomes=dict(runtime_state.outcomes))


class SteppedHost(HostState):
    """A host that is restored from a `HostSnapshot` and advanced with `step`."""

    def __init__(self, settings: HostSettings, snapshot: HostSnapshot) -> None:
        super().__init__(settings, snapshot)
        self.tasks: list[asyncio.Task[None]] = []
        self.is_reading = self.is_starting = False
        if self.is_alive:
            self._build(snapshot.runtime_state, snapshot.memory, snapshot.persistent_state)

    def _build(self, runtime_state: GroupRuntimeState | None, memory: Memory, state: GroupState | None) -> None:
        spec = self.settings.spec
        io = SteppedIO(self)
        self.io = io
        persistent_state = PersistentGroupState(io, spec.name)
        if runtime_state is None:
            highest = persistent_state.state.highest
            self.runtime_state = GroupRuntimeState(self.name, f"{self.name}.0-{self.agent_starts}", spec, highest)
            restore_saved_state(self.runtime_state, persistent_state.state, self.now())
        else:
            self.runtime_state = copy_runtime_state(runtime_state)
        if state is not None:
            persistent_state.state = state
        self.tools = ExecutorContext(
            clock=io,
            coordinator=io.coordinator(),
            runtime_state=self.runtime_state,
            persistent_state=persistent_state,
            journal=io.journal(),
            service=SteppedService(self) if self.settings.is_member else None,
            watchdog=SteppedWatchdog(self) if self.settings.is_member else None,
            crash_point=io,
            peers=io,
        )
        self.failsafe_voter = FailsafeVoter(self.runtime_state, persistent_state, io)
        self.group = GroupLoop(self.tools, io, LoopCallbacks(on_decision=(), on_finished=()), NullProcessWatch())
        self.group._memory = memory

    # ------------------------------------------------------------------ steps

    def step(self, event: Event, decision_state: DecisionState | None = None) -> tuple[SentMessage, ...]:
        """Handle the event and everything that follows immediately, and return the messages that were sent.

        When a step is replayed, `decision_state` is the known result of the decision core, which then does not have to run again.
        """
        self.outbox = []
        handler = cast("Callable[..., None]", getattr(self, f"do_{event[0]}"))
        self.loop.call_soon(handler, *event[1:])
        self.loop.run_due()
        if self.loop.errors:
            raise AssertionError(f"{self.name}: {self.loop.errors[0]}")
        self.tasks = [task for task in self.tasks if not task.done()]
        if self.is_alive and self.is_idle:
            self.group._reading_count = self.group.executor._last_number = (
                0  # no running task refers to these counters, so they can be reset
            )
            self.group.executor._running.clear()
        self._decide(decision_state)
        return tuple(self.outbox)

    def _decide(self, known_state: DecisionState | None) -> None:
        """Run the decision core, or apply `known_state` as its result.

        A decision that starts no command takes effect at once. A decision that starts commands is left for a separate step of the
        exploration.
        """
        self.has_pending_commands = False
        if not self.is_alive or self.is_starting:
            return
        runtime_state = self.runtime_state
        now = self.now()
        record = None if runtime_state.reading is None else runtime_state.reading.lease.record
        runtime_state.observation = None
        if record is not None and record.holder != self.name and record.state is LeaseState.HELD:
            runtime_state.observation = Observation(record.holder, record.epoch, self.sees_primary, now, now, "")
        self.group._refresh_fences()
        if known_state is not None:
            self.group._memory, self.has_pending_commands = known_state
            return
        decision = decide(self.group._memory, runtime_state.view(now), now)
        self.has_pending_commands = bool(decision.commands)
        if not self.has_pending_commands:
            self.group._memory = decision.memory

    @property
    def decision_state(self) -> DecisionState:
        """The decision core's current memory, and whether it would start a command."""
        return (self.group._memory if self.is_alive else Memory()), self.has_pending_commands

    def do_turn(self) -> None:
        """Run one iteration of the control loop."""
        self.group._iterate()
        self.tasks += [task for task in self.group.executor.tasks if task not in self.tasks]

    def do_tick(self) -> None:
        self.tick += 1
        self.has_read = False

    def do_see(self) -> None:
        """Make this host's probes report from now on that the leader's service accepts writes."""
        self.sees_primary = True

    def do_reply(self, number: int, result: object) -> None:
        """Deliver a reply. `result` is `Committed` or `Refused`, the number of a store snapshot, or a voter's reply."""
        self.pending_replies.pop(number).set_result(self._snapshot_with_heartbeats(result) if isinstance(result, int) else result)

    def do_lost(self, number: int, kind: str) -> None:
        """Time out a request."""
        error = PeerError("it does not answer") if kind == "ask" else CoordinationError("no answer in time")
        self.pending_replies.pop(number).set_exception(error)

    def do_look(self, min_index: int, index: int, snapshot: int) -> None:
        """Deliver the store snapshot numbered `snapshot` to the agent, as the response to a read.

        When the read was sent, `min_index` was the index of this node's newest write, and `index` that of its newest read.
        """
        self.has_read = self.is_reading = True
        self._start_task(self._read_store(min_index, index, self._snapshot_with_heartbeats(snapshot)))

    def _snapshot_with_heartbeats(self, number: int) -> Snapshot:
        """Return a snapshot of the store with a fresh heartbeat for every voter, so that all are alive and eligible."""
        snapshot = self.settings.snapshots[number]
        group = self.settings.spec.name
        record = decode_record(snapshot.entries[lease_key(self.settings.spec.name)].value)
        tick = self.tick
        voters = self.settings.spec.voters
        heartbeats = {member_key(group, voter): Entry(_heartbeat(voter, record, tick), HEARTBEAT_BASE_INDEX + tick) for voter in voters}
        return Snapshot(snapshot.index, {**snapshot.entries, **heartbeats})

    async def _read_store(self, min_index: int, index: int, snapshot: Snapshot) -> None:
        runtime_state = self.runtime_state
        group = self.group
        committed_index = runtime_state.committed_index
        runtime_state.committed_index = min_index

        def deliver_snapshot() -> Snapshot:
            runtime_state.committed_index = committed_index
            if runtime_state.reading is not None and runtime_state.reading.index != index:
                group._reading_count += 1
            return snapshot

        self.io.next_read = deliver_snapshot
        with contextlib.suppress(QuorateError):
            await group._read(wait=False)
        self.is_reading = False

    def do_disk(self) -> None:
        """Complete the oldest pending save."""
        self.disk, done = self.pending_saves.pop(0)
        done.set_result(True)

    def do_watchdog(self) -> None:
        """Deliver the oldest pending request to the watchdog, and its reply to the agent."""
        _, work, done = self.watchdog_requests.pop(0)
        result = work()
        if isinstance(result, WatchdogError):
            done.set_exception(result)
        else:
            done.set_result(result)

    def do_refresh(self) -> None:
        """Let the agent notice that the state of its service has changed."""
        self._start_task(self.group.refresh_service())

    def do_question(self, requester: str, number: int, request: PromiseRequest) -> None:
        async def respond() -> None:
            reply = await self.failsafe_voter.handle_request(request)
            if reply.promised:
                self.sent_promise = SentPromise(request.epoch, self.now().boot_ns)
            self.outbox.append(("say", number, (requester, reply)))

        self._start_task(respond())

    def do_session(self, session: str) -> None:
        self.runtime_state.session = session

    # ------------------------------------------------------------------ steps that need no agent

    def do_promoted(self) -> None:
        """Finish the promotion, even if the agent that requested it has died."""
        database = self.database
        assert database.promoting is not None
        history = (*database.history, Branch(database.timeline, LSN))
        self.database = Database(ServiceState.PRIMARY, database.promoting, history)
        self._promotion_ended()

    def do_strike(self) -> None:
        """Let the watchdog fence the service."""
        self.watchdog_state = rules.expire(self.watchdog_state, self.moment())
        if not self.watchdog_state.latched:
            self.watchdog_state = rules.begin_fence(self.watchdog_state)
        self.do_kill()
        self.watchdog_state = rules.mark_fenced(self.watchdog_state)

    def do_crash(self) -> None:
        """Kill the agent process. None of its tasks runs again."""
        self.is_alive = self.is_starting = self.is_reading = False
        self.io.detach()
        self.pending_replies = {}
        self.pending_saves = []
        self.watchdog_requests = []
        self.tasks = []
        self.promotion = None
        self.loop = VirtualLoop(self._clock_s)  # type: ignore[abstract]  # it implements only what the agent uses

    def do_restart(self) -> None:
        self.is_alive = self.is_starting = True
        self.agent_starts += 1
        self._build(None, Memory(), None)
        self._start_task(self._start())

    async def _start(self) -> None:
        """Start like `GroupLoop.start`, but without its loops and its first read."""
        await self.group._adopt_fences()
        await self.group.refresh_service()
        self.group._resume_lease_from_disk()
        self.is_starting = False

    def _start_task(self, work: object) -> None:
        self.tasks.append(self.loop.create_task(work))

    # ------------------------------------------------------------------ describing the state

    @property
    def is_idle(self) -> bool:
        return not self.tasks and not self.pending_replies

    def take_snapshot(self) -> HostSnapshot:
        """Return a snapshot of the host, which must be idle."""
        alive = self.is_alive
        return HostSnapshot(
            *(
                self.tick,
                self.agent_starts,
                alive,
                self.disk,
                self.high_water,
                self.watchdog_state,
                self.database,
                self.nonce_count,
                self.sees_primary,
                self.has_read,
            ),
            has_pending_commands=self.has_pending_commands,
            sent_promise=self.sent_promise,
            memory=self.group._memory if alive else Memory(),
            persistent_state=self.tools.persistent_state.state if alive else self.disk,
            runtime_state=copy_runtime_state(self.runtime_state) if alive else None,
        )

    def key(self) -> tuple[object, ...]:
        """Return the canonical key of this state."""
        watchdog_state = self.watchdog_state
        now = self.now()
        key_builder = KeyBuilder(now)
        deadline = (
            None if watchdog_state.deadline is None else (watchdog_state.deadline.epoch, watchdog_state.deadline.at.boot_ns - now.boot_ns)
        )
        plain_values = (
            *(
                self.is_alive,
                self.is_starting,
                self.agent_starts,
                self.disk,
                self.high_water,
                watchdog_state.highest_epoch,
                deadline,
                watchdog_state.latched,
            ),
            *(self.database, self.nonce_count, self.sees_primary, self.has_read),
        )
        sent_promise = (
            None if self.sent_promise is None else (self.sent_promise.epoch, max(-LONG_AGO_NS, self.sent_promise.at_ns - now.boot_ns))
        )
        if not self.is_alive:
            return *plain_values, sent_promise
        task_keys = tuple([key_builder.key_of_task(task) for task in self.tasks])
        pending = (
            tuple(sorted(self.pending_replies)),
            tuple([state for state, _ in self.pending_saves]),
            tuple([label for label, _, _ in self.watchdog_requests]),
            self.has_pending_commands,
        )
        agent_state = (
            key_builder.key_of_runtime_state(self.runtime_state),
            key_builder.key_of_memory(self.group._memory),
            self.tools.persistent_state.state,
        )
        return *plain_values, sent_promise, *pending, task_keys, *agent_state, self.group._reading_count if task_keys else 0

    def facts(self) -> HostFacts:
        is_up = self.is_alive and not self.is_starting
        runtime_state = self.runtime_state if self.is_alive else None
        observed_state = self.database.state if runtime_state is None else runtime_state.service.state
        may_fence = self._may_fence()
        return HostFacts(
            is_up=is_up,
            is_alive=self.is_alive,
            has_pending_commands=self.has_pending_commands,
            has_read=self.has_read,
            is_reading=self.is_reading,
            read_index=-1 if runtime_state is None or runtime_state.reading is None else runtime_state.reading.index,
            min_index=0 if runtime_state is None else runtime_state.committed_index,
            has_pending_save=bool(self.pending_saves),
            has_watchdog_request=bool(self.watchdog_requests),
            needs_refresh=is_up and self.settings.is_member and not self._is_refreshing() and observed_state is not self.database.state,
            may_fence=may_fence,
            must_fence=may_fence and self._must_fence(),
            is_promoting=self.database.promoting is not None,
            is_running=self.database.state is not ServiceState.DOWN,
            is_writable=self.database.state is ServiceState.PRIMARY,
            held_epoch=self._held_epoch() if is_up else None,
            promised_epoch=self._promised_epoch(),
            may_see_primary=is_up and self.settings.may_see_primary and not self.sees_primary,
            session=None if runtime_state is None else runtime_state.session,
            awaited_ids=frozenset(self.pending_replies),
        )

    def _is_refreshing(self) -> bool:
        return any(getattr(task.get_coro(), "__name__", "") == "refresh_service" for task in self.tasks)

    def _may_fence(self) -> bool:
        watchdog_state = self.watchdog_state
        moment = self.moment()
        is_running = self.database.state is not ServiceState.DOWN
        is_due = rules.is_due(watchdog_state, moment) or watchdog_state.latched
        return is_running and (is_due or (self.database.state is ServiceState.PRIMARY and rules.must_hold(watchdog_state, moment)))

    def _must_fence(self) -> bool:
        """Return whether the watchdog must fence the service before the next tick, because the deadline plus fence_budget ends by then.

        A writable service without a deadline is always fenced before the next tick, because the watchdog polls it more often.
        """
        deadline = self.watchdog_state.deadline
        if deadline is None:
            return True
        end_ns = deadline.at.boot_ns + round(self.watchdog_state.target.fence_budget_s * NANOSECONDS)
        return self.settings.now_ns(self.tick + 1) > end_ns

    def _held_epoch(self) -> int | None:
        held_lease = self.runtime_state.held_lease
        deadline = self.tools.effective_deadline
        if held_lease is None or deadline is None or held_lease.is_releasing or held_lease.record.state is not LeaseState.HELD:
            return None
        return None if has_passed(deadline, self.now()) else held_lease.epoch

    def _promised_epoch(self) -> int | None:
        sent_promise = self.sent_promise
        if sent_promise is None or self.now().boot_ns - sent_promise.at_ns >= self.settings.spec.terms.takeover_wait_s * NANOSECONDS:
            return None
        return sent_promise.epoch
