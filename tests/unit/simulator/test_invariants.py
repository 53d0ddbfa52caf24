import contextlib
from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import VoteValue, encode
from agent.decision.lease import Debt, LeaseRecord, decode_record, encode_record, lease_key
from agent.decision.transaction import Entry
from agent.decision.view import ServiceState
from tests.simulator.cluster import lease_in
from tests.simulator.consul import Commit
from tests.simulator.invariants import DESCRIPTIONS
from tests.simulator.plan import GROUP
from tests.simulator.run import NO_ERROR
from tests.simulator.scheduler import InvariantViolation
from tests.simulator.world import World
from tests.unit.simulator.worlds import healthy_world

KEY = lease_key(GROUP)


def assert_violates(invariant: str, action: Callable[[], object]) -> InvariantViolation:
    with pytest.raises(InvariantViolation) as raised:
        action()
    assert raised.value.name == invariant, raised.value
    assert raised.value.sentence
    return raised.value


def non_leader_name(world: World) -> str:
    leader = world.primary()
    return next(host.name for host in world.members if host is not leader)


def snapshots_around_change(world: World, change: Callable[[LeaseRecord], LeaseRecord]) -> tuple[Snapshot, Snapshot]:
    """Return Consul's current snapshot, and the snapshot that this change of the lease would produce."""
    before = world.consul.store.snapshot()
    entry = before.entries[KEY]
    value = encode_record(change(decode_record(entry.value)))
    after = Snapshot(before.index + 1, {**before.entries, KEY: Entry(value, before.index + 1, entry.session)})
    return before, after


@pytest.mark.extended
def test_two_primaries_that_serve_clients_are_a_violation() -> None:
    world = healthy_world(has_kernel_layer=False)
    world.invariants.check_writers()
    world.hosts[non_leader_name(world)].database.state = ServiceState.PRIMARY
    assert_violates("single-writer", world.invariants.check_writers)


def test_primary_that_lacks_an_acknowledged_write_is_a_violation() -> None:
    world = healthy_world()
    leader = world.primary()
    other = world.hosts[non_leader_name(world)]
    assert leader is not None
    world.invariants.writes.on_acknowledged(leader.database, [10**6])
    assert_violates("no-acknowledged-loss", lambda: world.invariants.final_check(other))


@pytest.mark.extended
def test_decreasing_lease_sequence_is_a_violation() -> None:
    world = healthy_world()
    before, after = snapshots_around_change(world, lambda record: replace(record, sequence=record.sequence - 1))
    assert_violates("epoch-monotonic", lambda: world.invariants.on_commit(Commit(before, after, world.now_s)))


@pytest.mark.extended
def test_takeover_without_votes_is_a_violation() -> None:
    world = healthy_world()
    new_holder = non_leader_name(world)
    before, after = snapshots_around_change(world, lambda record: replace(record, holder=new_holder, epoch=record.epoch + 1, sequence=1))
    assert_violates("quorate-action", lambda: world.invariants.on_commit(Commit(before, after, world.now_s)))


@pytest.mark.extended
def test_voter_liveness_is_checked_when_a_takeover_is_sent_and_not_when_it_commits() -> None:
    """A Consul server without a majority may hold the request for a long time, and commit it once the majority is back."""

    def take_over(silent_s: float) -> None:
        """Commit a forced takeover with all possible votes, sent `silent_s` after the last heartbeat."""
        world = healthy_world()
        leader = world.primary()
        new_holder = non_leader_name(world)
        before, after = snapshots_around_change(
            world, lambda record: replace(record, holder=new_holder, epoch=record.epoch + 1, sequence=1)
        )
        vote = Entry(encode(VoteValue(decode_record(before.entries[KEY].value).epoch, down=True)), before.index, None)
        votes = {f"{GROUP}/votes/{voter.name}": vote for voter in world.voters if voter is not leader}
        sent_s = world.now_s + silent_s
        world.invariants.on_commit(Commit(replace(before, entries={**before.entries, **votes}), after, sent_s))

    take_over(silent_s=0.0)
    assert_violates("quorate-action", lambda: take_over(silent_s=60.0))


@pytest.mark.extended
def test_commits_by_an_operator_or_a_restore_are_not_checked() -> None:
    world = healthy_world()
    before, after = snapshots_around_change(world, lambda record: replace(record, sequence=0))
    for author in ("operator", "restore"):
        world.invariants.on_commit(Commit(before, after, world.now_s, author))


@pytest.mark.extended
def test_promotion_while_another_node_still_believes_it_leads_is_a_violation() -> None:
    world = healthy_world()
    other = world.hosts[non_leader_name(world)]
    agent = other.agent
    assert agent is not None
    other.database.timeline = 99
    assert_violates("fence-before-promote", lambda: world.invariants.on_promotion(other, agent))


@pytest.mark.extended
def test_former_leaders_late_promotion_is_no_violation_during_the_new_leaders_fencing_wait() -> None:
    world = healthy_world()
    leader = world.primary()
    other = world.hosts[non_leader_name(world)]
    assert leader is not None
    assert leader.agent is not None
    assert other.agent is not None
    runtime_state = leader.agent.runtime_state
    assert runtime_state.held_lease is not None
    debt = Debt(1, other.name, 5.0, "boot", "nonce")
    runtime_state.held_lease = replace(runtime_state.held_lease, record=replace(runtime_state.held_lease.record, debts=(debt,)))
    other.database.timeline = 99
    world.invariants.on_promotion(other, other.agent)


@pytest.mark.extended
def test_only_a_promotion_that_began_before_a_restore_may_end_in_the_epoch_of_another_member() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    assert leader.agent is not None
    agent = leader.agent
    loser = non_leader_name(world)
    before, after = snapshots_around_change(world, lambda record: replace(record, holder=loser))
    leader.database.promoting = 1
    world.invariants.on_commit(Commit(before, after, world.now_s, "restore"))
    world.consul.store.entries = after.entries
    leader.database.timeline = 98
    world.invariants.on_promotion(leader, agent, promotion_id=1)
    leader.database.timeline = 99
    assert_violates("quorate-action", lambda: world.invariants.on_promotion(leader, agent, promotion_id=2))


@pytest.mark.extended
def test_reusing_a_timeline_is_a_violation() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    assert leader.agent is not None
    agent = leader.agent
    assert_violates("epoch-monotonic", lambda: world.invariants.on_promotion(leader, agent))


@pytest.mark.extended
def test_vip_on_two_hosts_or_without_a_lease_is_a_violation() -> None:
    world = healthy_world()
    other = world.hosts[non_leader_name(world)]
    assert_violates("single-vip", lambda: world.invariants.on_vip_assigned(other))
    other.vip.assign(None)
    world.invariants.check_vip_expiry()
    world.now_s += 2.0
    assert_violates("single-vip", world.invariants.check_vip_expiry)


def test_missing_or_unreadable_lease_record_is_none() -> None:
    assert lease_in(Snapshot(1, {})) is None
    assert lease_in(Snapshot(1, {KEY: Entry(b"{", 1, None)})) is None


def test_no_invariant_has_the_name_of_an_unexpected_error() -> None:
    assert NO_ERROR not in DESCRIPTIONS


@pytest.mark.extended
def test_violation_ends_the_run_even_if_an_executor_catches_the_exception() -> None:
    world = healthy_world()
    with contextlib.suppress(InvariantViolation):
        world.fail("single-vip", "two answer")
    with pytest.raises(InvariantViolation, match="two answer"):
        world.run_until(world.now_s + 1.0)
