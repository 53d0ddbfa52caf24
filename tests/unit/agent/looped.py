"""A test harness for a group's control loop, with a fake probe of the leader. It records every decision and command result."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from agent.coordination.coordinator import Committed
from agent.coordination.values import MemberValue, decode
from agent.decision.command import CommandResult
from agent.decision.decide import Decision
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, encode_record, lease_key, member_key
from agent.decision.transaction import Operation, Verb
from agent.decision.view import View
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.toolkit.instant import Instant
from tests.polling import eventually_async
from tests.unit.agent.stage import NODE, SPEC, TIMEOUT_S, ShiftedClock, Stage, staged

KEY = lease_key(SPEC.name)


@dataclass
class StandInProbe:
    """Returns `result` for a probe of any member's service, and records which nodes were probed."""

    answer: tuple[bool | None, str] = (True, "it takes writes")
    asked: list[str] = field(default_factory=list)

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        assert timeout_s > 0
        self.asked.append(node)
        return self.answer


@dataclass
class Looped:
    """A group's control loop on one node, with its decisions and command results."""

    stage: Stage
    loop: GroupLoop
    probe: StandInProbe
    decided: list[tuple[View, Decision]] = field(default_factory=list)
    finished: list[CommandResult] = field(default_factory=list)

    async def until(self, what: str, within_s: float = 5.0) -> None:
        """Wait until a command with this name has succeeded."""
        await eventually_async(lambda: [f for f in self.finished if f.ok and f.command.stored_as == what], within_s, f"{what} is done")

    async def write(self, record: LeaseRecord, session: str | None = None) -> int:
        verb = Verb.SET if session is None else Verb.LOCK
        outcome = await self.stage.wires.real.transact((Operation(verb, KEY, session=session, value=encode_record(record)),), TIMEOUT_S)
        assert isinstance(outcome, Committed)
        return outcome.index

    async def heartbeat(self) -> MemberValue | None:
        value = await self.stage.stored(member_key(SPEC.name, NODE))
        return None if value is None else decode(MemberValue, value)


@asynccontextmanager
async def looped(spec: GroupSpec = SPEC, *, member: bool = True, clock: ShiftedClock | None = None) -> AsyncIterator[Looped]:
    """Yield a loop that is not started and has no session yet. It is always stopped afterwards."""
    async with staged(spec, clock=clock) as stage:
        stage.runtime_state.session = None
        if not member:
            stage.tools.service = stage.tools.watchdog = None
        probe = StandInProbe()
        decided: list[tuple[View, Decision]] = []
        finished: list[CommandResult] = []

        def note(view: View, decision: Decision, _: Instant) -> None:
            decided.append((view, decision))

        one = Looped(stage, GroupLoop(stage.tools, probe, LoopCallbacks((note,), (finished.append,))), probe, decided, finished)
        try:
            yield one
        finally:
            for event in stage.service.wait.values():
                event.set()
            await one.loop.stop(0.5)
