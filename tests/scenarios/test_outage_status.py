"""In every scenario step in which the group accepts no writes, the status must name the cause and the action to take."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from agent.daemon.status_service import complete_status
from agent.decision.decide import Decision
from agent.decision.situation import Situation
from agent.decision.view import ServiceState
from agent.reporting.explanation import build_explanation
from agent.reporting.group_status import build_group_status, sync_wait_status
from agent.reporting.group_watch import GroupWatch
from agent.reporting.status import GroupStatus, Level
from agent.reporting.verdict import WAIT_FOR_FAILOVER, WAIT_FOR_SYNC_SET
from tests.scenarios.reading import Step, load_all, run_scenario

NO_KNOWN_OUTAGE = {
    *(Situation.BLIND, Situation.WITNESSING, Situation.UNFENCED, Situation.FAILSAFE, Situation.LEADING, Situation.STRAY_PRIMARY),
    *(Situation.KEY_LOST, Situation.UNREADABLE, Situation.DIVERGED, Situation.NOT_ADMITTED),
}
"""The situations in which a primary accepts writes, or in which that is unknown."""
LEASE_ENDED = {Situation.VACANT, Situation.EXPIRED}


def status_of(step: Step, decision: Decision) -> GroupStatus:
    """Return the status that the agent would report for this step."""
    view = step.scene.view
    now = step.scene.now
    forecast = decision.forecast
    status = build_group_status(view, decision.situation.value, decision.reason, "", forecast.blocking, now)
    blockers = tuple(reason.blocker.value for reason in forecast.reasons)
    watch = GroupWatch()
    watch.observe(view, decision.sync_wait, now, 0.0)
    return complete_status(
        watch, replace(status, blockers=blockers, sync_wait=sync_wait_status(decision.sync_wait, now)), view, forecast.candidates, now
    )


def outage_steps() -> Iterator[tuple[str, Step, Decision, GroupStatus]]:
    for scenario in load_all():
        for number, (step, decision) in enumerate(run_scenario(scenario)):
            status = status_of(step, decision)
            if status.writes is not None and status.writes.taken is False:
                yield f"{scenario.about} [{number}]", step, decision, status


@pytest.fixture(scope="module")
def outages() -> tuple[tuple[str, Step, Decision, GroupStatus], ...]:
    return tuple(outage_steps())


Outages = tuple[tuple[str, Step, Decision, GroupStatus], ...]


def test_scenarios_cover_every_situation_with_a_write_outage(outages: Outages) -> None:
    assert {decision.situation for _, _, decision, _ in outages} >= set(Situation) - NO_KNOWN_OUTAGE


def test_the_status_names_the_cause_and_what_to_do(outages: Outages) -> None:
    for name, _, decision, status in outages:
        verdict = status.verdict
        assert verdict is not None, name
        is_new = decision.situation is Situation.UNFORMED and not decision.context.view.highest_epoch
        assert verdict.level is (Level.FAIR if is_new else Level.BAD), name
        assert verdict.why, name
        assert verdict.step.words, name
        if decision.context.view.orders:
            assert decision.context.view.orders[0].order.request.command_line("pg-main") in verdict.step.words, name
        elif status.writes.is_promoting:
            assert decision.situation in (Situation.PROMOTING, Situation.REJOINING), name
            assert f"{status.leader} holds the lease and is being promoted" in verdict.why, name
        elif decision.forecast.blocking and status.sync_wait is None:
            assert verdict.step.command.startswith(("quorate ", "systemctl ")), name
            assert decision.forecast.blocking[0] in verdict.why, name
        elif status.writes.for_s < status.writes.failover_s:
            assert verdict.step.words.partition(". Act if")[0] in (WAIT_FOR_FAILOVER.words, WAIT_FOR_SYNC_SET.words), name
        else:
            assert "Automatic recovery is overdue" in verdict.why, name
            assert verdict.step.command.startswith(("quorate ", "systemctl ")), name


def test_explain_reports_current_leader_only_for_a_node_that_can_be_the_primary(outages: Outages) -> None:
    for name, step, decision, _ in outages:
        explanation = build_explanation("pg-main", step.scene.view.node, decision)
        for node, reason in explanation.rejected:
            member = step.scene.view.members.get(node)
            may_lead = decision.situation not in LEASE_ENDED and (member is None or member.state is ServiceState.PRIMARY)
            assert reason != "current leader" or may_lead, f"{name}: {node}"
        assert explanation.heirs or explanation.blocking, name
