from __future__ import annotations

from dataclasses import replace

import pytest

from agent.decision.event_kind import ConditionKind
from agent.decision.findings import Finding
from agent.decision.preconditions import PreconditionReport
from agent.jobs.drills.guards import GuardOptions, evaluate
from agent.notifications.conditions import alert_conditions
from agent.reporting.orders import PlanStatus
from agent.reporting.precondition_status import with_findings
from agent.reporting.site_switchover import switchover_plan
from agent.reporting.status import Level, Step
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import NOW, document, group_status, leading_view

FAILURE = Finding("port", "pg2", "failed", "critical", sentence="it is closed", consequence="it would fail", remedy="Open it")


def status_with(finding, age_s=0.0):
    view = leading_view()
    reporter = replace(view.members["pg2"], preconditions=PreconditionReport((finding,)), heartbeat_at=NOW.after(-age_s))
    view = replace(view, members={**view.members, "pg2": reporter})
    return with_verdict(with_findings(group_status(), (), view, NOW), "pg1")


def test_a_critical_failure_on_another_node_degrades_the_group_and_is_notified() -> None:
    group = status_with(FAILURE)
    assert (group.verdict.level, group.verdict.why, group.verdict.step) == (Level.FAIR, "it is closed, so it would fail", Step("Open it"))
    conditions = alert_conditions(replace(document(), groups=(group,)), {})
    assert [(entry.is_failing, entry.why) for entry in conditions if entry.event is ConditionKind.AT_RISK] == [(True, group.verdict.why)]


@pytest.mark.parametrize(
    ("changes", "warnings"),
    [
        ({"severity": "warning"}, ("it is closed, so it would fail. Open it",)),
        ({"state": "accepted"}, ()),
        ({"state": "unknown"}, ()),
        ({"state": "of a newer agent"}, ()),
    ],
)
def test_any_other_finding_is_listed_and_leaves_the_group_healthy(changes, warnings) -> None:
    finding = replace(FAILURE, **changes)
    group = status_with(finding)
    assert (group.verdict.level, group.warnings, group.findings) == (Level.GOOD, warnings, (finding,))


def test_the_findings_of_an_unreachable_node_are_dropped() -> None:
    assert status_with(FAILURE, age_s=60.0).findings == ()


@pytest.mark.parametrize("is_order", [False, True])
def test_a_move_to_a_site_is_refused_if_its_candidate_is_unfit(is_order) -> None:
    recovery = PlanStatus("quorate recover", "", (), (), None, needs_acceptance=False, token="", node="pg2")
    for member, refusal in (("pg2", replace(FAILURE, member="pg2").refusal), ("pg1", "")):
        plan = switchover_plan(status_with(replace(FAILURE, member=member)), recovery, {"pg2"}, is_order=is_order)
        assert plan.refusal == refusal


@pytest.mark.parametrize(("member", "is_refused"), [("pg2", True), ("", True), ("pg1", False)])
def test_a_drill_is_refused_if_the_failover_would_fail(member, is_refused) -> None:
    guards = evaluate(document(), status_with(replace(FAILURE, member=member)), (), GuardOptions(is_kill=True))
    assert [bool(guard.problem) for guard in guards if guard.name == "failover"] == [is_refused]
