import re
from dataclasses import replace

import pytest

from agent.coordination.reading import LONG_AGO_S
from agent.daemon.status_service import complete_status
from agent.decision.event_kind import ConditionKind
from agent.decision.high_water_mark import HighWaterMark, TimedMark
from agent.decision.lease import LeaseState, Position
from agent.decision.view import LeaseView, ServiceState, ServiceView, View
from agent.notifications.conditions import alert_conditions
from agent.reporting.exposition import render
from agent.reporting.group_watch import START_S, GroupWatch
from agent.reporting.lag import MAX_SAMPLES
from agent.reporting.metrics import Metrics
from agent.reporting.status import Level
from agent.reporting.verdict import WAIT_FOR_FAILOVER
from agent.toolkit.instant import observer_elapsed_s
from tests.unit.agent.reporting.samples import NOW, WALL_S, document, leading_view, lease, record, renewed
from tests.unit.agent.reporting.test_write_availability import leader_heartbeat, observation_of_leader, standby_view


def led_by(holder: str, epoch: int) -> View:
    return replace(leading_view(), lease=lease(replace(record(), holder=holder, epoch=epoch)))


def test_leader_change_time_is_set_only_when_a_different_node_takes_over() -> None:
    watch = GroupWatch()
    for view, wall_s, changed in (
        (led_by("pg1", 3), WALL_S, None),
        (replace(led_by("pg1", 3), lease=lease(replace(record(), state=LeaseState.VACATED))), WALL_S + 1, None),
        (led_by("pg1", 4), WALL_S + 2, None),
        (led_by("pg2", 5), WALL_S + 3, WALL_S + 3),
    ):
        watch.observe(view, None, NOW, wall_s)
        assert watch.changed_wall_s == changed


@pytest.mark.parametrize(
    ("mark", "state", "since_s"),
    [
        (HighWaterMark(3, 7), ServiceState.DOWN, 239.5),
        (HighWaterMark(3, 6), ServiceState.DOWN, 239.5),
        (HighWaterMark(3, 5), ServiceState.DOWN, 0.0),
        (HighWaterMark(2, 7), ServiceState.DOWN, 0.0),
        (HighWaterMark(3, 7), ServiceState.PRIMARY, 0.0),
    ],
)
def test_restarted_agent_counts_downtime_from_the_last_renewal_that_it_saw(
    mark: HighWaterMark, state: ServiceState, since_s: float
) -> None:
    """After a power cut on all hosts, no other node knows how long the outage lasted."""
    view = leading_view()
    view = replace(
        view, lease=lease(replace(record(), epoch=3, sequence=7)), service=replace(view.service, state=state, since=None, polled_at=NOW)
    )
    watch = GroupWatch(TimedMark(mark, WALL_S - 240.0))
    writes = watch.observe(view, None, NOW, WALL_S)
    assert (writes.accepts_writes, observer_elapsed_s(writes.since, NOW)) == (state is ServiceState.PRIMARY, since_s)
    assert writes.last_outage is None
    served = replace(renewed(view, NOW.after(5.0)), service=replace(view.service, state=ServiceState.PRIMARY, polled_at=NOW.after(5.0)))
    assert watch.observe(served, None, NOW.after(5.0), WALL_S + 5.0).last_outage == (
        (NOW.after(-since_s), NOW.after(5.0)) if since_s else None
    )


@pytest.mark.parametrize(("state", "expected_s"), [(ServiceState.PRIMARY, [1.5, 2.5, 3.5]), (ServiceState.DOWN, [])])
def test_service_without_renewals_is_noted_once_in_each_period(state: ServiceState, expected_s: list[float]) -> None:
    noted_s = []
    watch = GroupWatch()
    watch.on_served_without_renewal = lambda wall_s: noted_s.append(wall_s - WALL_S)
    for elapsed_s in (step / 2 for step in range(8)):
        view = leading_view()
        now = NOW.after(elapsed_s)
        watch.observe(replace(view, service=replace(view.service, state=state, polled_at=now)), None, now, WALL_S + elapsed_s)
    assert noted_s == expected_s


