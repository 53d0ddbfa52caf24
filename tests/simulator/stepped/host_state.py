"""The plain values that make up a stepped host, on which both its I/O (edges.py) and its steps (host.py) work."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from agent.coordination.coordinator import Snapshot
from agent.decision.group import GroupSpec
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.memory import Memory
from agent.decision.view import Branch, ServiceState
from agent.group.disk.state_directory import GroupState
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.instant import NANOSECONDS, Instant
from agent.watchdog.deadline import GroupState as WatchdogState
from agent.watchdog.deadline import Moment
from tests.simulator.loop import VirtualLoop

SentMessage = tuple[str, int, object]
"""A message that a step sends: its kind, the number under which the sender awaits the reply, and its payload."""
BASE_NS = 10_000 * NANOSECONDS


class SentPromise(NamedTuple):
    """A failsafe acknowledgement that was sent, whether or not its agent remembers it."""

    epoch: int
    at_ns: int


class Database(NamedTuple):
    """The server's stored and running state."""

    state: ServiceState
    timeline: int = 1
    history: tuple[Branch, ...] = ()
    upstream: str | None = None
    promoting: int | None = None
    """The timeline that it is being promoted to. The agent that requested it may have died since."""


@dataclass(frozen=True, slots=True)
class HostSnapshot:
    """An immutable snapshot of a host whose agent has no operation in progress."""

    tick: int
    agent_starts: int
    is_alive: bool
    disk: GroupState
    high_water: HighWaterMark
    watchdog_state: WatchdogState
    database: Database
    nonce_count: int
    sees_primary: bool
    has_read: bool
    has_pending_commands: bool
    sent_promise: SentPromise | None
    memory: Memory
    persistent_state: GroupState
    runtime_state: GroupRuntimeState | None


class HostSettings(NamedTuple):
    """The parameters that all states of a host share. `snapshots` holds every state of the store that was seen, by number."""

    name: str
    spec: GroupSpec
    tick_s: float
    rate: float
    snapshots: list[Snapshot]
    may_see_primary: bool

    @property
    def is_member(self) -> bool:
        return self.name in self.spec.members

    def now_ns(self, tick: int) -> int:
        return BASE_NS + round(tick * self.tick_s * self.rate * NANOSECONDS)


class HostState:
    """The state of a host outside its agent, and the operations that wait for a step."""

    def __init__(self, settings: HostSettings, snapshot: HostSnapshot) -> None:
        self.settings = settings
        self.name = settings.name
        self.tick = snapshot.tick
        self.agent_starts = snapshot.agent_starts
        self.is_alive = snapshot.is_alive
        self.disk = snapshot.disk
        self.high_water = snapshot.high_water
        self.watchdog_state = snapshot.watchdog_state
        self.database = snapshot.database
        self.nonce_count = snapshot.nonce_count
        self.sees_primary = snapshot.sees_primary
        self.has_read = snapshot.has_read
        self.has_pending_commands = snapshot.has_pending_commands
        self.sent_promise = snapshot.sent_promise
        self.outbox: list[SentMessage] = []
        self.pending_replies: dict[int, asyncio.Future[object]] = {}
        self.pending_saves: list[tuple[GroupState, asyncio.Future[object]]] = []
        self.watchdog_requests: list[tuple[str, Callable[[], object], asyncio.Future[object]]] = []
        self.promotion: asyncio.Future[object] | None = None
        self.loop = VirtualLoop(self._clock_s)  # type: ignore[abstract]  # it implements only what the agent uses

    def _clock_s(self) -> float:
        return self.settings.now_ns(self.tick) / NANOSECONDS

    def now(self) -> Instant:
        now_ns = self.settings.now_ns(self.tick)
        return Instant(now_ns, now_ns)

    def moment(self) -> Moment:
        now = self.now()
        return Moment(now.boot_ns, now.raw_ns)

    async def send_and_wait(self, kind: str, payload: object) -> object:
        """Send a message, and wait for the reply.

        The message's ID is chosen so that a reply to an earlier agent process, or to an earlier round of failsafe requests, matches no
        pending request.
        """
        first_id = 100 * self.agent_starts if kind != "ask" else 10_000 + 10 * self.nonce_count
        number = next(
            candidate_id
            for candidate_id in range(first_id, first_id + len(self.pending_replies) + 1)
            if candidate_id not in self.pending_replies
        )
        future = self.pending_replies[number] = self.loop.create_future()
        self.outbox.append((kind, number, payload))
        return await future

    def do_kill(self) -> None:
        self.database = self.database._replace(state=ServiceState.DOWN, upstream=None, promoting=None)
        self._promotion_ended()

    def _promotion_ended(self) -> None:
        promotion = self.promotion
        self.promotion = None
        if promotion is not None and not promotion.done():
            promotion.set_result(None)
