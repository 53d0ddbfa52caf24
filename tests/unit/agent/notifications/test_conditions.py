import json
from dataclasses import replace

import pytest

from agent.configuration.loader import parse
from agent.decision.event_kind import ConditionKind, EventKind
from agent.decision.findings import Finding
from agent.decision.severity import Severity
from agent.decision.view import ServiceState
from agent.notifications.conditions import (
    AlertCondition,
    alert_conditions,
    channel_condition,
    configured_conditions,
    event_notice,
    is_wanted,
    withdrawn_conditions,
)
from agent.notifications.notices import Stage
from agent.reporting.events import Event, Scalar
from agent.reporting.status import GroupStatus, Level, NeedStatus, OtherCheck, OtherNode, RemediationsStatus, StatusDocument, WritesStatus
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import WALL_S, channel_finding, check_status, document, gate_closed

CHECK_NODES = {"pg-alive": frozenset({"pg1", "pg2", "pg3"})}


def condition_of(kind: ConditionKind, status_document: StatusDocument) -> AlertCondition:
    return next(condition for condition in alert_conditions(status_document, CHECK_NODES) if condition.event is kind)


def document_with_group(accepts_writes: bool | None, **changes: object) -> StatusDocument:
    (sample,) = document().groups
    status: GroupStatus = replace(sample, writes=WritesStatus(accepts_writes, "pg1", 42.0, "its service is down"), blocking=(), **changes)  # type: ignore[arg-type]
    return replace(document(), groups=(with_verdict(status, "pg1"),))


def test_write_outage_is_notified_with_the_summary_that_status_shows() -> None:
    condition = condition_of(ConditionKind.NO_WRITES, document_with_group(accepts_writes=False, heirs=("pg2",)))
    assert (condition.is_failing, condition.level) == (True, Level.BAD)
    began = condition.notice(Stage.BEGAN, WALL_S, 42.0)
    assert all(part in began.line for part in ("pg-main", "42 s", "pg1: its service is down", "pg2"))
    assert began.wall_s == WALL_S - 42
    assert condition_of(ConditionKind.AT_RISK, document_with_group(accepts_writes=False)).is_failing is None, (
        "the outage is already notified"
    )
    assert condition_of(ConditionKind.NO_WRITES, document_with_group(accepts_writes=None)).is_failing is None
    over = condition_of(ConditionKind.NO_WRITES, document_with_group(accepts_writes=True)).notice(Stage.OVER, WALL_S, 42.0)
    assert "again on pg1 after 42 s" in over.line


def test_degraded_group_is_at_risk_and_names_the_problem() -> None:
    members = tuple(
        replace(member, healthy=False, problem="it stands still") for member in document().groups[0].members if member.name == "pg2"
    )
    assert members[0].state is ServiceState.STANDBY
    condition = condition_of(ConditionKind.AT_RISK, document_with_group(accepts_writes=True, members=members))
    assert (condition.is_failing, "DEGRADED" in condition.sentence, condition.why) == (True, True, "pg2: it stands still")
    assert condition_of(ConditionKind.AT_RISK, document_with_group(accepts_writes=True, members=())).is_failing is False


def test_failing_check_is_one_condition_however_many_nodes_report_it() -> None:
    unhealthy = check_status(status="unhealthy")
    healthy = check_status()
    others = (
        OtherNode("pg2", 1.0, checks=(OtherCheck("pg-alive", "unhealthy", 9.0, "nobody answers"),)),
        OtherNode("pg3", 1.0),
        OtherNode("pg4", 1.0, checks=(OtherCheck("pg-alive", "unhealthy", 9.0, "of another file"),)),
    )
    condition = condition_of(ConditionKind.CHECK, replace(document(), checks=(unhealthy,), others=others))
    assert (condition.is_failing, condition.sentence, condition.why) == (
        True,
        "pg-alive is unhealthy as seen by pg1 and pg2",
        "pg-alive says so",
    )
    assert (
        condition_of(ConditionKind.CHECK, replace(document(), checks=(healthy,), others=others)).sentence
        == "pg-alive is unhealthy as seen by pg2"
    )
    unreachable = (replace(others[0], heard_s=60.0, silent_s=60.0), OtherNode("pg3"))
    assert condition_of(ConditionKind.CHECK, replace(document(), checks=(healthy,), others=unreachable)).is_failing is False
    assert condition_of(ConditionKind.CHECK, replace(document(), checks=(), others=unreachable)).is_failing is None, (
        "no reachable node runs the check"
    )


@pytest.mark.parametrize(("status", "is_failing"), [("unhealthy", True), ("unknown", None), ("degraded", False), ("healthy", False)])
def test_a_check_without_a_verdict_does_not_resolve_a_page(status: str, is_failing: bool | None) -> None:
    condition = condition_of(ConditionKind.CHECK, replace(document(), checks=(replace(check_status(status=status), severity="critical"),)))
    assert condition.limited_to(Severity.CRITICAL).is_failing is is_failing