@pytest.mark.parametrize(
    ("mark", "sequence", "downtime_s"),
    [(HighWaterMark(2, 50), 2, 2.0), (HighWaterMark(2, 50), 3, None), (HighWaterMark(1, 50), 1, None), (HighWaterMark(3, 6), 7, 1.5)],
)
def test_leader_whose_agent_died_just_after_it_wrote_the_lease_counts_from_the_saved_mark(mark, sequence, downtime_s) -> None:
    view = replace(leading_view(), service=ServiceView(ServiceState.STANDBY, polled_at=NOW))
    watch = GroupWatch(TimedMark(mark, WALL_S - 2.0))
    watch.observe(replace(view, lease=lease(replace(record(), epoch=3, sequence=sequence))), None, NOW, WALL_S)
    assert watch.downtime_s(NOW) == downtime_s


@pytest.mark.parametrize(
    ("state", "restart_s", "downtime_s", "ended_s"),
    [
        pytest.param(ServiceState.DOWN, 240.0, 300.0, None, id="it goes on"),
        pytest.param(ServiceState.PRIMARY, 2.0, 0.0, 299.0, id="it has ended during a short restart"),
        pytest.param(ServiceState.PRIMARY, 240.0, 0.0, None, id="its end is unknown"),
    ],
)
def test_restarted_agent_continues_the_outage_that_it_had_seen(state, restart_s, downtime_s, ended_s) -> None:
    view = leading_view()
    service = replace(view.service, state=state, since=None, polled_at=NOW)
    view = replace(view, lease=lease(replace(record(), epoch=3, sequence=7)), service=service, inherited_outage_wall_s=WALL_S - 300)
    watch = GroupWatch(TimedMark(HighWaterMark(3, 7), WALL_S - restart_s))
    watch.observe(view, None, NOW, WALL_S)
    ended = watch.service.last_outage
    assert (watch.downtime_s(NOW), ended and observer_elapsed_s(*ended)) == (downtime_s, ended_s)
    assert watch.outage_start_wall_s == (WALL_S - downtime_s if downtime_s else None)


@pytest.mark.parametrize(("last_state", "expected"), [(ServiceState.PRIMARY, [None, False]), (ServiceState.STANDBY, [])])
def test_agent_that_starts_during_the_first_outage_records_it_if_the_group_has_had_a_primary(
    last_state: ServiceState, expected: list[bool | None]
) -> None:
    """The leader of epoch 1 is dead at first, and then returns with its service down."""
    recorded = []
    watch = GroupWatch()
    watch.on_writes = lambda writes, _interval_s, **_: recorded.append(writes.accepts_writes)
    view = replace(led_by("pg1", 1), node="pg2", held_lease=None, service=ServiceView(ServiceState.DOWN))
    for state, age_s in ((last_state, LONG_AGO_S), (ServiceState.DOWN, 0.0)):
        leader = replace(view.members["pg1"], state=state, heartbeat_at=NOW.after(-age_s))
        watch.observe(replace(view, members={**view.members, "pg1": leader}), None, NOW, WALL_S)
    assert recorded == expected


@pytest.mark.parametrize(("heartbeat_age_s", "expected_s"), [(0.5, 20.5), (LONG_AGO_S, 90.5)])
def test_agent_that_starts_during_an_outage_takes_the_shortest_downtime_that_a_reachable_node_reports(
    heartbeat_age_s: float, expected_s: float
) -> None:
    view = replace(leading_view(), service=ServiceView(ServiceState.DOWN, polled_at=NOW))
    members = {
        "pg2": replace(view.members["pg2"], downtime_s=20.0, heartbeat_at=NOW.after(-heartbeat_age_s)),
        "edge1": replace(view.members["edge1"], downtime_s=90.0, heartbeat_at=NOW.after(-0.5)),
    }
    watch = GroupWatch()
    watch.observe(view, None, NOW, WALL_S)
    assert watch.downtime_s(NOW) is None
    watch.observe(replace(view, members={**view.members, **members}), None, NOW, WALL_S)
    assert watch.downtime_s(NOW) == expected_s
    later = NOW.after(5.0)
    served = replace(view, held_lease=None, service=ServiceView(ServiceState.PRIMARY, polled_at=later))
    assert watch.observe(served, None, later, WALL_S + 5.0).last_outage == (NOW.after(-expected_s), later)
    assert watch.downtime_s(later) == 0.0


