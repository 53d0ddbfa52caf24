# ruff: noqa: SLF001 - a GroupLoop's own loops are not started here, so their work is done from outside
"""A host as a state machine that advances one step at a time.

It contains the agent's real control loop, executors and failsafe voter. Whatever they await stays pending until the explorer chooses it as
the next step (group.py).

Everything outside the agent is a plain value: the disk, the watchdog and the service. `key` identifies a state by everything that can
affect the agent's future behaviour, including suspended coroutines, with times relative to now. It must never omit any of that, because two
states with the same key are treated as one.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import NamedTuple, cast

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import MemberValue, encode
from agent.decision.failsafe import Question
from agent.decision.group import GroupSpec
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord, LeaseState, Position, decode_record, lease_key, member_key
from agent.decision.memory import Memory
from agent.decision.transaction import Entry
from agent.decision.view import Branch, Observation, ServiceState
from agent.engines.rules import decide
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import GroupState
from agent.group.failsafe_voter import FailsafeVoter, recall
from agent.group.loop import GroupLoop, Reports
from agent.group.runtime_state import GroupRuntimeState
from agent.group.tools import ExecutorContext
from agent.simulation.life import NoWatch
from agent.simulation.loop import VirtualLoop
from agent.simulation.postgres import SYSTEM
from agent.simulation.stepped.edges import LSN, Database, Edge, SteppedService, SteppedWatchdog
from agent.simulation.stepped.naming import LONG_AGO_NS, Namer
from agent.toolkit.errors import CoordinationError, PeerError, QuorateError, WatchdogError
from agent.toolkit.instant import NANOSECONDS, Instant, has_passed
from agent.watchdog import deadline as rules
from agent.watchdog.deadline import GroupState as WatchdogState
from agent.watchdog.deadline import Moment

Event = tuple[object, ...]
Thought = tuple[Memory, bool]
"""The decision core's memory, and whether an iteration of the control loop would start a command."""
Sent = tuple[str, int, object]
"""A message that a step sends: its kind, the number under which the sender awaits the reply, and its payload."""
BEATS_FROM = 1_000_000
"""The base index of heartbeats. It is so high that no heartbeat is older than the newest read."""
BASE_NS = 10_000 * NANOSECONDS


class Given(NamedTuple):
    """A failsafe acknowledgement that was sent, whether or not its agent remembers it."""

    epoch: int
    at_ns: int


class Facts(NamedTuple):
    """The properties of a state that are needed to choose the next step."""

    is_up: bool
    """Whether an agent is running and has finished its startup."""
    is_alive: bool
    wants_turn: bool
    """Whether an iteration of the control loop would start a command now."""
    looked: bool
    is_looking: bool
    read_index: int
    floor: int
    saves: bool
    asks_watchdog: bool
    wants_refresh: bool
    may_strike: bool
    must_strike: bool
    """Whether the watchdog's time to fence ends before the next tick."""
    is_promoting: bool
    is_running: bool
    is_writable: bool
    believes: int | None
    """The epoch in which the agent considers itself the leader, by its own clocks."""
    bound: int | None
    """The epoch for which a failsafe acknowledgement still binds this host, whether or not its agent remembers it."""
    may_see: bool
    session: str | None
    waits: frozenset[int]


@dataclass(frozen=True, slots=True)
class Kept:
    """An immutable snapshot of a host whose agent has no operation in progress."""

    tick: int
    lives: int
    is_alive: bool
    disk: GroupState
    height: HighWaterMark
    guard: WatchdogState
    database: Database
    nonces: int
    sees: bool
    looked: bool
    wants_turn: bool
    given: Given | None
    memory: Memory
    remembered: GroupState
    knowledge: GroupRuntimeState | None


class Setting(NamedTuple):
    """The parameters that all states of a host share. `snapshots` holds every state of the store that was seen, by number."""

    name: str
    spec: GroupSpec
    tick_s: float
    rate: float
    snapshots: list[Snapshot]
    may_see: bool

    @property
    def is_member(self) -> bool:
        return self.name in self.spec.members

    def now_ns(self, tick: int) -> int:
        return BASE_NS + round(tick * self.tick_s * self.rate * NANOSECONDS)


@lru_cache(256)
def _heartbeat(voter: str, record: LeaseRecord, beat: int) -> bytes:
    state = ServiceState.PRIMARY if voter == record.holder and record.state is LeaseState.HELD else ServiceState.STANDBY
    timeline = max([1, *(p.timeline for p in record.promotions if not p.is_reserved)])
    shown = MemberValue(
        *(beat, "", state, Position(timeline, LSN)), stopped_for_epoch=record.epoch, system_identifier=SYSTEM, shared=(record.shared,)
    )
    return encode(shown)


