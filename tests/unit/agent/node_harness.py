"""A test harness for one node, with a real local coordinator, journal and state directory, and a fake service and watchdog.

The fakes carry out and record each call. A test makes one fail, hang or misreport by setting a field.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

from actions.base import Guard
from agent.coordination.coordinator import Committed, Coordinator, Refused, Snapshot
from agent.coordination.heartbeat import Heartbeat, encode_heartbeat
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.command import RejoinMode
from agent.decision.group import FenceLayer, GroupSpec
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import LeaseRecord, LeaseState, Position, Promotion, Terms, group_prefix
from agent.decision.transaction import Transaction
from agent.decision.view import MemberView, ServiceState, ServiceView
from agent.group.context import ExecutorContext
from agent.group.crash_points import CrashPoint
from agent.group.disk.journal import Journal
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import StateDirectory, Writer
from agent.group.fences.kernel_lease import KernelLease
from agent.group.fences.watchdog_client import Armed, WatchdogClient
from agent.group.runtime_state import GroupRuntimeState
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import WatchdogError
from agent.toolkit.instant import Instant
from agent.watchdog.deadline import TargetKind
from tests.polling import POLL_S, eventually_async
from tests.unit.agent.reporting.samples import group_spec

NODE = "pg1"
SPEC = replace(group_spec(), renew_s=0.1, terms=Terms(2.0, 0.3))
WRITER = Writer("boot-1", "machine-1", "life-1")
TIMEOUT_S = 10.0


class ShiftedClock:
    """A clock that stands still until the test changes `shift_s`. It starts at the machine's current time."""

    def __init__(self) -> None:
        self._clock = SystemClock()
        self._start = self._clock.now()
        self._start_wall_s = self._clock.wall_s()
        self.shift_s = 0.0

    def now(self) -> Instant:
        return self._start.after(self.shift_s)

    def wall_s(self) -> float:
        return self._start_wall_s + self.shift_s

    async def advance_until(self, condition: Callable[[], object], what: str = "") -> None:
        """Move the clock in small steps until `condition` holds, for code that runs on a schedule."""

        def step() -> object:
            self.shift_s += POLL_S
            return condition()

        await eventually_async(step, what=what)

    def nonce(self) -> str:
        return self._clock.nonce()

    def fraction(self) -> float:
        return 0.5


@dataclass
class FakeService:
    """A service in memory. By command name, `gates` has an event to wait for first, and `errors` has the exception to raise."""

    data_dir: Path
    owner_uid: int = 0
    guarded_as: TargetKind = TargetKind.POSTGRES
    view: ServiceView = field(default_factory=lambda: ServiceView(ServiceState.STANDBY, position=Position(1, 100), sealed=True))
    calls: list[str] = field(default_factory=list)
    gates: dict[str, asyncio.Event] = field(default_factory=dict)
    errors: dict[str, Exception] = field(default_factory=dict)
    pid: int | None = None
    reads: int = 0
    closed: bool = False
    at_step: Callable[[], None] = lambda: None
    """Called between a promotion's two checks of its guard."""
    stopped_at: Position | None = field(default_factory=lambda: Position(1, 120))

    async def read(self, timeout_s: float) -> ServiceView:
        assert timeout_s > 0
        self.reads += 1
        if "read" in self.gates:
            await self.gates["read"].wait()
        return self.view

    def main_pid(self) -> int | None:
        return self.pid

    async def _record_call(self, name: str, guard: Guard) -> None:
        self.calls.append(name)
        if name in self.gates:
            await self.gates[name].wait()
        if name in self.errors:
            raise self.errors[name]
        await guard.step(name)

    async def start(self, guard: Guard) -> None:
        await self._record_call("start", guard)

    async def stop(self, guard: Guard) -> Position | None:
        await self._record_call("stop", guard)
        self.view = replace(self.view, state=ServiceState.DOWN, position=self.stopped_at or self.view.position)
        return self.stopped_at

    async def fence(self, guard: Guard) -> None:
        await self._record_call("fence", guard)
        self.view = replace(self.view, state=ServiceState.DOWN)

    async def stop_receiving(self, guard: Guard) -> Position:
        await self._record_call("stop_receiving", guard)
        self.view = replace(self.view, receiving=False)
        return Position(1, 0x100)

    async def follow(self, leader: str, guard: Guard) -> None:
        await self._record_call(f"follow {leader}", guard)

    async def rejoin(self, leader: str, mode: RejoinMode, guard: Guard) -> None:
        await self._record_call(f"rejoin {leader} {mode.value}", guard)

    async def promote(
        self, sync_names: tuple[str, ...] | None, promotions: tuple[Promotion, ...], guard: Guard, *, may_start_alone: bool = False
    ) -> None:
        del may_start_alone
        guard.permit()
        await self._record_call(f"promote {sync_names} {len(promotions)}", guard)
        self.at_step()
        guard.permit()
        self.view = replace(self.view, state=ServiceState.PRIMARY, position=Position(2, 130))

    async def seal(self, guard: Guard) -> None:
        await self._record_call("seal", guard)

    async def unseal(self, guard: Guard) -> None:
        await self._record_call("unseal", guard)

    async def set_sync_names(self, names: tuple[str, ...], guard: Guard) -> None:
        guard.permit()
        await self._record_call(f"set_sync_names {names}", guard)

    async def close(self) -> None:
        self.closed = True


