from dataclasses import replace

import pytest

from agent.decision.group import FenceLayer
from agent.decision.lease import LeaseState, Position
from agent.decision.replication.durability import SyncWait
from agent.decision.view import EndpointView, LeaseView, MemberView, ServiceState, View, VipState, VipView, VoteView
from agent.reporting.findings import with_findings
from agent.reporting.group_status import build_group_status, lag_bytes, position_text, sync_wait_status
from agent.reporting.status import GroupStatus, MemberStatus, Role, SyncWaitStatus
from agent.reporting.usable_roles import usable_roles
from tests.unit.agent.reporting.samples import NOW, leading_view, lease, member, record


def build(view: View, *blocking: str) -> GroupStatus:
    return build_group_status(view, "leading", "Renew when it is due.", "renew", blocking, NOW)


def member_of(view: View, name: str) -> MemberStatus:
    return next(m for m in build(view).members if m.name == name)


def with_member(member_view: MemberView) -> View:
    view = leading_view()
    return replace(view, members={**view.members, member_view.name: member_view})


def test_position_is_formatted_as_timeline_and_lsn() -> None:
    assert position_text(Position(12, 0x1_0300_0148)) == "12/1/3000148"


def test_status_shows_the_leader_and_remaining_lease_time() -> None:
    status = build(leading_view())
    assert (status.leader, status.epoch, status.lease_moved_s) == ("pg1", 3, 0.3)
    assert status.lease_remaining_s == 3.5, "the watchdog's deadline is earlier than the agent's (4 s)"
    assert status.failover_possible
    assert not build(leading_view(), "nobody could").failover_possible


@pytest.mark.parametrize("change", ["another epoch", "no watchdog asked for"])
def test_watchdog_deadline_is_ignored_if_it_does_not_apply(change: str) -> None:
    view = leading_view()
    if change == "another epoch":
        view = replace(view, fences=replace(view.fences, armed_epoch=2))
    else:
        view = replace(view, group=replace(view.group, required_fences=frozenset[FenceLayer]()))
    assert build(view).lease_remaining_s == 4.0


def test_leader_is_still_reported_as_leader_during_a_pause() -> None:
    """The watchdog's last deadline is irrelevant during a pause.

    Regression: load balancers dropped a healthy primary, and an alert reported that the group had no leader.
    """
    view = leading_view()
    long_ago = NOW.after(-600.0)
    assert view.held_lease is not None
    paused = replace(view.held_lease, record=replace(record(), paused=True), confirmed_sent_at=long_ago)
    fences = replace(view.fences, armed_deadline=long_ago.after(5.0))
    view = replace(view, held_lease=paused, fences=replace(fences, paused=True))
    assert build(view).lease_remaining_s == record().terms.ttl_s
    assert usable_roles(view, NOW).leader
    assert not build(replace(view, fences=fences)).lease_remaining_s, "the watchdog is not suspended yet: it would fence"


def test_only_the_lease_holder_reports_the_remaining_lease_time() -> None:
    assert build(replace(leading_view(), node="pg2", held_lease=None)).lease_remaining_s is None


def test_released_or_missing_lease_has_no_leader() -> None:
    vacated = replace(leading_view(), lease=lease(replace(record(), state=LeaseState.VACATED)), held_lease=None)
    assert build(vacated).leader is None
    missing = build(replace(leading_view(), lease=LeaseView(), held_lease=None))
    assert (missing.leader, missing.epoch, missing.votes_needed, missing.lease_moved_s, missing.paused) == (None, None, None, None, False)


def with_vip(member_view: MemberView, *, present: bool, rival: str = "", sentence: str = "") -> MemberView:
    return replace(member_view, vips=(VipView("vip 192.0.2.100", present, rival, sentence=sentence),))


def test_members_are_listed_before_witnesses_with_their_roles() -> None:
    members = build(leading_view()).members
    assert [(m.name, m.role) for m in members] == [("pg1", Role.LEADER), ("pg2", Role.STANDBY), ("edge1", Role.WITNESS)]
    assert all(m.healthy for m in members)
    assert [m.lag_bytes for m in members] == [None, 0x48, None]


