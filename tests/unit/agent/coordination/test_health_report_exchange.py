import time
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.coordination.coordinator import Coordinator
from agent.coordination.health_report import NodeHealthReport, ReportedCheck, health_report_key
from agent.coordination.health_report_exchange import READ_GAP_PER_NODE_S, HealthReportExchange
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.values import encode
from agent.decision.transaction import Operation, Verb
from agent.toolkit.errors import CoordinationError
from checks.base import Status
from tests.polling import eventually_async, holds_async
from tests.unit.agent.node_harness import FaultyCoordinator, ShiftedClock


class ReportingNode:
    """A node that publishes the status of a single check."""

    def __init__(self, node: str, coordinator: Coordinator) -> None:
        self.status = Status.HEALTHY
        self.change_count = 0
        self.exchange = HealthReportExchange(node, ShiftedClock(), coordinator, self._local_report, self._on_change)

    def _local_report(self) -> NodeHealthReport:
        return NodeHealthReport(0, "", {"east": ReportedCheck(self.status, 1.0)})

    def _on_change(self) -> None:
        self.change_count += 1

    def peer_statuses(self) -> dict[str, Status]:
        return {
            node: received.report.checks["east"].status
            for node, received in self.exchange.peer_reports().items()
            if received.received_at is not None
        }


@pytest.fixture
async def node_pair(tmp_path: Path) -> AsyncIterator[tuple[ReportingNode, ReportingNode]]:
    coordinators = [await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()) for _ in range(2)]
    pair = ReportingNode("n1", coordinators[0]), ReportingNode("n2", coordinators[1])
    for node in pair:
        node.exchange.start()
    yield pair
    for node, coordinator in zip(pair, coordinators, strict=True):
        await node.exchange.stop()
        await coordinator.close()


async def test_each_node_receives_the_others_report_and_its_changes(node_pair: tuple[ReportingNode, ReportingNode]) -> None:
    first, second = node_pair
    await eventually_async(lambda: first.peer_statuses() == {"n2": Status.HEALTHY} and second.peer_statuses() == {"n1": Status.HEALTHY}, 20)
    second.status = Status.UNHEALTHY
    before = first.change_count
    second.exchange.publish_soon()
    await eventually_async(lambda: first.peer_statuses() == {"n2": Status.UNHEALTHY})
    assert first.change_count > before


async def test_stopping_the_exchange_clears_the_received_reports(node_pair: tuple[ReportingNode, ReportingNode]) -> None:
    first, _ = node_pair
    await eventually_async(first.peer_statuses, 20)
    await first.exchange.stop()
    assert first.peer_statuses() == {}
    first.exchange.start()
    await eventually_async(first.peer_statuses, 20, "reports are received again after a restart")


async def test_exchange_survives_a_coordinator_outage_and_then_recovers(
    node_pair: tuple[ReportingNode, ReportingNode], tmp_path: Path
) -> None:
    faulty_coordinator = FaultyCoordinator(
        await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()), outage_error=CoordinationError("nobody is there")
    )
    third = ReportingNode("n3", faulty_coordinator)
    third.exchange.start()
    try:
        await eventually_async(lambda: third.exchange.is_disconnected)
        await holds_async(lambda: not third.peer_statuses(), 0.5)
        faulty_coordinator.outage_error = None
        await eventually_async(lambda: third.peer_statuses().keys() == {"n1", "n2"} and "n3" in node_pair[0].peer_statuses(), 20)
        assert not third.exchange.is_disconnected
    finally:
        await third.exchange.stop()
        await faulty_coordinator.close()


async def test_reads_of_health_reports_are_rate_limited_by_fleet_size(tmp_path: Path) -> None:
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    others = [f"other{number}" for number in range(50)]
    listener = ReportingNode("n1", coordinator)

    async def report(nodes: list[str], beat: int) -> None:
        value = encode(NodeHealthReport(beat, "life"))
        await coordinator.transact(tuple(Operation(Verb.SET, health_report_key(node), value=value) for node in nodes), 60)

    await report(others, 0)
    started_s = time.monotonic()
    listener.exchange.start()
    try:
        await eventually_async(lambda: listener.change_count)
        await report(others[:1], 1)
        await eventually_async(lambda: listener.exchange.peer_reports()[others[0]].report.beat == 1)
        assert listener.change_count <= 1 + (time.monotonic() - started_s) / (len(others) * READ_GAP_PER_NODE_S)
    finally:
        await listener.exchange.stop()
        await coordinator.close()
