"""The agent's simulated disk. Durable writes survive a power failure, others only an agent restart, and a full disk stores nothing."""

import asyncio
from dataclasses import dataclass, field, replace

from agent.decision.high_water_mark import HighWaterMark
from agent.group.disk.journal import JournalOutcome
from agent.group.disk.state_directory import HIGH_WATER_TIMEOUT_S, SAVE_TIMEOUT_S, GroupState, Writer
from agent.toolkit.files import StorageError, WriteOutcomeUnknown
from tests.simulator.scheduler import Scheduler

SAVE_S = (0.0005, 0.004)
SLOW_SAVE_S = (0.05, 1.0)


@dataclass(slots=True)
class StateDisk:
    """One host's state directory."""

    state: GroupState | None = None
    high_water: HighWaterMark = field(default_factory=HighWaterMark)
    is_full: bool = False
    is_slow: bool = False
    stalled_until_s: float = 0.0
    """No write completes before this time."""
    late_writes: int = 0
    """The number of upcoming durable writes that time out, but still reach the disk."""

    def power_cut(self) -> None:
        """Discard everything that was not written durably."""
        self.high_water = HighWaterMark()

    def erase(self) -> None:
        self.state = None
        self.high_water = HighWaterMark()


async def _is_stalled_for(scheduler: Scheduler, disk: StateDisk, timeout_s: float) -> bool:
    """Wait up to `timeout_s` for a stall of the state disk to end, and return whether it is still stalled."""
    stall_s = disk.stalled_until_s - scheduler.now_s
    if stall_s > 0:
        await asyncio.sleep(min(stall_s, timeout_s))
    return stall_s > timeout_s


class SimulatedStateStorage:
    """The `agent.group.disk.persistent_state.StateStorage` of one agent process."""

    def __init__(self, scheduler: Scheduler, disk: StateDisk, writer: Writer) -> None:
        self._scheduler = scheduler
        self._disk = disk
        self.writer = writer

    def load(self, group: str) -> GroupState:  # noqa: ARG002
        if self._disk.state is None:
            return GroupState(highest=self._disk.high_water, lost=True)
        return replace(self._disk.state, highest=max(self._disk.state.highest, self._disk.high_water))

    async def save(self, group: str, state: GroupState, durable: bool) -> bool:  # noqa: ARG002
        if await _is_stalled_for(self._scheduler, self._disk, SAVE_TIMEOUT_S if durable else HIGH_WATER_TIMEOUT_S):
            if not durable:
                return False
            if self._scheduler.rng.random() < 0.5 and not self._disk.is_full:
                self._disk.state = replace(state, writer=self.writer)
            raise WriteOutcomeUnknown("the state directory's disk hangs")
        low, high = SLOW_SAVE_S if self._disk.is_slow else SAVE_S
        if durable:
            await asyncio.sleep(self._scheduler.rng.uniform(low, high))
        if self._disk.is_full:
            if durable:
                raise StorageError("the state directory's disk is full")
            return False
        if durable:
            is_late = self._disk.late_writes > 0
            self._disk.late_writes = max(0, self._disk.late_writes - 1)
            if is_late:
                await asyncio.sleep(SAVE_TIMEOUT_S)
            self._disk.state = replace(state, writer=self.writer)
            if is_late:
                raise WriteOutcomeUnknown("the state directory's disk hangs")
        else:
            self._disk.high_water = state.highest
        return True


class SimulatedJournal:
    """A simulated `agent.group.context.CommandJournal`. It stores nothing, but takes time and fails on a full disk."""

    def __init__(self, scheduler: Scheduler, disk: StateDisk) -> None:
        self._scheduler = scheduler
        self._disk = disk
        self._count = 0

    async def _write(self) -> None:
        if await _is_stalled_for(self._scheduler, self._disk, SAVE_TIMEOUT_S):
            raise StorageError("the journal's disk hangs")
        low, high = SLOW_SAVE_S if self._disk.is_slow else SAVE_S
        await asyncio.sleep(self._scheduler.rng.uniform(low, high))
        if self._disk.is_full:
            raise StorageError("the journal's disk is full")

    async def begin(self, command: str, epoch: int, group: str) -> str:  # noqa: ARG002
        await self._write()
        self._count += 1
        return str(self._count)

    async def step(self, entry: str, name: str) -> None:  # noqa: ARG002
        if entry:
            await self._write()

    async def end(self, entry: str, outcome: JournalOutcome, sentence: str) -> None:  # noqa: ARG002
        await self._write()
