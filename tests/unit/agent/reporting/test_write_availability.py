from dataclasses import replace

import pytest

from agent.decision.lease import LeaseState
from agent.decision.replication.durability import SyncWait
from agent.decision.view import MemberView, Observation, PrimarySighting, ServiceState, ServiceView, View, VoteView
from agent.reporting.write_availability import WriteAvailability, WriteObservation, next_availability, observe_writes
from agent.toolkit.instant import Instant
from tests.unit.agent.reporting.samples import NOW, leading_view, member


def standby_view(**changes: object) -> View:
    """Return the same group as seen by pg2, a standby of pg1."""
    standby = ServiceView(ServiceState.STANDBY, polled_at=NOW.after(-0.1))
    view = replace(leading_view(), node="pg2", service=standby, held_lease=None, observation=observation_of_leader(writable=True))
    return replace(view, **changes)  # type: ignore[arg-type]


def observation_of_leader(*, writable: bool | None, since_s: float = 0.2) -> Observation:
    return Observation("pg1", 3, writable, NOW.after(-0.1), NOW.after(-since_s), "pg1 does not answer")


def leader_heartbeat(state: ServiceState, refuses: str = "", age_s: float = 0.05) -> dict[str, MemberView]:
    leader = replace(member("pg1", state, 1), heartbeat_at=NOW.after(-age_s), write_refusal=refuses)
    return {**leading_view().members, "pg1": leader}


def observed_writes(view: View, wait: SyncWait | None = None) -> tuple[bool | None, str | None, str]:
    result = observe_writes(view, wait, NOW)
    return result.accepts_writes, result.node, result.sentence


def test_leader_determines_writability_from_its_own_server() -> None:
    view = leading_view()
    assert observed_writes(view) == (True, "pg1", "")
    full = replace(view, service=replace(view.service, write_refusal="the disk of /data is full"))
    assert observed_writes(full) == (False, "pg1", "the disk of /data is full")
    is_writable, _, reason = observed_writes(view, SyncWait(("pg2",), NOW.after(-1.0), NOW.after(2.0)))
    assert (is_writable, "standby pg2" in reason) == (False, True)
    assert observed_writes(replace(view, service=ServiceView(ServiceState.CRASHED)))[:2] == (False, "pg1")


def test_standby_uses_its_own_probe_and_the_leaders_heartbeat() -> None:
    assert observed_writes(standby_view()) == (True, "pg1", "")
    assert observed_writes(standby_view(members=leader_heartbeat(ServiceState.CRASHED))) == (False, "pg1", "PostgreSQL has crashed")
    assert observed_writes(standby_view(members=leader_heartbeat(ServiceState.PRIMARY, "its disk is full"))) == (
        False,
        "pg1",
        "its disk is full",
    )
    assert observed_writes(standby_view(observation=observation_of_leader(writable=False))) == (False, "pg1", "pg1 does not answer")


@pytest.mark.parametrize(("state", "age_s", "accepts_writes"), [("standby", 0.9, True), ("standby", 0.0, False), ("starting", 0.9, False)])
def test_probe_outweighs_a_heartbeat_from_before_the_promotion(state, age_s, accepts_writes) -> None:
    view = standby_view(members=leader_heartbeat(ServiceState(state), age_s=age_s), observation=observation_of_leader(writable=True))
    assert observed_writes(view)[0] is accepts_writes


@pytest.mark.parametrize(("after_s", "accepts_writes"), [(0.0, None), (6.0, False)])
def test_silent_agent_of_a_service_is_an_outage_only_after_the_ttl(after_s, accepts_writes) -> None:
    now = NOW.after(after_s)
    view = standby_view(observation=replace(observation_of_leader(writable=False), probed_at=now))
    view = replace(view, group=replace(view.group, engine="service"))
    assert observe_writes(view, None, now).accepts_writes is accepts_writes


