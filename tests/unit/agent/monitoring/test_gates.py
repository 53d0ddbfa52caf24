from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import EventKind
from agent.monitoring.gates import GateKeeper
from agent.monitoring.scheduler import Scheduler
from agent.reporting.events import EventLog
from agent.reporting.status import CloudspacePlace, GateStatus, HaStatus
from checks.base import Result, Status
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Node, Pool
from tests.unit.agent.monitoring.test_cloudspaces import RUNNERS
from tests.unit.agent.monitoring.test_scheduler import ScriptedCheck, scheduled
from tests.unit.agent.stage import ShiftedClock, Wires

FILE = """\
coordination: {local: {path: /c}}
nodes: {n1: {}, n2: {api: "127.0.0.1:8481"}}
checks:
  east: {type: tcp, address: "127.0.0.1:1"}
  west: {type: tcp, address: "127.0.0.1:1", on: [n2]}
gates:
  ha: {needs: [east, west, west/other], hold: 10m}
ha: {primary: east, secondary: west, gate: ha}
"""
EAST = Result(Status.HEALTHY, "it is ready", facts=RUNNERS)
FIRST = Pool("first", wanted=0, ready=0)
OTHER = Pool("other", wanted=3, ready=3, min=3, max=25)


def west(*pools: Pool) -> Result:
    """Return a healthy result for a cloudspace with three nodes."""
    nodes = tuple(Node(f"n{number}") for number in range(3))
    return Result(Status.HEALTHY, "it is ready", facts=CloudspaceFacts("runners-2", "ord-1", pools=pools, cluster=Cluster(0.0, nodes)))


WEST = west(FIRST, OTHER)


@dataclass
class Keeping:
    """A node that runs checks and evaluates the gates."""

    clock: ShiftedClock
    wires: Wires
    scheduler: Scheduler
    audit: EventLog
    keeper: GateKeeper
    checks: dict[str, ScriptedCheck] = field(default_factory=dict)

    def gate(self) -> GateStatus:
        (gate,) = self.keeper.gates()
        return gate

    def ha(self) -> HaStatus:
        ha = self.keeper.ha(self.keeper.gates())
        assert ha is not None
        return ha


@asynccontextmanager
async def keeping(
    node: str, folder: Path, text: str = FILE, clock: ShiftedClock | None = None, **results: Result
) -> AsyncIterator[Keeping]:
    clock = clock or ShiftedClock()
    wires = Wires(await LocalCoordinator.open(folder / "store.sqlite", clock))
    scheduler = Scheduler(clock)
    audit = EventLog(clock, structlog.get_logger())
    one = Keeping(clock, wires, scheduler, audit, GateKeeper(node, clock, wires, scheduler, audit))
    for name, result in results.items():
        one.checks[name] = ScriptedCheck()
        one.checks[name].result = result
    await scheduler.reload([scheduled(name, check) for name, check in one.checks.items()])
    scheduler.start()
    await one.keeper.reconfigure(parse(text, "f", {}))
    try:
        yield one
    finally:
        await one.keeper.stop()
        await scheduler.close()
        await wires.close()


@pytest.fixture
async def two(tmp_path: Path) -> AsyncIterator[tuple[Keeping, Keeping]]:
    clock = ShiftedClock()
    async with AsyncExitStack() as stack:
        yield (
            await stack.enter_async_context(keeping("n1", tmp_path, clock=clock, east=EAST)),
            await stack.enter_async_context(keeping("n2", tmp_path, clock=clock, east=EAST, west=WEST)),
        )


async def all_well(*nodes: Keeping) -> None:
    for node in nodes:
        await node.clock.advance_until(lambda node=node: node.gate().opens_in_s, "all required checks are healthy")  # type: ignore[misc]


async def test_every_node_judges_by_what_all_of_them_see(two: tuple[Keeping, Keeping]) -> None:
    one, other = two
    await all_well(one, other)
    for node in two:
        await node.keeper.reconfigure(parse(FILE.replace("10m", "100ms"), "f", {}))
    await one.clock.advance_until(lambda: one.gate().is_open and other.gate().is_open)
    other.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await one.clock.advance_until(lambda: one.gate().state == "closed")
    blocking = [(need.name, need.state, need.sentence) for need in one.gate().needs if need.blocks]
    assert blocking[0] == ("west", "not well", "n2 reports unhealthy: nobody answers")
    told = [event.sentence for event in one.audit.recent() if event.kind is EventKind.GATE_CHANGED]
    assert told[-2] == "gate ha is open: all required checks are healthy"
    assert told[-1].startswith("gate ha is closed: west is unhealthy")


