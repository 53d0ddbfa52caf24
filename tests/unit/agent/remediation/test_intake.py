from __future__ import annotations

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
from tests.unit.agent.configuration.test_remediations import FILE
from tests.unit.agent.stage import ShiftedClock, Wires

NODES = 120


def message(*alerts: dict[str, str], status: str = "firing") -> AlertMessage:
    return parse_message(json.dumps({"alerts": [{"status": status, "labels": labels} for labels in alerts]}).encode())


SHOP = {"alertname": "ShopDown", "severity": "page"}


class Ear:
    """An agent that receives alerts."""

    def __init__(self, wires: Wires) -> None:
        clock = ShiftedClock()
        self.audit = EventLog(clock, structlog.get_logger())
        self.intake = AlertIntake(clock, wires, self.audit)
        more = ", ".join(f"n{number}: {{api: '127.0.0.1:{9000 + number}'}}" for number in range(NODES))
        self.intake.reconfigure(parse(FILE.replace("nodes: {pg1: {}", f"nodes: {{pg1: {{}}, {more}"), "f", {}))

    def told(self, kind: EventKind) -> list[str]:
        return [event.sentence for event in self.audit.recent() if event.kind is kind]


@pytest.fixture
async def wires(tmp_path: Path) -> AsyncIterator[Wires]:
    one = Wires(await LocalCoordinator.open(tmp_path / "store.sqlite", ShiftedClock()))
    yield one
    await one.close()


async def runs(wires: Wires) -> dict[tuple[str, str], IndexedRun]:
    return parse_runs(await wires.read(KEY_PREFIX, 5))


async def test_an_alert_twice_and_by_two_agents_is_one_run(wires: Wires) -> None:
    one = Ear(wires)
    other = Ear(wires)
    await asyncio.gather(*(ear.intake.receive(message(SHOP, SHOP | {"replica": "b"})) for ear in (one, other, one, other)))
    before = await runs(wires)
    assert list(before) == [("shop-hangs", "edge1")]
    await one.intake.receive(message(SHOP))
    assert await runs(wires) == before
    assert one.told(EventKind.REMEDIATION_CALLED) + other.told(EventKind.REMEDIATION_CALLED) == [
        "alert ShopDown triggered remediation shop-hangs for edge1"
    ]


async def test_a_whole_fleet_is_recorded_and_what_is_resolved_is_not(wires: Wires) -> None:
    ear = Ear(wires)
    failed = [{"alertname": "UnitFailed", "instance": f"n{number}:9100"} for number in range(NODES)]
    await ear.intake.receive(message(*failed))
    await ear.intake.receive(message(SHOP, status="resolved"))
    assert {node for _, node in await runs(wires)} == {f"n{number}" for number in range(NODES)}


async def test_a_label_that_names_nobody_is_told(wires: Wires) -> None:
    ear = Ear(wires)
    await ear.intake.receive(message({"alertname": "UnitFailed", "instance": "web9:9100"}))
    assert "matches no node" in ear.told(EventKind.ALERT_IGNORED)[0]
    assert not await runs(wires)


async def test_a_truncated_payload_is_reported_and_its_alerts_count(wires: Wires) -> None:
    ear = Ear(wires)
    calls = await ear.intake.receive(AlertMessage(message(SHOP).alerts, is_truncated=True))
    assert list(calls.lost) == ear.told(EventKind.ALERT_IGNORED) == [TRUNCATED]
    assert list(await runs(wires)) == [("shop-hangs", "edge1")]


async def test_while_the_coordinator_is_away_nobody_is_told_that_it_is_recorded(wires: Wires) -> None:
    wires.away = CoordinationError("nobody answers")
    with pytest.raises(CoordinationError):
        await Ear(wires).intake.receive(message(SHOP))