def test_node_that_alone_cannot_reach_the_primary_trusts_the_leaders_heartbeat() -> None:
    partitioned = standby_view(
        observation=observation_of_leader(writable=False, since_s=3.0), members=leader_heartbeat(ServiceState.PRIMARY)
    )
    assert observed_writes(partitioned)[0] is False, "no other voter sees it accept writes"
    members = {name: replace(each, sightings=(PrimarySighting("pg1", 3, 0.1),)) for name, each in partitioned.members.items()}
    partitioned = replace(partitioned, members=members)
    assert observed_writes(partitioned) == (True, "pg1", "")
    votes = {name: VoteView(name, 1, 3, down=True) for name in ("pg2", "edge1")}
    assert observed_writes(replace(partitioned, votes=votes))[0] is False, "a majority cannot use the primary"


def test_heartbeat_older_than_the_failed_probe_is_ignored() -> None:
    last_heartbeat = leader_heartbeat(ServiceState.PRIMARY, age_s=0.4)
    assert observed_writes(standby_view(observation=observation_of_leader(writable=False, since_s=0.3), members=last_heartbeat))[0] is False


def test_group_without_a_leader_is_not_writable_unless_a_member_reports_primary() -> None:
    lease = leading_view().lease
    assert lease.record is not None
    vacated = replace(lease, record=replace(lease.record, state=LeaseState.VACATED))
    no_leader = standby_view(lease=vacated, members={}, observation=None)
    assert observed_writes(no_leader) == (False, None, "no member holds the lease")
    assert observed_writes(replace(no_leader, members=leader_heartbeat(ServiceState.PRIMARY)))[:2] == (True, "pg1")


def test_writability_is_unknown_before_bootstrap_if_a_member_is_unreachable() -> None:
    not_bootstrapped = standby_view(lease=replace(leading_view().lease, record=None), members={}, observation=None)
    assert observed_writes(not_bootstrapped) == (None, "pg1", "agent is unreachable")


def at(second: float) -> Instant:
    return NOW.after(second)


def test_write_outage_lasts_from_the_last_write_to_the_next() -> None:
    writes = None
    for second, taken, node in ((0, True, "pg1"), (1, True, "pg1"), (2, False, "pg1"), (3, None, "pg1"), (4, False, None)):
        writes = next_availability(writes, WriteObservation(node, at(second), accepts_writes=taken))
    assert (writes.accepts_writes, writes.since, writes.last_outage) == (False, at(1), None)
    expected = WriteAvailability(
        accepts_writes=True, node="pg2", since=at(9), last_write_at=at(9), last_outage=(at(1), at(9)), last_writer="pg2"
    )
    writes = next_availability(writes, WriteObservation("pg2", at(9), accepts_writes=True))
    assert writes == expected
    assert next_availability(writes, WriteObservation("pg2", at(10), accepts_writes=True)).since == at(9)


def test_outage_counts_from_the_first_observation_if_no_write_was_seen() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(5), accepts_writes=False))
    assert next_availability(writes, WriteObservation("pg1", at(8), accepts_writes=False)).since == at(5)


def test_outage_starts_at_the_crash_time_that_the_agent_reports() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(1), accepts_writes=True))
    writes = next_availability(writes, WriteObservation("pg1", at(4), "PostgreSQL has crashed", at(3), accepts_writes=False))
    assert writes.since == at(3)
    assert next_availability(writes, WriteObservation("pg2", at(6), accepts_writes=True)).last_outage == (at(3), at(6))


@pytest.mark.parametrize(("seen_s", "start_s"), [(-1.1, -0.1), (-2.1, -1.6)], ids=["refused", "timed out"])
def test_first_failed_probe_dates_the_outage(seen_s: float, start_s: float) -> None:
    view = standby_view(observation=observation_of_leader(writable=False, since_s=0.1), seen_writing={"pg1": at(seen_s)})
    assert observe_writes(view, None, NOW).stopped_at == at(start_s)


@pytest.mark.parametrize("state", [ServiceState.PRIMARY, ServiceState.CRASHED])
def test_heartbeat_that_arrives_after_a_stall_does_not_shorten_the_outage(state: ServiceState) -> None:
    view = standby_view(observation=replace(observation_of_leader(writable=True), probed_at=at(-8)), members=leader_heartbeat(state))
    writes = next_availability(None, WriteObservation("pg1", at(-8), accepts_writes=True))
    writes = next_availability(writes, observe_writes(view, None, NOW))
    assert next_availability(writes, WriteObservation("pg1", at(1), accepts_writes=False)).since == at(-7)


