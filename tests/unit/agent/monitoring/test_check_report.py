from dataclasses import dataclass, replace

from agent.monitoring.check_report import check_report
from agent.monitoring.facts import MAX_FACTS, MAX_TEXT
from agent.monitoring.rise_fall import RiseFall
from agent.monitoring.scheduler import CheckState, RunStatus, ScheduledCheck
from checks.base import Facts, Level, Result, Status
from checks.tcp import TcpCheck, TcpOptions
from tests.unit.agent.reporting.samples import check_status


@dataclass(frozen=True, slots=True)
class Pool:
    name: str
    ready: bool


@dataclass(frozen=True, slots=True)
class SampleFacts(Facts):
    version: str
    lag_s: float | None
    pools: tuple[Pool, ...]


SCHEDULED = ScheduledCheck("db", TcpCheck(Level.LIVENESS, TcpOptions(address="127.0.0.1:1")), 5.0, 1.0, 1, 1)
INITIAL_STATE = CheckState(SCHEDULED, RiseFall(1, 1))


def test_report_has_the_log_and_facts_of_the_last_run() -> None:
    facts = SampleFacts("15.3", None, (Pool("a", ready=True),))
    last = Result(Status.UNHEALTHY, "it is down", 1.0, log=("connected", "refused"))
    recent = (RunStatus(Status.HEALTHY, 0.1), RunStatus(Status.UNHEALTHY, 1.0))
    report = check_report(check_status(), replace(INITIAL_STATE, last=last, facts=facts, recent=recent))
    assert report.log == ("connected", "refused")
    assert report.facts == {"version": "15.3", "pools.1.name": "a", "pools.1.ready": "yes"}
    assert report.runs == recent


def test_report_is_empty_before_the_first_run() -> None:
    report = check_report(check_status(), INITIAL_STATE)
    assert (report.runs, report.log, report.facts) == ((), (), {})


def test_report_limits_the_number_and_length_of_facts() -> None:
    oversized = SampleFacts("x" * 1000, float("nan"), tuple(Pool(str(number), ready=False) for number in range(1000)))
    facts = check_report(check_status(), replace(INITIAL_STATE, facts=oversized)).facts
    assert (len(facts), len(facts["version"])) == (MAX_FACTS, MAX_TEXT)