@dataclass
class FakeWatchdog:
    """Records the calls to a WatchdogClient.

    It acknowledges each deadline `shorten_by_s` earlier than requested, and refuses every call with `error` if that is set.
    """

    alive: bool = True
    armed: Armed | None = None
    error: str = ""
    calls: list[str] = field(default_factory=list)
    deadlines: list[tuple[int, Instant, str]] = field(default_factory=list)
    shorten_by_s: float = 0.0

    def _record_call(self, call: str) -> None:
        self.calls.append(call)
        if self.error:
            raise WatchdogError(self.error)

    async def register(
        self,
        group: str,
        data_dir: Path | None,
        uid: int,
        fence_budget_s: float,
        addresses: tuple[str, ...] = (),
        kind: TargetKind = TargetKind.POSTGRES,  # noqa: ARG002
        initial: Armed | None = None,
    ) -> None:
        target = f"{data_dir and data_dir.name} {uid} {fence_budget_s}" + "".join(f" {address}" for address in addresses)
        self._record_call(f"register {group} {target}" + ("" if initial is None else f" until the end of epoch {initial.epoch}"))
        self.armed = initial or self.armed

    async def adopt(self, group: str) -> Armed | None:
        self._record_call(f"adopt {group}")
        return self.armed

    async def hand_over(self, group: str, epoch: int, deadline: Instant, nonce: str, timeout_s: float) -> Armed:
        assert timeout_s > 0
        self._record_call(f"hand_over {group}")
        self.deadlines.append((epoch, deadline, nonce))
        return Armed(epoch, deadline.after(-self.shorten_by_s), nonce)

    async def pause(self, group: str, epoch: int) -> None:
        self._record_call(f"pause {group} {epoch}")

    async def unregister(self, group: str) -> None:
        self._record_call(f"unregister {group}")

    async def release(self, group: str) -> None:
        self._record_call(f"release {group}")

    async def close(self) -> None:
        self._record_call("close")


