import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import structlog

from agent.configuration.loader import parse
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.remediation_runs import KEY_PREFIX, IndexedRun, parse_runs
from agent.decision.event_kind import EventKind
from agent.policies.alert_message import TRUNCATED, AlertMessage, parse_message
from agent.remediation.intake import AlertIntake
from agent.reporting.events import EventLog
from agent.toolkit.errors import CoordinationError
from tests.unit.agent.configuration.sections.test_remediations import FILE
from tests.unit.agent.node_harness import FaultyCoordinator, ShiftedClock

NODES = 120


def message(*alerts: dict[str, str], status: str = "firing") -> AlertMessage:
    return parse_message(json.dumps({"alerts": [{"status": status, "labels": labels} for labels in alerts]}).encode())


SHOP = {"alertname": "ShopDown", "severity": "page"}


class ReceivingAgent:
    """An agent that receives alerts."""

    def __init__(self, wires: FaultyCoordinator) -> None:
        clock = ShiftedClock()
        self.audit = EventLog(clock, structlog.get_logger())
        self.intake = AlertIntake(clock, wires, self.audit)
        extra_nodes = ", ".join(f"n{number}: {{api: '127.0.0.1:{9000 + number}'}}" for number in range(NODES))
        self.intake.reconfigure(parse(FILE.replace("nodes: {pg1: {}", f"nodes: {{pg1: {{}}, {extra_nodes}"), "f", {}))

    def logged(self, kind: EventKind) -> list[str]:
        return [event.sentence for event in self.audit.recent() if event.kind is kind]


@pytest.fixture
async def wires(tmp_path: Path) -> AsyncIterator[FaultyCoordinator]:
    coordinator = FaultyCoordinator(await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()))
    yield coordinator
    await coordinator.close()


async def runs(wires: FaultyCoordinator) -> dict[tuple[str, str], IndexedRun]:
    return parse_runs(await wires.read(KEY_PREFIX, 5))


async def test_duplicate_alerts_to_two_agents_create_one_run(wires: FaultyCoordinator) -> None:
    first = ReceivingAgent(wires)
    second = ReceivingAgent(wires)
    await asyncio.gather(*(agent.intake.receive(message(SHOP, SHOP | {"replica": "b"})) for agent in (first, second, first, second)))
    before = await runs(wires)
    assert list(before) == [("shop-hangs", "edge1")]
    await first.intake.receive(message(SHOP))
    assert await runs(wires) == before
    assert first.logged(EventKind.REMEDIATION_CALLED) + second.logged(EventKind.REMEDIATION_CALLED) == [
        "alert ShopDown triggered remediation shop-hangs for edge1"
    ]


async def test_alerts_for_many_nodes_are_recorded_and_resolved_alerts_are_not(wires: FaultyCoordinator) -> None:
    agent = ReceivingAgent(wires)
    failed = [{"alertname": "UnitFailed", "instance": f"n{number}:9100"} for number in range(NODES)]
    await agent.intake.receive(message(*failed))
    await agent.intake.receive(message(SHOP, status="resolved"))
    assert {node for _, node in await runs(wires)} == {f"n{number}" for number in range(NODES)}


async def test_alert_label_that_matches_no_node_is_logged(wires: FaultyCoordinator) -> None:
    agent = ReceivingAgent(wires)
    await agent.intake.receive(message({"alertname": "UnitFailed", "instance": "web9:9100"}))
    assert "matches no node" in agent.logged(EventKind.ALERT_IGNORED)[0]
    assert not await runs(wires)


async def test_truncated_payload_is_logged_and_its_remaining_alerts_are_processed(wires: FaultyCoordinator) -> None:
    agent = ReceivingAgent(wires)
    matches = await agent.intake.receive(AlertMessage(message(SHOP).alerts, is_truncated=True))
    assert list(matches.lost) == agent.logged(EventKind.ALERT_IGNORED) == [TRUNCATED]
    assert list(await runs(wires)) == [("shop-hangs", "edge1")]


async def test_receiving_an_alert_fails_while_the_coordinator_is_down(wires: FaultyCoordinator) -> None:
    wires.outage_error = CoordinationError("nobody answers")
    with pytest.raises(CoordinationError):
        await ReceivingAgent(wires).intake.receive(message(SHOP))
