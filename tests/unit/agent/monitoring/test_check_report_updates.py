import structlog

from agent.decision.event_kind import EventKind
from agent.monitoring.check_report import count_run, note_change, notify_service
from agent.monitoring.rise_fall import RiseFall
from agent.monitoring.scheduler import CheckState, Scheduler
from agent.reporting.events import EventLog
from agent.reporting.exposition import render
from agent.reporting.metrics import CheckKey, Metrics
from checks.base import Result, Status
from tests.unit.agent.loop_harness import loop_harness
from tests.unit.agent.monitoring.test_scheduler import ScriptedCheck, run_now, scheduled
from tests.unit.agent.reporting.samples import ManualClock, document

INITIAL_STATE = CheckState(scheduled("east", ScriptedCheck()), RiseFall(1, 1))


class FakeService:
    """A service whose health depends on one check. It records the results that it receives."""

    def __init__(self) -> None:
        self.results: list[tuple[str, Status, str]] = []

    def on_check_result(self, check: str, status: Status, sentence: str) -> bool:
        self.results.append((check, status, sentence))
        return check == "east"


async def test_run_is_counted_in_metrics_and_a_status_change_is_logged() -> None:
    metrics = Metrics()
    audit = EventLog(ManualClock(), structlog.get_logger())
    scheduler = Scheduler(ManualClock())
    metrics.set_subjects([CheckKey("east", "scripted", "liveness")], [])
    check = ScriptedCheck()
    check.result = Result(Status.UNHEALTHY, "nobody answers")
    await scheduler.reload([scheduled("east", check)])
    await run_now(scheduler, "east")
    state = scheduler.states()["east"]
    for check_state in (INITIAL_STATE, state):
        count_run(metrics, check_state)
    assert b'quorate_check_failures_total{check="east",kind="scripted",level="liveness"} 1.0' in render(metrics, document())
    note_change(audit, state)
    assert [(event.kind, event.sentence) for event in audit.recent()] == [(EventKind.CHECK_CHANGED, "east is unhealthy: nobody answers")]
    await scheduler.close()


async def test_service_is_notified_of_its_check_results() -> None:
    service = FakeService()
    async with loop_harness() as group:
        notify_service(service.on_check_result, group.loop.poll_service_now, INITIAL_STATE)
    assert service.results == [("east", Status.UNKNOWN, "")]