@dataclass
class FakeKernelLease:
    """Records the calls to a KernelLease, all of which succeed."""

    watchdog: FakeWatchdog
    is_working: bool = True
    epoch: int | None = None
    problem: str = ""
    calls: list[str] = field(default_factory=list)
    armed: list[tuple[int, Instant]] = field(default_factory=list)
    preceding_watchdog_calls: list[str] = field(default_factory=list)
    """The watchdog's last call before each call of this fake."""

    def _record_call(self, call: str, epoch: int | None) -> None:
        self.calls.append(call)
        self.preceding_watchdog_calls.append(self.watchdog.calls[-1] if self.watchdog.calls else "")
        self.epoch = epoch

    async def install(self) -> None:
        self._record_call("begin", None)

    async def arm(self, epoch: int, deadline: Instant) -> None:
        self._record_call("arm", epoch)
        self.armed.append((epoch, deadline))

    async def open_permanently(self, is_still_wanted: Callable[[], bool] = lambda: True) -> None:
        if is_still_wanted():
            self._record_call("stand", None)

    async def close(self, still: Callable[[], bool] = lambda: True) -> None:
        if still():
            self._record_call("close", None)

    async def disconnect(self) -> None:
        self._record_call("hang_up", self.epoch)


def _open_gate() -> asyncio.Event:
    gate = asyncio.Event()
    gate.set()
    return gate


@dataclass
class FaultyCoordinator:
    """Wraps a real coordinator to inject faults. Each hook is awaited before or after the real call.

    `lost_response_error` is raised after a transaction has run, as if its response was lost.
    """

    real: Coordinator
    before_transact: Callable[[Transaction], Awaitable[None]] | None = None
    after_transact: Callable[[], Awaitable[None]] | None = None
    after_read: Callable[[Snapshot], Awaitable[None]] | None = None
    lost_response_error: Exception | None = None
    outage_error: Exception | None = None
    """Every call fails with this."""
    failed_calls: int = 0
    session_error: Exception | None = None
    """A session check fails with this."""
    sent: list[Transaction] = field(default_factory=list)
    session_checks: list[str] = field(default_factory=list)
    session_gate: asyncio.Event = field(default_factory=_open_gate)
    """A session check waits for this event."""

    @property
    def description(self) -> str:
        return self.real.description

    def _real_or_raise(self) -> Coordinator:
        if self.outage_error is not None:
            self.failed_calls += 1
            raise self.outage_error
        return self.real

    async def identity(self) -> str:
        return await self._real_or_raise().identity()

    async def open_session(self, name: str) -> str:
        return await self._real_or_raise().open_session(name)

    async def session_is_alive(self, session: str) -> bool:
        self.session_checks.append(session)
        await self.session_gate.wait()
        if self.session_error is not None:
            raise self.session_error
        return await self._real_or_raise().session_is_alive(session)

    async def close_session(self, session: str) -> None:
        await self._real_or_raise().close_session(session)

    async def transact(self, transaction: Transaction, timeout_s: float) -> Committed | Refused:
        if self.before_transact is not None:
            await self.before_transact(transaction)
        outcome = await self._real_or_raise().transact(transaction, max(timeout_s, TIMEOUT_S))
        self.sent.append(transaction)
        if self.after_transact is not None:
            await self.after_transact()
        if self.lost_response_error is not None:
            raise self.lost_response_error
        return outcome

    async def read(self, key_prefix: str, timeout_s: float) -> Snapshot:
        snapshot = await self._real_or_raise().read(key_prefix, max(timeout_s, TIMEOUT_S))
        if self.after_read is not None:
            await self.after_read(snapshot)
        return snapshot

    async def wait(self, key_prefix: str, index: int, timeout_s: float) -> Snapshot:
        return await self._real_or_raise().wait(key_prefix, index, timeout_s)

    async def close(self) -> None:
        await self.real.close()