def test_starting_agent_ignores_the_outage_of_a_partitioned_witness_while_another_node_sees_service() -> None:
    served = replace(leading_view(), held_lease=None, service=ServiceView(ServiceState.PRIMARY, polled_at=NOW))
    other_watch = GroupWatch()
    other_watch.observe(served, None, NOW, WALL_S)
    view = replace(leading_view(), service=ServiceView(ServiceState.DOWN, polled_at=NOW))
    witness = replace(view.members["edge1"], downtime_s=90.0, heartbeat_at=NOW)
    watch = GroupWatch()
    downtimes_s = []
    for reported_s in (other_watch.downtime_s(NOW), 1.0):
        standby = replace(view.members["pg2"], downtime_s=reported_s, heartbeat_at=NOW)
        watch.observe(replace(view, members={**view.members, "pg2": standby, "edge1": witness}), None, NOW, WALL_S)
        downtimes_s.append(watch.downtime_s(NOW))
    assert downtimes_s == [None, 1.0]


def test_status_includes_the_verdict_and_each_standbys_lag_in_seconds() -> None:
    watch = GroupWatch()
    view = leading_view()
    watch.lag.note(view.members["pg2"].position, NOW.after(-9.0))
    watch.observe(view, None, NOW, WALL_S)
    group = complete_status(watch, document().groups[0], view, ("pg2",), NOW)
    assert group.verdict is not None
    assert "primary: pg1" in group.verdict.sentence
    assert {member.name: member.lag_s for member in group.members} == {"pg1": None, "pg2": 0.4, "edge1": None}
    caught_up = {**view.members, "pg2": replace(view.members["pg2"], position=Position(2, 0x3000148), state=ServiceState.STANDBY)}
    assert [member.lag_s for member in complete_status(watch, group, replace(view, members=caught_up), (), NOW).members] == [
        None,
        0.0,
        None,
    ]


def test_heartbeat_of_unknown_age_is_not_used_for_the_lag() -> None:
    """A new agent treats existing heartbeats as an hour old. Regression: it showed the standbys as an hour behind."""
    watch = GroupWatch()
    view = leading_view()
    old_heartbeat = replace(view.members["pg1"], heartbeat_at=NOW.after(-LONG_AGO_S))
    for second in range(MAX_SAMPLES):  # enough samples for the oldest to count as a lower bound
        moved = replace(old_heartbeat, heartbeat_at=old_heartbeat.heartbeat_at.after(second), position=Position(2, 0x3000148 + second))
        watch.observe(replace(view, members={**view.members, "pg1": moved}), None, NOW, WALL_S)
    assert [member.lag_s for member in complete_status(watch, document().groups[0], view, (), NOW).members] == [None, None, None]


@pytest.mark.parametrize(("published", "cause"), [("out_of_memory", "out_of_memory"), ("", "other"), ("of_a_newer_agent", "other")])
def test_a_primary_that_refuses_writes_is_critical_on_every_node(published: str, cause: str) -> None:
    view = leading_view()
    full = replace(view.members["pg1"], write_refusal="OOM", refusal_cause=published)
    view = replace(view, node="pg2", service=ServiceView(ServiceState.STANDBY), members={**view.members, "pg1": full})
    watch = GroupWatch()
    watch.observe(view, None, NOW, WALL_S)
    group = complete_status(watch, document().groups[0], view, ("pg2",), NOW)
    assert group.verdict is not None
    assert (group.verdict.level, group.verdict.step.words.startswith(WAIT_FOR_FAILOVER.words)) == (Level.BAD, cause == "other")
    text = render(Metrics(), replace(document(), groups=(group,))).decode()
    assert 'quorate_group_writable{group="pg-main"} 0.0' in text
    assert re.findall(r'quorate_group_writes_refused\{cause="(\w+)",group="pg-main"\} 1.0', text) == [cause]