async def test_each_shows_what_needs_a_look_on_the_others(two: tuple[Keeping, Keeping]) -> None:
    one, other = two
    await one.clock.advance_until(lambda: [node.healthy_checks for node in one.keeper.other_nodes()] == [2])
    other.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await one.clock.advance_until(lambda: [[check.name for check in node.checks] for node in one.keeper.other_nodes()] == [["west"]])
    (seen,) = one.keeper.other_nodes()[0].checks
    assert one.keeper.other_nodes()[0].page.startswith("http://")
    assert (seen.status, seen.sentence) == ("unhealthy", "nobody answers")


async def test_who_hears_nobody_does_not_know(two: tuple[Keeping, Keeping]) -> None:
    one, other = two
    await all_well(one)
    await other.keeper.stop()
    one.clock.shift_s += 60
    gate = one.gate()
    assert (gate.state, gate.needs[0].name, gate.needs[0].sentence) == ("unknown", "east", "n2 is unreachable")
    assert 60 <= one.clock.wall_s() - gate.needs[0].since_wall_s < 90
    assert "agent on n2" in gate.needs[0].todo


async def test_who_has_just_begun_takes_nobody_for_silent(tmp_path: Path) -> None:
    """Otherwise it would abandon a step that another node is running."""
    async with keeping("n1", tmp_path) as one:
        assert one.keeper.reachable_nodes() == {"n1", "n2"}
        one.clock.shift_s += 60
        assert one.keeper.reachable_nodes() == {"n1"}


async def test_the_cloudspaces_are_known_on_every_node(two: tuple[Keeping, Keeping]) -> None:
    one, other = two
    await all_well(one, other)
    for ha in (one.ha(), other.ha()):
        assert (ha.enabled, ha.gate_passed, ha.effective_nodes_per_cloudspace) == (True, False, 3)
        assert ha.primary == CloudspacePlace("runners", "dfw-1", "main")
        assert ha.secondary == CloudspacePlace("runners-2", "ord-1", "other"), "the pool that the gate names"
        assert ha.differences == ("min_nodes is 0 in runners and 3 in runners-2",)
    other.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await one.clock.advance_until(lambda: one.ha().effective_nodes_per_cloudspace is None)
    assert one.ha().secondary == CloudspacePlace("runners-2", "ord-1", "other"), "its location is still known"


ALONE = FILE.replace('n1: {}, n2: {api: "127.0.0.1:8481"}', "n1: {}").replace(", on: [n2]", "").replace("hold: 10m", "hold: 1ms")


async def test_one_node_needs_no_coordinator_and_without_ha_no_secondary(tmp_path: Path) -> None:
    text = ALONE.replace("ha: {primary", "ha: {enabled: false, primary")
    async with keeping("n1", tmp_path, text, east=EAST, west=Result(Status.UNHEALTHY, "nobody answers")) as node:
        await node.clock.advance_until(lambda: node.gate().is_open)
        assert node.wires.sent == []
        ha = node.ha()
        assert (ha.enabled, ha.secondary, ha.gate_passed, ha.effective_nodes_per_cloudspace) == (False, None, True, 4)


async def test_a_changed_file_is_taken_as_it_runs(tmp_path: Path) -> None:
    async with keeping("n1", tmp_path, ALONE, east=EAST, west=west(FIRST)) as node:
        await node.clock.advance_until(lambda: "other (available: first)" in node.gate().needs[0].sentence)
        assert node.gate().state == "unknown"
        await node.keeper.reconfigure(parse(ALONE.replace("west/other", "west/first"), "f", {}))
        await node.clock.advance_until(lambda: node.gate().is_open)
        await node.keeper.reconfigure(parse(ALONE[: ALONE.index("gates:")], "f", {}))
        assert (node.keeper.gates(), node.keeper.ha(())) == ((), None)


async def test_a_degraded_check_counts_where_the_gate_says_so(tmp_path: Path) -> None:
    degraded = Result(Status.DEGRADED, "3 of 4 nodes")
    text = ALONE.replace(", west, west/other", "")
    async with keeping("n1", tmp_path, text, east=degraded) as node:
        await node.clock.advance_until(lambda: node.gate().state == "closed")
        await node.keeper.reconfigure(parse(text.replace("hold:", "allow_degraded: true, hold:"), "f", {}))
        await node.clock.advance_until(lambda: node.gate().is_open)