@pytest.mark.parametrize(
    ("member_view", "problem"),
    [
        (replace(member("pg2", ServiceState.STANDBY, 1, "pg1"), heartbeat_at=NOW.after(-60)), "agent is unreachable"),
        (member("pg2", ServiceState.DOWN, 1), "PostgreSQL is down"),
        (member("pg2", ServiceState.PRIMARY, 1), "accepts writes but is not the leader"),
        (member("pg2", ServiceState.STANDBY, 1, "pg3"), "not replicating from pg1"),
        (replace(member("pg2", ServiceState.STANDBY, 1, "pg1"), receiving=False), "not streaming from pg1"),
        (replace(member("pg2", ServiceState.STANDBY, 1, "pg1"), receiving=False, is_delayed=True), ""),
        (replace(member("pg2", ServiceState.STANDBY, 1, "pg1"), problem="its disk is full"), "its disk is full"),
        (member("pg1", ServiceState.HUNG, 1), "holds the lease, but PostgreSQL is not responding"),
        (with_vip(member("pg1", ServiceState.PRIMARY, 1), present=False), "vip 192.0.2.100 is not assigned"),
        (with_vip(member("pg1", ServiceState.PRIMARY, 1), present=True, rival="x", sentence="two answer"), "two answer"),
        (with_vip(member("pg2", ServiceState.STANDBY, 1, "pg1"), present=True), "has vip 192.0.2.100 but is not the leader"),
        (replace(member("edge1", ServiceState.UNKNOWN, 1), heartbeat_at=NOW.after(-60)), "agent is unreachable"),
    ],
)
def test_member_problem_is_described(member_view: MemberView, problem: str) -> None:
    status = member_of(with_member(member_view), member_view.name)
    assert (status.healthy, status.problem) == (not problem, problem)


def test_a_standby_of_a_service_needs_no_upstream() -> None:
    view = with_member(replace(member("pg2", ServiceState.STANDBY, 1), upstream=None, receiving=False))
    assert member_of(replace(view, group=replace(view.group, engine="service")), "pg2").healthy


def test_member_whose_shared_settings_differ_from_the_leaders_has_a_problem() -> None:
    def problem_of(*shared: str) -> str:
        view = with_member(replace(leading_view().members["pg2"], shared_settings=shared))
        return member_of(replace(view, lease=lease(replace(record(), shared="ours"))), "pg2").problem

    assert problem_of("new", "ours") == "", "the member's previous settings also count"
    assert "reload" in problem_of("new", "older")


def test_vip_is_healthy_when_present_only_on_the_leader() -> None:
    primary = member("pg1", ServiceState.PRIMARY, 1)
    standby = member("pg2", ServiceState.STANDBY, 1, "pg1")
    member_views = {"pg1": with_vip(primary, present=True), "pg2": with_vip(standby, present=False)}
    members = build(replace(leading_view(), members=member_views)).members[:2]
    assert [m.problem for m in members] == ["", ""]
    assert [[vip.state for vip in m.routes] for m in members] == [[VipState.PRESENT], [VipState.ABSENT]]


def test_member_that_was_never_seen_is_listed() -> None:
    view = leading_view()
    status = member_of(replace(view, members={"pg1": view.members["pg1"]}), "pg2")
    assert (status.state, status.problem, status.position_text, status.heartbeat_age_s) == (
        ServiceState.UNKNOWN,
        "agent has never been seen",
        None,
        None,
    )


def test_lag_is_unknown_across_timelines_and_never_negative() -> None:
    other_timeline = replace(member("pg2", ServiceState.STANDBY, 5, "pg1"), position=Position(1, 5))
    assert lag_bytes(with_member(other_timeline), "pg2", "pg1") is None
    assert lag_bytes(with_member(replace(other_timeline, position=None)), "pg2", "pg1") is None
    ahead = member("pg2", ServiceState.STANDBY, 0x9999999, "pg1")
    assert lag_bytes(with_member(ahead), "pg2", "pg1") == 0


