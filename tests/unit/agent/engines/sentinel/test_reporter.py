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
from agent.reporting.exposition import render
from agent.reporting.history_check import contradictions
from agent.reporting.metrics import Metrics
from agent.reporting.write_availability import WriteAvailability, WriteObservation, next_availability
from tests.polling import eventually_async
from tests.unit.agent.node_harness import ShiftedClock
from tests.unit.agent.reporting.samples import document


class ReporterHarness:
    def __init__(self, clock: ShiftedClock, coordinator: LocalCoordinator) -> None:
        self.clock = clock
        self.coordinator = coordinator
        self.service: WriteAvailability | None = None
        self.metrics = Metrics()
        self.metrics.set_subjects([], ["cache"])
        self.reporter = SentinelReporter("cache", "r2", clock, EventLog(clock, structlog.get_logger()), self.metrics, coordinator)

    def report_master(self, leader: str | None, epoch: int = 1, situation: SentinelSituation = SentinelSituation.AGREED) -> None:
        choice = None if leader is None else Choice(f"{leader}:1", epoch, self.clock.now(), self.clock.now())
        observation = WriteObservation(leader, self.clock.now(), accepts_writes=situation is SentinelSituation.AGREED)
        self.service = next_availability(self.service, observation)
        self.reporter.on_verdict(Verdict(situation, "", choice, leader), self.service)


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[ReporterHarness]:
    clock = ShiftedClock()
    coordinator = await LocalCoordinator.open(tmp_path / "coordination.sqlite", clock)
    yield ReporterHarness(clock, coordinator)
    await coordinator.close()


async def test_each_change_of_master_is_recorded_with_the_duration_of_the_outage(harness: ReporterHarness) -> None:
    harness.report_master("r1")
    harness.report_master("r1", situation=SentinelSituation.SWITCHING)
    harness.clock.shift_s += 3
    harness.report_master(None, situation=SentinelSituation.SWITCHING)
    harness.report_master("r2", 4, SentinelSituation.SWITCHING)
    harness.clock.shift_s += 2
    harness.report_master("r2", 4)
    harness.report_master("r3", 6)
    await eventually_async(lambda: not harness.reporter._write_tasks)
    first, second = await read_history(harness.coordinator, "cache")
    assert (first.epoch, first.leader, first.previous_leader, first.reason) == (4, "r2", "r1", HistoryReason.SENTINEL)
    assert 5 <= first.duration_s < 6
    assert (second.previous_leader, second.duration_s) == ("r2", 0)
    assert contradictions((first, second)) == ()
    exposition = render(harness.metrics, document()).decode()
    assert 'quorate_failovers_total{group="cache",outcome="done",reason="sentinel"} 1.0' in exposition, (
        "only the new master's node counts it"
    )


async def test_first_observed_master_is_not_recorded_as_a_change(harness: ReporterHarness) -> None:
    harness.report_master(None, situation=SentinelSituation.UNHEARD)
    harness.report_master("r2", 7)
    harness.report_master("r2", 8)
    assert not harness.reporter._write_tasks
    assert await read_history(harness.coordinator, "cache") == ()