@dataclass
class NodeHarness:
    """One node's executor context, with the fakes and other parts that tests inspect."""

    context: ExecutorContext
    clock: ShiftedClock
    coordinator: FaultyCoordinator
    service: FakeService
    watchdog: FakeWatchdog
    state_dir: StateDirectory
    refreshed: list[str] = field(default_factory=list)

    @property
    def runtime_state(self) -> GroupRuntimeState:
        return self.context.runtime_state

    async def read(self) -> None:
        """Read the group's key prefix and apply it, as the control loop does."""
        min_index = self.runtime_state.committed_index
        snapshot = await self.coordinator.read(group_prefix(SPEC.name), TIMEOUT_S)
        self.runtime_state.apply_snapshot(snapshot, min_index, self.clock.now())

    async def refresh(self) -> None:
        self.refreshed.append("service")
        self.runtime_state.apply_service_poll(await self.service.read(1.0), self.clock.now())

    def with_kernel(self) -> FakeKernelLease:
        """Give this node a fake kernel fence, and return it."""
        kernel = FakeKernelLease(self.watchdog)
        self.context.kernel = cast("KernelLease", kernel)
        return kernel

    async def stored(self, key: str) -> bytes | None:
        entry = (await self.coordinator.real.read(key, TIMEOUT_S)).entries.get(key)
        return None if entry is None else entry.value


def first_record(**changes: object) -> LeaseRecord:
    """Return the record of epoch 1, held by this node."""
    default = LeaseRecord(SPEC.name, NODE, "life-1", 1, 1, "", SPEC.terms, LeaseState.HELD, ("edge1", "pg1", "pg2"), 2, sync_set=())
    return replace(default, **changes)  # type: ignore[arg-type]


@contextmanager
def fast_directory() -> Iterator[Path]:
    """Yield a temporary directory, in memory if possible. These tests are about ordering, so they need not wait for fsync."""
    tmpfs = Path("/dev/shm")
    with TemporaryDirectory(prefix="q-unit-", dir=tmpfs if os.access(tmpfs, os.W_OK) else None) as directory:
        yield Path(directory)


@asynccontextmanager
async def node_harness(spec: GroupSpec = SPEC, *, fenced: bool = True, clock: ShiftedClock | None = None) -> AsyncIterator[NodeHarness]:
    """Yield the harness of pg1, with an open session. The group requires a watchdog if `fenced` is set."""
    with fast_directory() as directory:
        async with _node_harness(directory, spec, clock or ShiftedClock(), fenced=fenced) as harness:
            yield harness


@asynccontextmanager
async def _node_harness(directory: Path, spec: GroupSpec, clock: ShiftedClock, *, fenced: bool) -> AsyncIterator[NodeHarness]:
    spec = spec if fenced else replace(spec, required_fences=frozenset[FenceLayer]())
    coordinator = FaultyCoordinator(await LocalCoordinator.open(directory / "store.db", clock))
    state_dir = StateDirectory.open(directory / NODE, WRITER)
    journal = Journal.open(state_dir.path, WRITER.incarnation, clock)
    service = FakeService(directory / "data")
    watchdog = FakeWatchdog()
    persistent_state = PersistentGroupState(state_dir, spec.name)
    runtime_state = GroupRuntimeState(NODE, WRITER.incarnation, spec, HighWaterMark())
    runtime_state.session = await coordinator.open_session("test")
    context = ExecutorContext(
        clock=clock,
        coordinator=coordinator,
        runtime_state=runtime_state,
        persistent_state=persistent_state,
        journal=journal,
        service=service,
        watchdog=cast("WatchdogClient", watchdog),
        crash_point=CrashPoint({}, state_dir.path),
    )
    harness = NodeHarness(context, clock, coordinator, service, watchdog, state_dir)
    context.refresh = harness.refresh
    context.refresh_reading = harness.read
    try:
        yield harness
    finally:
        await coordinator.close()
        await journal.close()
        state_dir.close()


def stored_heartbeat(beat: int, incarnation: str, state: ServiceState = ServiceState.STANDBY, host: str = "", **fields) -> bytes:
    """Return another node's heartbeat as it is in the coordinator."""
    return encode_heartbeat(Heartbeat(beat, MemberView("", Instant(0, 0), incarnation, state, **fields), host=host))