def test_only_votes_of_this_epoch_from_reachable_voters_count() -> None:
    votes = {
        "edge1": VoteView("edge1", 1, 3, down=True, evidence="refused"),
        "pg2": VoteView("pg2", 2, 2, down=True),
        "stranger": VoteView("stranger", 3, 3, down=True),
    }
    view = replace(leading_view(), votes=votes)
    assert {v.voter: v.counts for v in build(view).votes} == {"edge1": True, "pg2": False, "stranger": False}
    after_a_gap = replace(view, coordination=replace(view.coordination, connected_since=NOW))
    assert not any(v.counts for v in build(after_a_gap).votes), "no heartbeat since the gap, so a takeover ignores them too"


def test_sync_wait_status_has_the_standbys_and_the_elapsed_and_remaining_time() -> None:
    wait = SyncWait(("pg2",), NOW.after(-2.0), NOW.after(1.0))
    assert sync_wait_status(wait, NOW) == SyncWaitStatus(("pg2",), 2.0, 1.0)
    assert sync_wait_status(wait, NOW.after(5.0)) == SyncWaitStatus(("pg2",), 7.0, 0.0)
    assert sync_wait_status(None, NOW) is None


def test_fence_status_is_sorted_and_complete() -> None:
    fences = build(leading_view()).fences
    assert fences.standing == fences.required == (FenceLayer.SEAL, FenceLayer.WATCHDOG)
    assert (fences.watchdog_alive, fences.armed_epoch, fences.refused) == (True, 3, "")
    view = leading_view()
    assert build(replace(view, fences=replace(view.fences, kernel_problem="no right"))).fences.kernel_problem == "no right"


def test_the_last_error_is_shown_only_while_its_agent_is_reachable() -> None:
    down = replace(member("pg2", ServiceState.DOWN, 1), last_error="PANIC: no space")
    assert member_of(with_member(down), "pg2").last_error == "PANIC: no space"
    assert member_of(with_member(replace(down, heartbeat_at=NOW.after(-60))), "pg2").last_error == ""


def test_vips_and_endpoints_of_an_unreachable_member_are_unknown() -> None:
    """Its last heartbeat claims the VIP and the DNS record, which may have moved since."""
    member_view = replace(with_vip(member("pg2", ServiceState.PRIMARY, 1), present=True), endpoints=(EndpointView("dns db", 3, here=True),))
    reachable, unreachable = (
        member_of(with_member(candidate), "pg2") for candidate in (member_view, replace(member_view, heartbeat_at=NOW.after(-60)))
    )
    assert (reachable.routes[0].present, reachable.signposts[0].here) == (True, True)
    assert [(vip.name, vip.state, vip.present) for vip in unreachable.routes] == [("vip 192.0.2.100", VipState.UNKNOWN, None)]
    assert unreachable.signposts == (EndpointView("dns db"),)


@pytest.mark.parametrize("present", [True, False])
def test_a_node_that_cannot_write_its_heartbeat_still_knows_its_own_vip(*, present: bool) -> None:
    outdated = replace(with_vip(member("pg1", ServiceState.PRIMARY, 1), present=True), heartbeat_at=NOW.after(-60))
    view = replace(with_member(outdated), vips=(VipView("vip 192.0.2.100", present),))
    assert [vip.present for vip in member_of(view, "pg1").routes] == [present]


def test_an_unverified_route_is_a_warning_and_no_problem() -> None:
    routes = (EndpointView("traefik db", 3, here=True, sentence="no API"), EndpointView("dns db", 3, here=False, sentence="ns2 lags"))
    view = with_member(replace(member("pg1", ServiceState.PRIMARY, 1), endpoints=routes))
    assert with_findings(build_group_status(view, "", "", "", (), NOW)).warnings == ("traefik db: no API",)
    assert member_of(view, "pg1").healthy