def test_gate_that_only_waits_for_its_hold_time_is_not_failing() -> None:
    closed = gate_closed()
    assert condition_of(ConditionKind.GATE, replace(document(), gates=(closed,))).is_failing
    assert condition_of(ConditionKind.GATE, replace(document(), gates=(replace(closed, opens_in_s=60.0),))).is_failing is None
    assert condition_of(ConditionKind.GATE, replace(document(), gates=(replace(closed, state="open"),))).is_failing is False


@pytest.mark.parametrize(("is_reported", "is_failing"), [(True, False), (False, True)])
def test_unknown_gate_is_failing_only_if_a_result_is_missing(is_reported: bool, is_failing: bool) -> None:
    """After a restart, a check with a long interval is unknown for minutes."""
    need = NeedStatus("shop", "unknown", blocks=True, since_wall_s=WALL_S, suggests_rerun=is_reported)
    gate = replace(gate_closed(), state="unknown", needs=(need,))
    conditions = alert_conditions(replace(document(), groups=(), gates=(gate,)), {})
    assert {condition.subject: condition.is_failing for condition in conditions} == {
        gate.name: None,
        f"results for {gate.name}": is_failing,
    }


@pytest.mark.parametrize(("states", "is_failing"), [(("failed", "failed"), True), (("failed", "passed"), False), (("accepted",), False)])
def test_remediations_need_only_one_alertmanager(states: tuple[str, ...], is_failing: bool) -> None:
    results = tuple(Finding("alertmanager_access", "pg1", state, "warning") for state in states)
    conditions = alert_conditions(replace(document(), remediations=RemediationsStatus("", ()), preconditions=results), {})
    assert [condition.is_failing for condition in conditions if condition.subject == "all remediations"] == [is_failing]


def test_reminder_mentions_the_duration_only_once() -> None:
    channel = channel_condition(replace(document(), preconditions=(channel_finding("ops"),)), "ops")
    assert channel.notice(Stage.LASTS, WALL_S, 7300).line.endswith("ops (reminder, unresolved for 2 h): it answered 500")
    writes = condition_of(ConditionKind.NO_WRITES, document_with_group(accepts_writes=False))
    assert writes.notice(Stage.LASTS, WALL_S, 42).sentence.endswith("42 s (reminder)")


def event(kind: EventKind, group: str | None = None, **fields: Scalar) -> Event:
    return Event(1, kind, group, 3, "it says so", WALL_S, fields)


def test_event_notice_names_the_group_node_or_remediation() -> None:
    fenced = event_notice(event(EventKind.SERVICE_FENCED, "main"), "pg1")
    changed = event_notice(event(EventKind.LEADER_CHANGED, "main"), "pg1")
    approval_request = event_notice(event(EventKind.REMEDIATION_ASKS, remediation="shop-hangs", run="7f3a"), "pg1")
    assert fenced is not None
    assert changed is not None
    assert approval_request is not None
    assert (fenced.sentence, changed.sentence) == ("main on pg1: it says so", "main: it says so")
    assert (approval_request.is_urgent, approval_request.subject, approval_request.command) == (
        True,
        "shop-hangs",
        "quorate remediation approve 7f3a",
    )


def test_unneeded_remediations_check_events_and_unsubscribed_events_are_not_notified() -> None:
    assert event_notice(event(EventKind.REMEDIATION_ENDED, remediation="shop-hangs", outcome="over"), "pg1") is None
    assert event_notice(event(EventKind.CHECK_CHANGED), "pg1") is None
    gave_up = event_notice(event(EventKind.REMEDIATION_ENDED, remediation="shop-hangs", outcome="give_up"), "pg1")
    assert gave_up is not None
    assert gave_up.is_urgent
    assert [is_wanted("leader.changed", patterns) for patterns in (("leader.*",), ("*",), ("group.*", "check.changed"))] == [
        True,
        True,
        False,
    ]


def test_only_what_is_no_longer_configured_is_withdrawn() -> None:
    """A starting agent has no status of its groups and backups yet."""
    group = {"engine": "postgres", "members": {"a": {"data_dir": "/pg"}}, "postgres": {"socket_dir": "/run"}, "backups": {"pgbackrest": {}}}
    configuration = parse(json.dumps({"nodes": {"a": {}}, "coordination": {"local": {"path": "/db"}}, "groups": {"main": group}}), "", {})
    selected = {condition.key: condition for condition in configured_conditions(configuration)}
    removed = ["check.changed/removed", "group.no_writes/removed", "gate.changed/removed", "traffic.outage/removed"]
    notified = ("check.changed/main-backup", "group.no_writes/main", *removed)
    assert {condition.key: condition.is_failing for condition in withdrawn_conditions(notified, selected)} == dict.fromkeys(removed, False)
