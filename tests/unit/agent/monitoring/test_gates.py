from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.event_kind import EventKind
from agent.monitoring.availability.history import AvailabilityHistory
from agent.monitoring.gates import GateKeeper
from agent.monitoring.result_exchange import ResultExchange
from agent.monitoring.scheduler import Scheduler
from agent.reporting.events import EventLog
from agent.reporting.status import CloudspacePlace, GateStatus, HaStatus
from checks.base import Result, Status
from checks.cloudspace.facts import CloudspaceFacts, Cluster, Node, Pool
from checks.default_level import DefaultLevelOptions
from tests.unit.agent.monitoring.test_cloudspaces import RUNNERS
from tests.unit.agent.monitoring.test_scheduler import ScriptedCheck, scheduled
from tests.unit.agent.node_harness import FaultyCoordinator, ShiftedClock

CONFIG_TEXT = """\
coordination: {local: {path: /c}}
nodes: {n1: {}, n2: {api: "127.0.0.1:8481"}}
checks:
  east: {type: tcp, address: "127.0.0.1:1"}
  west: {type: tcp, address: "127.0.0.1:1", on: [n2]}
gates:
  ha: {needs: [east, west, west/other], hold: 10m}
ha: {primary: east, secondary: west, gate: ha}
"""
EAST_RESULT = Result(Status.HEALTHY, "it is ready", facts=RUNNERS)
FIRST_POOL = Pool("first", wanted=0, ready=0)
OTHER_POOL = Pool("other", wanted=3, ready=3, min=3, max=25)


def west_result(*pools: Pool) -> Result:
    """Return a healthy result for a cloudspace with three nodes."""
    nodes = tuple(Node(f"n{number}") for number in range(3))
    return Result(Status.HEALTHY, "it is ready", facts=CloudspaceFacts("runners-2", "ord-1", pools=pools, cluster=Cluster(0.0, nodes)))


WEST_RESULT = west_result(FIRST_POOL, OTHER_POOL)


def empty_history() -> AvailabilityHistory:
    return AvailabilityHistory("n1", Path("/nonexistent"), ShiftedClock(), tuple)


@dataclass
class GateNode:
    """A node that runs checks and evaluates the gates."""

    clock: ShiftedClock
    coordinator: FaultyCoordinator
    scheduler: Scheduler
    audit: EventLog
    exchange: ResultExchange
    keeper: GateKeeper
    checks: dict[str, ScriptedCheck] = field(default_factory=dict)

    async def reconfigure(self, configuration: Configuration) -> None:
        await self.keeper.reconfigure(configuration)
        await self.exchange.reconfigure(configuration)

    async def stop(self) -> None:
        await self.keeper.stop()
        await self.exchange.stop()

    def gate(self) -> GateStatus:
        (gate,) = self.keeper.gates()
        return gate

    def ha(self) -> HaStatus:
        ha = self.keeper.ha(self.keeper.gates())
        assert ha is not None
        return ha


@asynccontextmanager
async def gate_node(
    node: str, directory: Path, text: str = CONFIG_TEXT, clock: ShiftedClock | None = None, **results: Result
) -> AsyncIterator[GateNode]:
    clock = clock or ShiftedClock()
    coordinator = FaultyCoordinator(await LocalCoordinator.open(directory / "store.sqlite", clock))
    scheduler = Scheduler(clock)
    audit = EventLog(clock, structlog.get_logger())
    exchange = ResultExchange(node, clock, coordinator, scheduler, empty_history())
    harness = GateNode(clock, coordinator, scheduler, audit, exchange, GateKeeper(node, clock, exchange, audit))
    for name, result in results.items():
        harness.checks[name] = ScriptedCheck()
        harness.checks[name].result = result
    await scheduler.reload([scheduled(name, check) for name, check in harness.checks.items()])
    scheduler.start()
    await harness.reconfigure(parse(text, "f", {}))
    try:
        yield harness
    finally:
        await harness.stop()
        await scheduler.close()
        await coordinator.close()


@pytest.fixture
async def node_pair(tmp_path: Path) -> AsyncIterator[tuple[GateNode, GateNode]]:
    clock = ShiftedClock()
    async with AsyncExitStack() as stack:
        yield (
            await stack.enter_async_context(gate_node("n1", tmp_path, clock=clock, east=EAST_RESULT)),
            await stack.enter_async_context(gate_node("n2", tmp_path, clock=clock, east=EAST_RESULT, west=WEST_RESULT)),
        )


async def wait_until_needs_are_met(*nodes: GateNode) -> None:
    for node in nodes:
        await node.clock.advance_until(lambda node=node: node.gate().opens_in_s, "all required checks are healthy")  # type: ignore[misc]


async def test_pool_of_a_check_without_a_level_counts_for_gates_and_triggers_nothing(tmp_path: Path) -> None:
    async with gate_node("n2", tmp_path, west=west_result(Pool("other", wanted=3, ready=0))) as node:
        node.checks["west"].options = DefaultLevelOptions().at_default_level()
        await node.clock.advance_until(lambda: node.scheduler.states()["west"].status is Status.HEALTHY)
        await node.clock.advance_until(lambda: node.exchange.reported_checks()["west/other"]["n2"].for_gates.status is Status.UNHEALTHY)
        assert node.exchange.reported_checks()["west/other"]["n2"].status is Status.UNKNOWN


