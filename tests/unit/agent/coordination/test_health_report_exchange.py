from __future__ import annotations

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
from tests.unit.agent.stage import ShiftedClock, Wires


class Speaker:
    """A node that publishes the status of a single check."""

    def __init__(self, node: str, coordinator: Coordinator) -> None:
        self.status = Status.HEALTHY
        self.news = 0
        self.exchange = HealthReportExchange(node, ShiftedClock(), coordinator, self._own, self._hear)

    def _own(self) -> NodeHealthReport:
        return NodeHealthReport(0, "", {"east": ReportedCheck(self.status, 1.0)})

    def _hear(self) -> None:
        self.news += 1

    def hears(self) -> dict[str, Status]:
        return {
            node: heard.report.checks["east"].status
            for node, heard in self.exchange.peer_reports().items()
            if heard.received_at is not None
        }


@pytest.fixture
async def two(tmp_path: Path) -> AsyncIterator[tuple[Speaker, Speaker]]:
    coordinators = [await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()) for _ in range(2)]
    speakers = Speaker("n1", coordinators[0]), Speaker("n2", coordinators[1])
    for speaker in speakers:
        speaker.exchange.start()
    yield speakers
    for speaker, coordinator in zip(speakers, coordinators, strict=True):
        await speaker.exchange.stop()
        await coordinator.close()


async def test_each_hears_the_other_and_what_changes(two: tuple[Speaker, Speaker]) -> None:
    one, other = two
    await eventually_async(lambda: one.hears() == {"n2": Status.HEALTHY} and other.hears() == {"n1": Status.HEALTHY}, 20)
    other.status = Status.UNHEALTHY
    before = one.news
    other.exchange.publish_soon()
    await eventually_async(lambda: one.hears() == {"n2": Status.UNHEALTHY})
    assert one.news > before


async def test_who_stops_forgets_what_it_heard(two: tuple[Speaker, Speaker]) -> None:
    one, _ = two
    await eventually_async(one.hears, 20)
    await one.exchange.stop()
    assert one.hears() == {}
    one.exchange.start()
    await eventually_async(one.hears, 20, "reports are received again after a restart")


async def test_while_the_coordinator_is_away_nothing_fails(two: tuple[Speaker, Speaker], tmp_path: Path) -> None:
    wires = Wires(await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()), away=CoordinationError("nobody is there"))
    third = Speaker("n3", wires)
    third.exchange.start()
    try:
        await eventually_async(lambda: third.exchange.is_disconnected)
        await holds_async(lambda: not third.hears(), 0.5)
        wires.away = None
        await eventually_async(lambda: third.hears().keys() == {"n1", "n2"} and "n3" in two[0].hears(), 20)
        assert not third.exchange.is_disconnected
    finally:
        await third.exchange.stop()
        await wires.close()


async def test_in_a_large_fleet_one_read_covers_many_reports(tmp_path: Path) -> None:
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock())
    others = [f"other{number}" for number in range(50)]
    listener = Speaker("n1", coordinator)

    async def report(nodes: list[str], beat: int) -> None:
        value = encode(NodeHealthReport(beat, "life"))
        await coordinator.transact(tuple(Operation(Verb.SET, health_report_key(node), value=value) for node in nodes), 60)

    await report(others, 0)
    began_s = time.monotonic()
    listener.exchange.start()
    try:
        await eventually_async(lambda: listener.news)
        await report(others[:1], 1)
        await eventually_async(lambda: listener.exchange.peer_reports()[others[0]].report.beat == 1)
        assert listener.news <= 1 + (time.monotonic() - began_s) / (len(others) * READ_GAP_PER_NODE_S)
    finally:
        await listener.exchange.stop()
        await coordinator.close()