def copied(knowledge: GroupRuntimeState) -> GroupRuntimeState:
    """Return a copy, including the dictionaries that are modified in place."""
    return replace(knowledge, in_flight=dict(knowledge.in_flight), outcomes=dict(knowledge.outcomes))


class SteppedHost:
    """A host that is restored from a `HostSnapshot` and advanced with `step`."""

    def __init__(self, setting: Setting, kept: Kept) -> None:
        self.setting = setting
        self.name = setting.name
        self.tick = kept.tick
        self.lives = kept.lives
        self.is_alive = kept.is_alive
        self.disk = kept.disk
        self.height = kept.height
        self.guard = kept.guard
        self.database = kept.database
        self.nonces = kept.nonces
        self.sees = kept.sees
        self.looked = kept.looked
        self.wants_turn = kept.wants_turn
        self.given = kept.given
        self.out: list[Sent] = []
        self.waiting: dict[int, asyncio.Future[object]] = {}
        self.saving: list[tuple[GroupState, asyncio.Future[object]]] = []
        self.asked: list[tuple[str, Callable[[], object], asyncio.Future[object]]] = []
        self.promotion: asyncio.Future[object] | None = None
        self.tasks: list[asyncio.Task[None]] = []
        self.is_looking = self.starts = False
        self.loop = VirtualLoop(self._clock_s)  # type: ignore[abstract]  # it implements only what the agent uses
        if self.is_alive:
            self._build(kept.knowledge, kept.memory, kept.remembered)

    def _clock_s(self) -> float:
        return self.setting.now_ns(self.tick) / NANOSECONDS

    def now(self) -> Instant:
        now_ns = self.setting.now_ns(self.tick)
        return Instant(now_ns, now_ns)

    def moment(self) -> Moment:
        now = self.now()
        return Moment(now.boot_ns, now.raw_ns)

    def _build(self, knowledge: GroupRuntimeState | None, memory: Memory, state: GroupState | None) -> None:
        spec = self.setting.spec
        edge = Edge(self)
        self.edge = edge
        remembered = PersistentGroupState(edge, spec.name)
        if knowledge is None:
            highest = remembered.state.highest
            self.knowledge = GroupRuntimeState(self.name, f"{self.name}.0-{self.lives}", spec, highest)
            recall(self.knowledge, remembered.state, self.now())
        else:
            self.knowledge = copied(knowledge)
        if state is not None:
            remembered.state = state
        self.tools = ExecutorContext(
            clock=edge,
            coordinator=edge.coordinator(),
            knowledge=self.knowledge,
            remembered=remembered,
            journal=edge.journal(),
            service=SteppedService(self) if self.setting.is_member else None,
            watchdog=SteppedWatchdog(self) if self.setting.is_member else None,
            crash_point=edge,
            peers=edge,
        )
        self.desk = FailsafeVoter(self.knowledge, remembered, edge)
        self.group = GroupLoop(self.tools, edge, Reports(decided=(), finished=()), NoWatch())
        self.group._memory = memory

    # ------------------------------------------------------------------ steps

    def step(self, event: Event, thought: Thought | None = None) -> tuple[Sent, ...]:
        """Handle the event and everything that follows immediately, and return the messages that were sent.

        When a step is replayed, `decision_state` is its known outcome, which saves running the decision core again.
        """
        self.out = []
        handler = cast("Callable[..., None]", getattr(self, f"do_{event[0]}"))
        self.loop.call_soon(handler, *event[1:])
        self.loop.turn()
        if self.loop.troubles:
            raise AssertionError(f"{self.name}: {self.loop.troubles[0]}")
        self.tasks = [task for task in self.tasks if not task.done()]
        if self.is_alive and self.is_at_rest:
            self.group._readings = self.group.executor._next = 0  # no running task refers to these counters, so they can be reset
            self.group.executor._running.clear()
        self._think(thought)
        return tuple(self.out)

    def _think(self, known: Thought | None) -> None:
        """Run the decision core. An iteration that starts no command takes effect at once; any other becomes a separate step."""
        self.wants_turn = False
        if not self.is_alive or self.starts:
            return
        knowledge = self.knowledge
        now = self.now()
        record = None if knowledge.reading is None else knowledge.reading.lease.record
        knowledge.observation = None
        if record is not None and record.holder != self.name and record.state is LeaseState.HELD:
            knowledge.observation = Observation(record.holder, record.epoch, self.sees, now, now, "")
        self.group._refresh_fences()
        if known is not None:
            self.group._memory, self.wants_turn = known
            return
        decision = decide(self.group._memory, knowledge.view(now), now)
        self.wants_turn = bool(decision.commands)
        if not self.wants_turn:
            self.group._memory = decision.memory

    @property
    def thought(self) -> Thought:
        """The decision core's current memory, and whether it would start a command."""
        return (self.group._memory if self.is_alive else Memory()), self.wants_turn

    def do_turn(self) -> None:
        """Run one iteration of the control loop."""
        self.group._turn()
        self.tasks += [task for task in self.group.executor.tasks if task not in self.tasks]

    def do_tick(self) -> None:
        self.tick += 1
        self.looked = False

    def do_see(self) -> None:
        """From now on, observe that the leader's service accepts writes."""
        self.sees = True

    def do_reply(self, number: int, result: object) -> None:
        """Deliver a reply. `result` is `Committed` or `Refused`, the number of a store snapshot, or a voter's reply."""
        self.waiting.pop(number).set_result(self._seen(result) if isinstance(result, int) else result)

    def do_lost(self, number: int, kind: str) -> None:
        """Time out a request."""
        error = PeerError("it does not answer") if kind == "ask" else CoordinationError("no answer in time")
        self.waiting.pop(number).set_exception(error)

    def do_look(self, floor: int, index: int, snapshot: int) -> None:
        """Deliver a read that was sent when `min_index` was this node's newest write and `index` its newest read."""
        self.looked = self.is_looking = True
        self._begin(self._look(floor, index, self._seen(snapshot)))

    def _seen(self, number: int) -> Snapshot:
        """Return a snapshot of the store with a fresh heartbeat for every voter, so that all are alive and eligible."""
        snapshot = self.setting.snapshots[number]
        group = self.setting.spec.name
        record = decode_record(snapshot.entries[lease_key(self.setting.spec.name)].value)
        tick = self.tick
        voters = self.setting.spec.voters
        beats = {member_key(group, voter): Entry(_heartbeat(voter, record, tick), BEATS_FROM + tick) for voter in voters}
        return Snapshot(snapshot.index, {**snapshot.entries, **beats})

    async def _look(self, floor: int, index: int, snapshot: Snapshot) -> None:
        knowledge = self.knowledge
        group = self.group
        written = knowledge.committed_index
        knowledge.committed_index = floor

        def arrives() -> Snapshot:
            knowledge.committed_index = written
            if knowledge.reading is not None and knowledge.reading.index != index:
                group._readings += 1
            return snapshot

        self.edge.arriving = arrives
        with contextlib.suppress(QuorateError):
            await group._read(wait=False)
        self.is_looking = False

    def do_disk(self) -> None:
        """Complete the oldest pending save."""
        self.disk, done = self.saving.pop(0)
        done.set_result(True)

    def do_watchdog(self) -> None:
        """Deliver the oldest pending request to the watchdog, and its reply to the agent."""
        _, work, done = self.asked.pop(0)
        result = work()
        if isinstance(result, WatchdogError):
            done.set_exception(result)
        else:
            done.set_result(result)

    def do_refresh(self) -> None:
        """Let the agent notice that the state of its service has changed."""
        self._begin(self.group.refresh_service())

    def do_question(self, asker: str, number: int, question: Question) -> None:
        async def answer() -> None:
            said = await self.desk.answer(question)
            if said.promised:
                self.given = Given(question.epoch, self.now().boot_ns)
            self.out.append(("say", number, (asker, said)))

        self._begin(answer())

    def do_session(self, session: str) -> None:
        self.knowledge.session = session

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
        self.guard = rules.expire(self.guard, self.moment())
        if not self.guard.latched:
            self.guard = rules.demand_fence(self.guard)
        self.do_kill()
        self.guard = rules.prove_fenced(self.guard)

    def do_kill(self) -> None:
        self.database = self.database._replace(state=ServiceState.DOWN, upstream=None, promoting=None)
        self._promotion_ended()

    def _promotion_ended(self) -> None:
        promotion = self.promotion
        self.promotion = None
        if promotion is not None and not promotion.done():
            promotion.set_result(None)

    def do_crash(self) -> None:
        """Kill the agent process. None of its tasks runs again."""
        self.is_alive = self.starts = self.is_looking = False
        self.edge.end()
        self.waiting = {}
        self.saving = []
        self.asked = []
        self.tasks = []
        self.promotion = None
        self.loop = VirtualLoop(self._clock_s)  # type: ignore[abstract]  # it implements only what the agent uses

    def do_restart(self) -> None:
        self.is_alive = self.starts = True
        self.lives += 1
        self._build(None, Memory(), None)
        self._begin(self._start())

    async def _start(self) -> None:
        """Start like `GroupLoop.start`, but without its loops and its first read."""
        await self.group._adopt_fences()
        await self.group.refresh_service()
        self.group._resume_tenure()
        self.starts = False

    def _begin(self, work: object) -> None:
        self.tasks.append(self.loop.create_task(work))

    async def wait(self, kind: str, said: object) -> object:
        """Send a message, and wait for the reply.

        The numbers are chosen so that a reply to an earlier process, or to an earlier round of failsafe requests, matches no request.
        """
        first = 100 * self.lives if kind != "ask" else 10_000 + 10 * self.nonces
        number = next(each for each in range(first, first + len(self.waiting) + 1) if each not in self.waiting)
        future = self.waiting[number] = self.loop.create_future()
        self.out.append((kind, number, said))
        return await future

    # ------------------------------------------------------------------ describing the state

    @property
    def is_at_rest(self) -> bool:
        return not self.tasks and not self.waiting

    def keep(self) -> Kept:
        """Return a snapshot of the host, which must be idle."""
        alive = self.is_alive
        return Kept(
            *(self.tick, self.lives, alive, self.disk, self.height, self.guard, self.database, self.nonces, self.sees, self.looked),
            wants_turn=self.wants_turn,
            given=self.given,
            memory=self.group._memory if alive else Memory(),
            remembered=self.tools.remembered.state if alive else self.disk,
            knowledge=copied(self.knowledge) if alive else None,
        )

    def key(self) -> tuple[object, ...]:
        """Return the canonical key of this state."""
        guard = self.guard
        now = self.now()
        name = Namer(now)
        deadline = None if guard.deadline is None else (guard.deadline.epoch, guard.deadline.at.boot_ns - now.boot_ns)
        plain = (
            *(self.is_alive, self.starts, self.lives, self.disk, self.height, guard.highest_epoch, deadline, guard.latched),
            *(self.database, self.nonces, self.sees, self.looked),
        )
        given = None if self.given is None else (self.given.epoch, max(-LONG_AGO_NS, self.given.at_ns - now.boot_ns))
        if not self.is_alive:
            return *plain, given
        running = tuple([name.task(task) for task in self.tasks])
        waits = (
            tuple(sorted(self.waiting)),
            tuple([state for state, _ in self.saving]),
            tuple([what for what, _, _ in self.asked]),
            self.wants_turn,
        )
        knows = name.knowledge(self.knowledge), name.memory(self.group._memory), self.tools.remembered.state
        return *plain, given, *waits, running, *knows, self.group._readings if running else 0

    def facts(self) -> Facts:
        is_up = self.is_alive and not self.starts
        knowledge = self.knowledge if self.is_alive else None
        shown = self.database.state if knowledge is None else knowledge.service.state
        strikes = self._may_strike()
        return Facts(
            is_up=is_up,
            is_alive=self.is_alive,
            wants_turn=self.wants_turn,
            looked=self.looked,
            is_looking=self.is_looking,
            read_index=-1 if knowledge is None or knowledge.reading is None else knowledge.reading.index,
            floor=0 if knowledge is None else knowledge.committed_index,
            saves=bool(self.saving),
            asks_watchdog=bool(self.asked),
            wants_refresh=is_up and self.setting.is_member and not self._refreshes() and shown is not self.database.state,
            may_strike=strikes,
            must_strike=strikes and self._must_strike(),
            is_promoting=self.database.promoting is not None,
            is_running=self.database.state is not ServiceState.DOWN,
            is_writable=self.database.state is ServiceState.PRIMARY,
            believes=self._believes() if is_up else None,
            bound=self._bound(),
            may_see=is_up and self.setting.may_see and not self.sees,
            session=None if knowledge is None else knowledge.session,
            waits=frozenset(self.waiting),
        )

    def _refreshes(self) -> bool:
        return any(getattr(task.get_coro(), "__name__", "") == "refresh_service" for task in self.tasks)

    def _may_strike(self) -> bool:
        guard = self.guard
        moment = self.moment()
        running = self.database.state is not ServiceState.DOWN
        due = rules.is_due(guard, moment) or guard.latched
        return running and (due or (self.database.state is ServiceState.PRIMARY and rules.must_hold(guard, moment)))

    def _must_strike(self) -> bool:
        """Return whether the deadline plus fence_budget ends before the next tick.

        A writable service without a deadline is always fenced before the next tick, because the watchdog polls it more often.
        """
        deadline = self.guard.deadline
        if deadline is None:
            return True
        end_ns = deadline.at.boot_ns + round(self.guard.target.fence_budget_s * NANOSECONDS)
        return self.setting.now_ns(self.tick + 1) > end_ns

    def _believes(self) -> int | None:
        tenure = self.knowledge.tenure
        deadline = self.tools.owned_deadline
        if tenure is None or deadline is None or tenure.vacating or tenure.record.state is not LeaseState.HELD:
            return None
        return None if has_passed(deadline, self.now()) else tenure.epoch

    def _bound(self) -> int | None:
        given = self.given
        if given is None or self.now().boot_ns - given.at_ns >= self.setting.spec.terms.takeover_wait_s * NANOSECONDS:
            return None
        return given.epoch
