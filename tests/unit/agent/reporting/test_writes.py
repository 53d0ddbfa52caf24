from __future__ import annotations

from dataclasses import replace

from agent.decision.durability import SyncWait
from agent.decision.lease import LeaseState
from agent.decision.view import MemberView, Observation, ServiceState, ServiceView, View, VoteView
from agent.reporting.writes import WriteAvailability, WriteObservation, next_availability, observe_writes
from agent.toolkit.instant import Instant
from tests.unit.agent.reporting.samples import NOW, leading_view, member


def follower(**changes: object) -> View:
    """Return the same group as seen by pg2, a standby of pg1."""
    standby = ServiceView(ServiceState.STANDBY, polled_at=NOW.after(-0.1))
    view = replace(leading_view(), node="pg2", service=standby, held_lease=None, observation=look(writable=True))
    return replace(view, **changes)  # type: ignore[arg-type]


def look(*, writable: bool | None, since_s: float = 0.2) -> Observation:
    return Observation("pg1", 3, writable, NOW.after(-0.1), NOW.after(-since_s), "pg1 does not answer")


def leader_says(state: ServiceState, refuses: str = "", age_s: float = 0.05) -> dict[str, MemberView]:
    told = replace(member("pg1", state, 1), heartbeat_at=NOW.after(-age_s), write_refusal=refuses)
    return {**leading_view().members, "pg1": told}


def seen(view: View, wait: SyncWait | None = None) -> tuple[bool | None, str | None, str]:
    found = observe_writes(view, wait, NOW)
    return found.accepts_writes, found.node, found.sentence


def test_the_leader_knows_it_of_its_own_service() -> None:
    view = leading_view()
    assert seen(view) == (True, "pg1", "")
    full = replace(view, service=replace(view.service, write_refusal="the disk of /data is full"))
    assert seen(full) == (False, "pg1", "the disk of /data is full")
    taken, _, why = seen(view, SyncWait(("pg2",), NOW.after(-1.0), NOW.after(2.0)))
    assert (taken, "standby pg2" in why) == (False, True)
    assert seen(replace(view, service=ServiceView(ServiceState.CRASHED)))[:2] == (False, "pg1")


def test_others_believe_their_own_look_and_what_its_agent_tells_of_it() -> None:
    assert seen(follower()) == (True, "pg1", "")
    assert seen(follower(members=leader_says(ServiceState.CRASHED))) == (False, "pg1", "PostgreSQL has crashed")
    assert seen(follower(members=leader_says(ServiceState.PRIMARY, "its disk is full"))) == (False, "pg1", "its disk is full")
    assert seen(follower(observation=look(writable=False))) == (False, "pg1", "pg1 does not answer")


def test_who_alone_is_cut_off_from_the_leader_takes_its_agents_word() -> None:
    cut_off = follower(observation=look(writable=False, since_s=3.0), members=leader_says(ServiceState.PRIMARY))
    assert seen(cut_off) == (True, "pg1", "")
    votes = {name: VoteView(name, 1, 3, down=True) for name in ("pg2", "edge1")}
    assert seen(replace(cut_off, votes=votes))[0] is False, "a majority cannot use the primary"


def test_a_dead_leaders_last_words_count_for_nothing() -> None:
    last = leader_says(ServiceState.PRIMARY, age_s=0.4)
    assert seen(follower(observation=look(writable=False, since_s=0.3), members=last))[0] is False


def test_without_a_leader_nobody_takes_them_unless_somebody_says_so() -> None:
    lease = leading_view().lease
    assert lease.record is not None
    vacated = replace(lease, record=replace(lease.record, state=LeaseState.VACATED))
    gone = follower(lease=vacated, members={}, observation=None)
    assert seen(gone) == (False, None, "no member holds the lease")
    assert seen(replace(gone, members=leader_says(ServiceState.PRIMARY)))[:2] == (True, "pg1")


def test_before_the_first_lease_a_silent_member_may_serve_its_clients() -> None:
    unformed = follower(lease=replace(leading_view().lease, record=None), members={}, observation=None)
    assert seen(unformed) == (None, "pg1", "agent is unreachable")


def at(second: float) -> Instant:
    return NOW.after(second)


def test_a_gap_lasts_from_the_last_write_to_the_next_one() -> None:
    writes = None
    for second, taken, node in ((0, True, "pg1"), (1, True, "pg1"), (2, False, "pg1"), (3, None, "pg1"), (4, False, None)):
        writes = next_availability(writes, WriteObservation(node, at(second), accepts_writes=taken))
    assert (writes.accepts_writes, writes.since, writes.last_outage) == (False, at(1), None)
    expected = WriteAvailability(accepts_writes=True, node="pg2", since=at(9), last_write_at=at(9), last_outage=(at(1), at(9)))
    writes = next_availability(writes, WriteObservation("pg2", at(9), accepts_writes=True))
    assert writes == expected
    assert next_availability(writes, WriteObservation("pg2", at(10), accepts_writes=True)).since == at(9)


def test_one_that_never_saw_anybody_counts_from_its_first_look() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(5), accepts_writes=False))
    assert next_availability(writes, WriteObservation("pg1", at(8), accepts_writes=False)).since == at(5)


def test_an_agent_that_saw_its_service_die_says_when_that_was() -> None:
    writes = next_availability(None, WriteObservation("pg1", at(1), accepts_writes=True))
    writes = next_availability(writes, WriteObservation("pg1", at(4), "PostgreSQL has crashed", at(3), accepts_writes=False))
    assert writes.since == at(3)
    assert next_availability(writes, WriteObservation("pg2", at(6), accepts_writes=True)).last_outage == (at(3), at(6))