async def test_every_node_evaluates_a_gate_from_the_results_of_all_nodes(node_pair: tuple[GateNode, GateNode]) -> None:
    first, second = node_pair
    await wait_until_needs_are_met(first, second)
    for node in node_pair:
        await node.reconfigure(parse(CONFIG_TEXT.replace("10m", "100ms"), "f", {}))
    await first.clock.advance_until(lambda: first.gate().is_open and second.gate().is_open)
    second.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await first.clock.advance_until(lambda: first.gate().state == "closed")
    blocking = [(need.name, need.state, need.sentence) for need in first.gate().needs if need.blocks]
    assert blocking[0] == ("west", "not well", "n2 reports unhealthy: nobody answers")
    messages = [event.sentence for event in first.audit.recent() if event.kind is EventKind.GATE_CHANGED]
    assert messages[-2] == "gate ha is open: all required checks are healthy"
    assert messages[-1].startswith("gate ha is closed: west is unhealthy")


async def test_node_shows_the_failing_checks_of_other_nodes(node_pair: tuple[GateNode, GateNode]) -> None:
    first, second = node_pair
    await first.clock.advance_until(lambda: [node.healthy_checks for node in first.exchange.other_nodes()] == [2])
    second.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await first.clock.advance_until(lambda: [[check.name for check in node.checks] for node in first.exchange.other_nodes()] == [["west"]])
    (failing,) = first.exchange.other_nodes()[0].checks
    assert first.exchange.other_nodes()[0].page.startswith("http://")
    assert (failing.status, failing.sentence) == ("unhealthy", "nobody answers")


async def test_gate_is_unknown_when_a_reporting_node_is_unreachable(node_pair: tuple[GateNode, GateNode]) -> None:
    first, second = node_pair
    await wait_until_needs_are_met(first)
    await second.stop()
    first.clock.shift_s += 60
    gate = first.gate()
    assert (gate.state, gate.needs[0].name, gate.needs[0].sentence) == ("unknown", "east", "n2 is unreachable")
    assert 60 <= first.clock.wall_s() - gate.needs[0].since_wall_s < 90
    assert "agent on n2" in gate.needs[0].todo


async def test_node_that_just_started_assumes_that_its_peers_are_reachable(tmp_path: Path) -> None:
    """Otherwise it would abandon a step that another node is running."""
    async with gate_node("n1", tmp_path) as node:
        assert node.exchange.reachable_nodes() == {"n1", "n2"}
        node.clock.shift_s += 60
        assert node.exchange.reachable_nodes() == {"n1"}


async def test_the_cloudspaces_are_known_on_every_node(node_pair: tuple[GateNode, GateNode]) -> None:
    first, second = node_pair
    await wait_until_needs_are_met(first, second)
    for ha in (first.ha(), second.ha()):
        assert (ha.enabled, ha.gate_passed, ha.effective_nodes_per_cloudspace) == (True, False, 3)
        assert ha.primary == CloudspacePlace("runners", "dfw-1", "main")
        assert ha.secondary == CloudspacePlace("runners-2", "ord-1", "other"), "the pool that the gate names"
        assert ha.differences == ("min_nodes is 0 in runners and 3 in runners-2",)
    second.checks["west"].result = Result(Status.UNHEALTHY, "nobody answers")
    await first.clock.advance_until(lambda: first.ha().effective_nodes_per_cloudspace is None)
    assert first.ha().secondary == CloudspacePlace("runners-2", "ord-1", "other"), "its location is still known"


SINGLE_NODE_CONFIG = (
    CONFIG_TEXT.replace('n1: {}, n2: {api: "127.0.0.1:8481"}', "n1: {}").replace(", on: [n2]", "").replace("hold: 10m", "hold: 1ms")
)


async def test_single_node_needs_no_coordinator_and_no_secondary_when_ha_is_disabled(tmp_path: Path) -> None:
    text = SINGLE_NODE_CONFIG.replace("ha: {primary", "ha: {enabled: false, primary")
    async with gate_node("n1", tmp_path, text, east=EAST_RESULT, west=Result(Status.UNHEALTHY, "nobody answers")) as node:
        await node.clock.advance_until(lambda: node.gate().is_open)
        assert node.coordinator.sent == []
        ha = node.ha()
        assert (ha.enabled, ha.secondary, ha.gate_passed, ha.effective_nodes_per_cloudspace) == (False, None, True, 4)


async def test_changed_gate_configuration_is_applied_without_a_restart(tmp_path: Path) -> None:
    async with gate_node("n1", tmp_path, SINGLE_NODE_CONFIG, east=EAST_RESULT, west=west_result(FIRST_POOL)) as node:
        await node.clock.advance_until(lambda: "other (available: first)" in node.gate().needs[0].sentence)
        assert node.gate().state == "unknown"
        await node.reconfigure(parse(SINGLE_NODE_CONFIG.replace("west/other", "west/first"), "f", {}))
        await node.clock.advance_until(lambda: node.gate().is_open)
        await node.reconfigure(parse(SINGLE_NODE_CONFIG[: SINGLE_NODE_CONFIG.index("gates:")], "f", {}))
        assert (node.keeper.gates(), node.keeper.ha(())) == ((), None)


async def test_degraded_check_satisfies_a_gate_only_with_allow_degraded(tmp_path: Path) -> None:
    degraded = Result(Status.DEGRADED, "3 of 4 nodes")
    text = SINGLE_NODE_CONFIG.replace(", west, west/other", "")
    async with gate_node("n1", tmp_path, text, east=degraded) as node:
        await node.clock.advance_until(lambda: node.gate().state == "closed")
        await node.reconfigure(parse(text.replace("hold:", "allow_degraded: true, hold:"), "f", {}))
        await node.clock.advance_until(lambda: node.gate().is_open)