@pytest.mark.parametrize(("seen_s", "evidence_s"), [(2.0, 1.0), (30.0, 0.05)], ids=["the probes have just stopped", "long ago"])
def test_heartbeat_that_is_read_late_does_not_shorten_the_outage(seen_s: float, evidence_s: float) -> None:
    """A read of the coordinator hangs if the dead host was its server. The probes at first allow for an overload."""
    view = standby_view(observation=observation_of_leader(writable=None), members=leader_heartbeat(ServiceState.PRIMARY))
    view = replace(view, group=replace(view.group, renew_s=1.0), seen_writing={"pg1": NOW.after(-seen_s)})
    observed = observe_writes(view, None, NOW)
    assert (observed.accepts_writes, observed.at) == (True, NOW.after(-evidence_s))


def test_one_heartbeat_against_a_failed_probe_does_not_end_an_outage() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(0), accepts_writes=False))
    for second, expected in ((5, False), (5, False), (6, True)):
        writes = next_availability(writes, WriteObservation("pg1", at(second), accepts_writes=True, is_contested=True))
        assert writes.accepts_writes is expected


def test_one_heartbeat_against_a_failed_probe_does_not_end_a_doubt() -> None:
    """A service's failed probes are inconclusive at first, and its last heartbeat is read after the coordinator's election."""
    writes = next_availability(None, WriteObservation("pg1", at(0), accepts_writes=True))
    writes = next_availability(writes, WriteObservation("pg1", at(1), accepts_writes=None))
    writes = next_availability(writes, WriteObservation("pg1", at(5), accepts_writes=True, is_contested=True))
    writes = next_availability(writes, WriteObservation("pg2", at(6), accepts_writes=False))
    assert next_availability(writes, WriteObservation("pg2", at(7), accepts_writes=True)).last_outage == (at(0), at(7))


def test_unknown_state_of_the_same_primary_is_no_outage() -> None:
    writes = None
    for second, taken in ((0, True), (1, None), (60, True)):
        writes = next_availability(writes, WriteObservation("pg1", at(second), accepts_writes=taken))
    assert writes.last_outage is None


def test_state_of_the_successor_does_not_move_the_start_of_the_outage() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(1), accepts_writes=True))
    writes = next_availability(writes, WriteObservation("pg1", at(3), "no response", accepts_writes=False))
    writes = next_availability(writes, WriteObservation("pg2", at(6), "PostgreSQL is a standby", at(-60), accepts_writes=False))
    assert next_availability(writes, WriteObservation("pg2", at(7), accepts_writes=True)).last_outage == (at(1), at(7))


def test_outage_of_waiting_commits_begins_before_it_is_reported() -> None:
    availability = next_availability(None, WriteObservation("pg1", NOW.after(-60.0), accepts_writes=True))
    availability = next_availability(availability, WriteObservation("pg1", NOW.after(-0.5), accepts_writes=True))
    leader = replace(leader_heartbeat(ServiceState.PRIMARY, "commits wait", age_s=0.0)["pg1"], refusal_cause="wal_stalled")
    stalled = observe_writes(standby_view(members={**leading_view().members, "pg1": leader}), None, NOW)
    availability = next_availability(availability, stalled)
    availability = next_availability(availability, WriteObservation("pg2", NOW.after(8.0), accepts_writes=True))
    assert availability.last_outage == (NOW.after(-3.0), NOW.after(8.0))


def test_agent_that_wakes_after_its_deadline_trusts_no_poll():
    view = leading_view()
    view = replace(view, service=replace(view.service, polled_at=NOW))
    now = view.held_lease.deadline.after(0.1)
    assert observe_writes(view, None, now).accepts_writes is False
    assert observe_writes(replace(view, service=replace(view.service, polled_at=now)), None, now).accepts_writes is False


def test_renewal_does_not_end_an_outage_while_the_server_is_still_suspended() -> None:
    view = leading_view()
    assert observe_writes(replace(view, fences=replace(view.fences, is_suspended=True)), None, NOW).accepts_writes is False
