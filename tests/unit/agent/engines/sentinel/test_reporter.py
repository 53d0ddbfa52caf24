from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import structlog

from agent.coordination.history import HistoryReason, read_history
from agent.coordination.local.coordinator import LocalCoordinator
from agent.decision.situation import SentinelSituation
from agent.engines.sentinel.reporter import SentinelReporter
from agent.engines.sentinel.rules import Choice, Verdict
from agent.reporting.events import EventLog
from agent.reporting.history_check import contradictions
from agent.reporting.metrics import Metrics
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.stage import ShiftedClock


class Listening:
    def __init__(self, clock: ShiftedClock, coordinator: LocalCoordinator) -> None:
        self.clock = clock
        self.coordinator = coordinator
        self.metrics = Metrics()
        self.metrics.set_subjects([], ["cache"])
        self.it = SentinelReporter("cache", "r2", clock, EventLog(clock, structlog.get_logger()), self.metrics, coordinator)

    def hears(self, leader: str | None, epoch: int = 1, situation: SentinelSituation = SentinelSituation.AGREED) -> None:
        choice = None if leader is None else Choice(f"{leader}:1", epoch, self.clock.now(), self.clock.now())
        self.it.on_verdict(Verdict(situation, "", choice, leader))


@pytest.fixture
async def listening(tmp_path: Path) -> AsyncIterator[Listening]:
    clock = ShiftedClock()
    coordinator = await LocalCoordinator.open(tmp_path / "coordination.sqlite", clock)
    yield Listening(clock, coordinator)
    await coordinator.close()


async def test_each_change_is_written_with_how_long_nobody_led(listening: Listening) -> None:
    listening.hears("r1")
    listening.hears("r1", situation=SentinelSituation.SWITCHING)
    listening.clock.shift_s += 3
    listening.hears(None, situation=SentinelSituation.SWITCHING)
    listening.hears("r2", 4, SentinelSituation.SWITCHING)
    listening.hears("r2", 4)
    listening.hears("r3", 6)
    await eventually_async(lambda: not listening.it._write_tasks)
    first, second = await read_history(listening.coordinator, "cache")
    assert (first.epoch, first.leader, first.previous_leader, first.reason) == (4, "r2", "r1", HistoryReason.SENTINEL)
    assert 3 <= first.duration_s < 4
    assert (second.previous_leader, second.duration_s) == ("r2", 0)
    assert contradictions((first, second)) == ()
    told = listening.metrics.exposition(document())[0].decode()
    assert 'quorate_failovers_total{group="cache",outcome="done",reason="sentinel"} 1.0' in told, "only the new master's node counts it"


async def test_whoever_leads_at_first_is_no_change(listening: Listening) -> None:
    listening.hears(None, situation=SentinelSituation.UNHEARD)
    listening.hears("r2", 7)
    listening.hears("r2", 8)
    assert not listening.it._write_tasks
    assert await read_history(listening.coordinator, "cache") == ()
