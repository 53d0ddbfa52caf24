"""A test harness for a group's control loop, with a fake probe of the leader. It records every decision and command result."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from agent.coordination.coordinator import Committed
from agent.coordination.heartbeat import decode_heartbeat
from agent.decision.command import CommandResult
from agent.decision.decide import Decision
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, encode_record, lease_key, member_key
from agent.decision.transaction import Operation, Verb
from agent.decision.view import MemberView, View
from agent.group.loop import GroupLoop, LoopCallbacks
from agent.toolkit.instant import Instant
from tests.polling import eventually_async
from tests.unit.agent.node_harness import NODE, SPEC, TIMEOUT_S, NodeHarness, ShiftedClock, node_harness

KEY = lease_key(SPEC.name)


@dataclass
class FakeProbe:
    """Returns `result` for a probe of any member's service, and records which nodes were probed."""

    result: tuple[bool | None, str] = (True, "it takes writes")
    probed_nodes: list[str] = field(default_factory=list)

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        assert timeout_s > 0
        self.probed_nodes.append(node)
        return self.result


@dataclass
class LoopHarness:
    """A group's control loop on one node, with its decisions and command results."""

    node: NodeHarness
    loop: GroupLoop
    probe: FakeProbe
    decisions: list[tuple[View, Decision]] = field(default_factory=list)
    finished: list[CommandResult] = field(default_factory=list)

    async def until_done(self, command_name: str, timeout_s: float = 5.0) -> None:
        """Wait until a command with this name has succeeded."""
        await eventually_async(
            lambda: [f for f in self.finished if f.ok and f.command.stored_as == command_name], timeout_s, f"{command_name} is done"
        )

    async def write_lease(self, record: LeaseRecord, session: str | None = None) -> int:
        verb = Verb.SET if session is None else Verb.LOCK
        outcome = await self.node.coordinator.real.transact(
            (Operation(verb, KEY, session=session, value=encode_record(record)),), TIMEOUT_S
        )
        assert isinstance(outcome, Committed)
        return outcome.index

    async def heartbeat(self) -> MemberView | None:
        value = await self.node.stored(member_key(SPEC.name, NODE))
        return None if value is None else decode_heartbeat("pg1", value).member


@asynccontextmanager
async def loop_harness(spec: GroupSpec = SPEC, *, is_member: bool = True, clock: ShiftedClock | None = None) -> AsyncIterator[LoopHarness]:
    """Yield a loop that is not started and has no session yet. It is always stopped afterwards."""
    async with node_harness(spec, clock=clock) as node:
        node.runtime_state.session = None
        if not is_member:
            node.context.service = node.context.watchdog = None
        probe = FakeProbe()
        decisions: list[tuple[View, Decision]] = []
        finished: list[CommandResult] = []

        def record_decision(view: View, decision: Decision, _: Instant) -> None:
            decisions.append((view, decision))

        harness = LoopHarness(
            node, GroupLoop(node.context, probe, LoopCallbacks((record_decision,), (finished.append,))), probe, decisions, finished
        )
        try:
            yield harness
        finally:
            for event in node.service.gates.values():
                event.set()
            await harness.loop.stop(0.5)
