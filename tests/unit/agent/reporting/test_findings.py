from dataclasses import replace

import pytest

from agent.decision.findings import Finding, Source, fault
from agent.decision.preconditions import PreconditionReport
from agent.decision.view import EndpointView
from agent.jobs.drills.guards import GuardOptions, evaluate
from agent.notifications.conditions import alert_conditions, withdrawn_conditions
from agent.notifications.dedup import ChannelTiming, NotifierInput, due_notices, update_observations
from agent.notifications.notices import build_message, merge_messages
from agent.reporting.group_status import build_group_status
from agent.reporting.orders import PlanStatus
from agent.reporting.site_switchover import switchover_plan
from agent.reporting.status import Level, Step
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import NOW, WALL_S, at, document, group_status, leading_view

FAILURE = Finding("port", "pg2", "failed", "critical", sentence="it is closed", consequence="it would fail", remedy="Open it")
ARCHIVE = fault(Source.SERVER, "archiving_failed", "it cannot archive")
UNCONFIRMED_ROUTE = {"endpoints": (EndpointView("dns db", 3),)}


def status_of(**changes):
    """Return pg1's status after these changes to the members' heartbeats."""
    view = leading_view()
    view = replace(view, members={name: replace(member, **changes.get(name, {})) for name, member in view.members.items()})
    built = build_group_status(view, "", "", "", (), NOW)
    return with_verdict(replace(group_status(), members=built.members, findings=built.findings), "pg1")


def reports(finding):
    return {"preconditions": PreconditionReport((finding,))}


def status_with(finding, age_s=0.0):
    return status_of(pg2={**reports(finding), "heartbeat_at": NOW.after(-age_s)})


def test_a_critical_failure_on_another_node_degrades_the_group_and_is_notified() -> None:
    group = status_with(FAILURE)
    assert (group.verdict.level, group.verdict.why, group.verdict.step) == (Level.FAIR, "it is closed, so it would fail", Step("Open it"))
    conditions = alert_conditions(replace(document(), groups=(group,)), {})
    assert [(entry.is_failing, entry.why) for entry in conditions if entry.key == "group.at_risk/pg-main"] == [(True, group.verdict.why)]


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
    assert [finding.key for finding in status_with(FAILURE, age_s=60.0).findings] == ["member_unhealthy pg2"]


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


def test_the_same_finding_on_several_nodes_is_shown_once_with_their_names() -> None:
    on_edge = replace(FAILURE, node="edge1", sentence="edge1 has it closed")
    group = status_of(pg1={"findings": (ARCHIVE,)}, pg2={"findings": (ARCHIVE,), **reports(FAILURE)}, edge1=reports(on_edge))
    assert group.verdict.why == "pg1, pg2: it cannot archive (and 1 more)"
    assert group.problems == ("it is closed (also on edge1), so it would fail. Open it",)
    assert [(member.healthy, member.problem) for member in group.members] == [(False, ARCHIVE.sentence)] * 2 + [(True, "")]
    assert [finding.defeats_failover for finding in group.findings] == [False, False, True, True]


class Channel:
    """Decides once a second what one channel is told."""

    def __init__(self):
        self.now_s = 0
        self.observed = {}
        self.notified = {}
        self.messages = []

    def watch(self, duration_s, group):
        """Return the stage and cause of each notice, for each message that is sent while the group has this status."""
        first = len(self.messages)
        current = {condition.key: condition for condition in alert_conditions(replace(document(), groups=(group,), gates=()), {})}
        for _ in range(duration_s):
            self.now_s += 1
            now = at(self.now_s)
            conditions = current | {condition.key: condition for condition in withdrawn_conditions(self.notified, current)}
            self.observed = update_observations(self.observed, conditions.values(), now)
            inputs = NotifierInput("pg1", frozenset(), conditions, self.observed, self.notified, now, WALL_S + self.now_s)
            if due := due_notices(ChannelTiming(10.0, 1000.0), inputs, ()):
                kept = {key: entry for key, entry in self.notified.items() if entry[0] == due.notified.get(key)}
                self.notified = {key: (problem, now) for key, problem in due.notified.items()} | kept
                self.messages.append(build_message("id", "pg1", inputs.wall_s, "", due.notices))
        return [[(notice.stage.value, notice.why) for notice in message.notices] for message in self.messages[first:]]


def test_a_new_finding_is_notified_beside_an_older_one_and_resolved_only_by_a_pass() -> None:
    channel = Channel()
    old = {"findings": (ARCHIVE,)}
    both = status_of(pg1=old, pg2=reports(FAILURE))
    assert channel.watch(100, status_of(pg1=old)) == [[("began", "pg1: it cannot archive")]]
    assert channel.watch(100, both) == [[("began", FAILURE.problem)]]
    assert len(merge_messages(tuple(channel.messages)).notices) == 2
    assert channel.watch(1100, both) == [[("lasts", both.verdict.why), ("lasts", FAILURE.problem)]]
    assert channel.watch(100, status_of(pg1=old, pg2=reports(FAILURE.as_unknown(is_pending=True)))) == []
    assert channel.watch(100, status_of(pg1=old)) == [[("lasts", "pg1: it cannot archive")]]
    assert channel.messages[-1].notices[0].finding == "port"
    assert channel.watch(100, both) == [[("began", FAILURE.problem)]]
    assert channel.watch(100, status_of()) == [[("over", "")]]
    assert channel.notified == {}
    assert len(merge_messages(tuple(channel.messages)).notices) == 1
    assert {(notice.event, notice.subject) for message in channel.messages for notice in message.notices} == {("group.at_risk", "pg-main")}


def test_a_route_in_its_grace_period_is_neither_healthy_nor_notified_nor_resolved() -> None:
    channel = Channel()
    unconfirmed = status_of(pg1=UNCONFIRMED_ROUTE)
    assert unconfirmed.verdict.level is Level.UNKNOWN
    assert channel.watch(2, status_with(FAILURE)) + channel.watch(100, unconfirmed) + channel.watch(1, status_of()) == []
    assert len(channel.watch(100, status_with(FAILURE))) == 1
    assert channel.watch(1, status_of()) + channel.watch(100, unconfirmed) == []
    assert channel.watch(11, status_of()) == [[("over", "")]]


def test_a_finding_that_stays_pending_is_notified() -> None:
    finding = replace(FAILURE, since_wall_s=WALL_S - 60).as_unknown(is_pending=True)
    assert Channel().watch(100, status_with(finding)) == [[("began", FAILURE.sentence)]]