@pytest.mark.parametrize(
    ("last_seen", "sequence", "has_served", "after_s", "is_outage"),
    [
        pytest.param(None, 5, False, START_S - 1, False, id="new"),
        pytest.param(None, 5, False, START_S, True, id="never comes up"),
        pytest.param(None, 5, True, 1, True, id="has worked"),
        pytest.param(TimedMark(HighWaterMark(1, 2), WALL_S), 5, False, 1, True, id="restarted"),
        pytest.param(None, 9000, False, 1, True, id="old group, new state directory"),
    ],
)
def test_only_a_new_group_has_time_for_its_first_write(last_seen, sequence, has_served, after_s, is_outage) -> None:
    view = replace(leading_view(), lease=lease(replace(record(), epoch=1, sequence=sequence)), held_lease=None, members={})
    down = replace(view, service=ServiceView(ServiceState.DOWN))
    watch = GroupWatch(last_seen)
    watch.observe(view if has_served else down, None, NOW, WALL_S)
    watch.observe(down, None, NOW.after(after_s), WALL_S + after_s)
    group = complete_status(watch, document().groups[0], down, (), NOW.after(after_s))
    status = replace(document(), groups=(group,))
    pages = [condition.is_failing for condition in alert_conditions(status, {}) if condition.event is ConditionKind.NO_WRITES]
    alerts = 'quorate_group_writable{group="pg-main"} 0.0' in render(Metrics(), status).decode()
    assert (group.verdict.level, any(pages), alerts) == (Level.BAD if is_outage else Level.FAIR, is_outage, is_outage)


def test_member_is_slow_to_start_only_if_one_start_lasts() -> None:
    watch = GroupWatch()
    view = leading_view()
    results = []
    for after_s, state in ((0, "starting"), (1, "standby"), (START_S, "starting"), (2 * START_S, "starting")):
        now = NOW.after(after_s)
        member = replace(view.members["pg2"], state=ServiceState(state), heartbeat_at=now)
        watch.observe(replace(view, members={"pg2": member}), None, now, WALL_S + after_s)
        results.append(watch.is_slow_to_start("pg2", now))
    assert results == [False, False, False, True]


@pytest.mark.parametrize(("highest_epoch", "is_contacted", "accepts_writes"), [(3, False, False), (3, True, None), (0, False, None)])
def test_node_that_boots_without_its_coordinator_reports_an_outage(highest_epoch: int, is_contacted: bool, accepts_writes) -> None:
    view = leading_view()
    service = replace(view.service, state=ServiceState.STANDBY)
    view = replace(view, lease=LeaseView(), held_lease=None, members={}, observation=None, service=service, highest_epoch=highest_epoch)
    watch = GroupWatch()
    assert watch.observe(view, None, NOW, WALL_S).accepts_writes is None
    later = NOW.after(30)
    writes = watch.observe(replace(view, seen_writing={"pg2": later.after(-1)} if is_contacted else {}), None, later, WALL_S + 30)
    assert (writes.accepts_writes, writes.since) == (accepts_writes, NOW)


@pytest.mark.parametrize(("first_state", "accepts_writes"), [(ServiceState.STANDBY, True), (ServiceState.PRIMARY, False)])
def test_report_of_a_standby_begins_an_outage_only_after_a_report_of_the_promotion(first_state, accepts_writes) -> None:
    watch = GroupWatch()
    assert watch.observe(standby_view(members=leader_heartbeat(first_state, age_s=0.5)), None, NOW, WALL_S).accepts_writes
    newer_than_the_probe = standby_view(members=leader_heartbeat(ServiceState.STANDBY, age_s=0.0))
    assert watch.observe(newer_than_the_probe, None, NOW, WALL_S).accepts_writes is accepts_writes


@pytest.mark.parametrize(
    ("incarnation", "seen_ago_s", "downtime_s"),
    [
        pytest.param("rebooted", 3.5, 3.0, id="the host has rebooted"),
        pytest.param("pg1-life", 3.5, 0.0, id="the same agent reports a crash at once"),
        pytest.param("rebooted", 60.0, 0.0, id="the probes have been inconclusive for long"),
    ],
)
def test_outage_that_a_restarted_leader_reports_began_after_the_last_probe(incarnation, seen_ago_s, downtime_s) -> None:
    """The last heartbeat of the dead host was read late, and made the probes that timed out inconclusive."""
    watch = GroupWatch()
    for age_s in (4.0, 3.0, 2.0, 1.0):
        view = standby_view(members=leader_heartbeat(ServiceState.PRIMARY, age_s=age_s), observation=None)
        assert watch.observe(view, None, NOW.after(-age_s), WALL_S - age_s).accepts_writes
    members = leader_heartbeat(ServiceState.DOWN, age_s=0.0)
    members["pg1"] = replace(members["pg1"], incarnation=incarnation)
    view = standby_view(members=members, observation=observation_of_leader(writable=None), seen_writing={"pg1": NOW.after(-seen_ago_s)})
    watch.observe(view, None, NOW, WALL_S)
    assert (watch.service.accepts_writes, watch.downtime_s(NOW)) == (False, downtime_s)
