from dataclasses import replace

from agent.decision.findings import WRONG_ROUTE, Source, fault
from agent.decision.view import EndpointView, ServiceState, VipView
from agent.engines.sentinel.rules import PollOutcome, RedisView, SentinelView, evaluate
from agent.engines.sentinel.status import SentinelSnapshot, explanation_of, serves_of, service_of, status_of, writes_of
from agent.reporting.status import GroupStatus, Role, StatusDocument, from_json, to_json
from agent.reporting.write_availability import next_availability
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.unit.agent.reporting.samples import document

NOW = Instant(100 * NANOSECONDS, 100 * NANOSECONDS)
MEMBERS = {"a:1": "r1", "b:1": "r2"}
INSTANCES = tuple(RedisView(address, is_down=False, is_linked=True, priority=100, offset_bytes=0, last_reply_s=0.2) for address in MEMBERS)
VIEW = SentinelView("s1:1", PollOutcome.RESPONDED, NOW, NOW, master="a:1", epoch=3, instances=INSTANCES)
REFUSING_VIEW = SentinelView("s2:1", PollOutcome.REJECTED, NOW, NOW, "it refuses connections", master="a:1")


def make_snapshot(
    *views: SentinelView, node: str = "r1", remaining_s: float | None = 4.0, vips: tuple[VipView, ...] = ()
) -> SentinelSnapshot:
    views = views or (VIEW,)
    return SentinelSnapshot("cache", node, MEMBERS, ("eye",), views, evaluate(views, MEMBERS, None, NOW), vips, remaining_s)


def group_status(snapshot: SentinelSnapshot, now: Instant = NOW) -> GroupStatus:
    return status_of(snapshot, next_availability(None, writes_of(snapshot, now)), now)


def test_group_status_has_leader_members_and_sentinels_and_round_trips_as_json() -> None:
    status = group_status(make_snapshot(vips=(VipView("vip x", present=True),)), NOW.after(1))
    assert (status.leader, status.epoch, status.situation, status.lease_remaining_s) == ("r1", 3, "agreed", 4.0)
    assert [(member.name, member.role, member.state, member.healthy) for member in status.members] == [
        ("r1", Role.LEADER, ServiceState.PRIMARY, True),
        ("r2", Role.STANDBY, ServiceState.STANDBY, True),
        ("eye", Role.WITNESS, ServiceState.UNKNOWN, True),
    ]
    assert (status.members[1].upstream, status.members[1].receiving) == ("r1", True)
    assert (status.sentinels[0].agrees, status.sentinels[0].age_s) == (True, 1.0)
    status_document: StatusDocument = replace(document(), groups=(status,))
    assert from_json(to_json(status_document)) == status_document


def test_unreachable_sentinel_shows_only_its_problem() -> None:
    (_, refusing) = group_status(make_snapshot(VIEW, REFUSING_VIEW), NOW).sentinels
    assert (refusing.answers, refusing.agrees, refusing.master, refusing.epoch, refusing.problem) == (
        False,
        False,
        None,
        None,
        "it refuses connections",
    )


def test_member_problems_are_described() -> None:
    down = replace(VIEW, instances=(INSTANCES[0], replace(INSTANCES[1], is_down=True)))
    assert group_status(make_snapshot(down), NOW).members[1].problem == "the Sentinels cannot reach it"
    unlinked = replace(VIEW, instances=(INSTANCES[0], replace(INSTANCES[1], is_linked=False)))
    assert group_status(make_snapshot(unlinked), NOW).members[1].problem == "its link to the master is down"
    unknown = replace(VIEW, instances=INSTANCES[:1])
    assert "no Sentinel lists it" in group_status(make_snapshot(unknown), NOW).members[1].problem
    stray = make_snapshot(node="r2", remaining_s=None, vips=(VipView("vip x", present=True),))
    assert group_status(stray, NOW).members[1].problem == "it holds vip x but is not the master's host"
    missing = make_snapshot(vips=(VipView("vip x", present=False),))
    assert group_status(missing, NOW).members[0].problem == "vip x is not assigned"


def test_explanation_lists_the_candidates_or_what_blocks_a_failover() -> None:
    explained = explanation_of(make_snapshot())
    assert (explained.failover_possible, explained.heirs, explained.rejected) == (True, ("r2",), ())
    down = explanation_of(make_snapshot(replace(VIEW, instances=INSTANCES[:1])))
    assert (down.failover_possible, down.blocking) == (False, ("no replica is eligible for promotion",))


def test_node_reports_a_leader_or_replica_role_only_while_its_server_is_usable() -> None:
    assert serves_of(make_snapshot()).leader
    assert serves_of(make_snapshot(node="r2", remaining_s=None)).replica
    dead = replace(VIEW, instances=(replace(INSTANCES[0], is_down=True), INSTANCES[1]))
    assert group_status(make_snapshot(dead), NOW).lease_remaining_s is None
    for snapshot in (
        make_snapshot(dead),
        make_snapshot(remaining_s=None),
        make_snapshot(node="eye", remaining_s=None),
        make_snapshot(REFUSING_VIEW, node="r2", remaining_s=None),
    ):
        served = serves_of(snapshot)
        assert (served.leader, served.replica) == (False, False)
        assert served.sentence


def test_status_shows_whether_the_master_accepts_writes() -> None:
    healthy = group_status(make_snapshot())
    assert (healthy.writes.taken, healthy.writes.node, healthy.heirs) == (True, "r1", ("r2",))  # type: ignore[union-attr]
    assert healthy.verdict is not None
    assert healthy.verdict.sentence == "cache: healthy (primary: r1)"
    dead = group_status(make_snapshot(replace(VIEW, instances=(replace(INSTANCES[0], is_down=True), INSTANCES[1])))).verdict
    assert dead is not None
    assert dead.line.startswith("cache: WRITE OUTAGE for 0 s; r1: the Sentinels cannot reach it")
    assert group_status(make_snapshot(REFUSING_VIEW)).writes.taken is None  # type: ignore[union-attr]


def test_lasting_problem_of_a_route_degrades_the_group_and_a_warning_does_not() -> None:
    snapshot = replace(make_snapshot(), endpoints=(EndpointView("traefik db", 3, here=True, sentence="no API"),))
    unverified = group_status(snapshot)
    assert (unverified.warnings, unverified.members[0].healthy) == (("traefik db: no API",), True)
    faults = (fault(Source.ROUTE, WRONG_ROUTE, "wrong", node="r1"),)
    assert [member.problem for member in group_status(replace(snapshot, route_faults=faults)).members] == ["wrong", "", ""]


def test_downtime_lasts_from_the_last_reply_until_sentinel_names_the_new_master() -> None:
    failing_over = replace(VIEW, is_failing_over=True, instances=(replace(INSTANCES[0], last_reply_s=30.5), INSTANCES[1]))
    before = make_snapshot(failing_over)
    observation = service_of(before, writes_of(before, NOW), None)
    assert (observation.accepts_writes, observation.stopped_at) == (False, NOW.after(-30))
    after = make_snapshot(replace(failing_over, master="b:1"))
    assert service_of(after, writes_of(after, NOW), None).accepts_writes, "Sentinel only reconfigures the replicas now"


def test_master_that_only_one_sentinel_cannot_reach_accepts_writes() -> None:
    disconnected = replace(VIEW, name="s2:1", queried_at=NOW.after(0.1), instances=(replace(INSTANCES[0], is_down=True), INSTANCES[1]))
    assert writes_of(make_snapshot(VIEW, disconnected), NOW).accepts_writes is True
    assert writes_of(make_snapshot(disconnected), NOW).accepts_writes is False
