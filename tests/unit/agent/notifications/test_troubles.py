from __future__ import annotations

from dataclasses import replace

from agent.decision.event_kind import ConditionKind, EventKind
from agent.decision.view import ServiceState
from agent.notifications.notices import Stage
from agent.notifications.troubles import AlertCondition, alert_conditions, channel_condition, event_notice, is_wanted
from agent.reporting.events import Event, Scalar
from agent.reporting.status import GroupStatus, Level, OtherCheck, OtherNode, StatusDocument, WritesStatus
from agent.reporting.verdict import with_verdict
from tests.unit.agent.reporting.samples import WALL_S, check_status, document, gate_closed

PLACES = {"pg-alive": frozenset({"pg1", "pg2", "pg3"})}


def one(event: ConditionKind, seen: StatusDocument) -> AlertCondition:
    return next(each for each in alert_conditions(seen, PLACES) if each.event is event)


def group(taken: bool | None, **changed: object) -> StatusDocument:
    (given,) = document().groups
    told: GroupStatus = replace(given, writes=WritesStatus(taken, "pg1", 42.0, "its service is down"), blocking=(), **changed)  # type: ignore[arg-type]
    return replace(document(), groups=(with_verdict(told, "pg1"),))


def test_a_group_without_writes_is_told_as_status_begins() -> None:
    seen = one(ConditionKind.NO_WRITES, group(taken=False, heirs=("pg2",)))
    assert (seen.is_failing, seen.level) == (True, Level.BAD)
    began = seen.notice(Stage.BEGAN, WALL_S, 42.0)
    assert all(part in began.line for part in ("pg-main", "42 s", "pg1: its service is down", "pg2"))
    assert began.wall_s == WALL_S - 42
    assert one(ConditionKind.AT_RISK, group(taken=False)).is_failing is None, "the outage is already notified"
    assert one(ConditionKind.NO_WRITES, group(taken=None)).is_failing is None
    over = one(ConditionKind.NO_WRITES, group(taken=True)).notice(Stage.OVER, WALL_S, 42.0)
    assert "again on pg1 after 42 s" in over.line


def test_what_needs_a_look_by_day_says_what_it_is() -> None:
    members = tuple(replace(each, healthy=False, problem="it stands still") for each in document().groups[0].members if each.name == "pg2")
    assert members[0].state is ServiceState.STANDBY
    seen = one(ConditionKind.AT_RISK, group(taken=True, members=members))
    assert (seen.is_failing, "DEGRADED" in seen.sentence, seen.why) == (True, True, "pg2: it stands still")
    assert one(ConditionKind.AT_RISK, group(taken=True, members=())).is_failing is False


def test_a_check_is_one_trouble_however_many_nodes_find_it() -> None:
    ill = check_status(status="unhealthy")
    well = check_status()
    others = (
        OtherNode("pg2", 1.0, checks=(OtherCheck("pg-alive", "unhealthy", 9.0, "nobody answers"),)),
        OtherNode("pg3", 1.0),
        OtherNode("pg4", 1.0, checks=(OtherCheck("pg-alive", "unhealthy", 9.0, "of another file"),)),
    )
    seen = one(ConditionKind.CHECK, replace(document(), checks=(ill,), others=others))
    assert (seen.is_failing, seen.sentence, seen.why) == (True, "pg-alive is unhealthy as seen by pg1 and pg2", "pg-alive says so")
    assert one(ConditionKind.CHECK, replace(document(), checks=(well,), others=others)).sentence == "pg-alive is unhealthy as seen by pg2"
    silent = (replace(others[0], heard_s=60.0, silent_s=60.0), OtherNode("pg3"))
    assert one(ConditionKind.CHECK, replace(document(), checks=(well,), others=silent)).is_failing is False
    assert one(ConditionKind.CHECK, replace(document(), checks=(), others=silent)).is_failing is None, "no reachable node runs the check"


def test_a_gate_that_only_waits_for_its_time_is_no_trouble() -> None:
    closed = gate_closed()
    assert one(ConditionKind.GATE, replace(document(), gates=(closed,))).is_failing
    assert one(ConditionKind.GATE, replace(document(), gates=(replace(closed, opens_in_s=60.0),))).is_failing is None
    assert one(ConditionKind.GATE, replace(document(), gates=(replace(closed, state="open"),))).is_failing is False


def test_what_lasts_says_so_with_its_time_once() -> None:
    channel = channel_condition("pg1", "ops", "it answered 500")
    assert channel.notice(Stage.LASTS, WALL_S, 7300).line.endswith("ops (reminder, unresolved for 2 h): it answered 500")
    writes = one(ConditionKind.NO_WRITES, group(taken=False))
    assert writes.notice(Stage.LASTS, WALL_S, 42).sentence.endswith("42 s (reminder)")


def event(kind: EventKind, group: str | None = None, **fields: Scalar) -> Event:
    return Event(1, kind, group, 3, "it says so", WALL_S, fields)


def test_events_say_where_they_happened() -> None:
    fenced = event_notice(event(EventKind.SERVICE_FENCED, "main"), "pg1")
    changed = event_notice(event(EventKind.LEADER_CHANGED, "main"), "pg1")
    asks = event_notice(event(EventKind.REMEDIATION_ASKS, remediation="shop-hangs", run="7f3a"), "pg1")
    assert fenced is not None
    assert changed is not None
    assert asks is not None
    assert (fenced.sentence, changed.sentence) == ("main on pg1: it says so", "main: it says so")
    assert (asks.is_urgent, asks.subject, asks.command) == (True, "shop-hangs", "quorate remediation approve 7f3a")


def test_nobody_hears_of_what_was_not_needed_nor_twice_of_a_check() -> None:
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
