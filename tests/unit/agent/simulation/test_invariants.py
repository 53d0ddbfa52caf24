from __future__ import annotations

import contextlib
from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import VoteValue, encode
from agent.decision.lease import Debt, LeaseRecord, decode_record, encode_record, lease_key
from agent.decision.transaction import Entry
from agent.decision.view import ServiceState
from agent.simulation.consul import Commit
from agent.simulation.invariants import INVARIANT_NAMES, InvariantViolation
from agent.simulation.plan import GROUP
from agent.simulation.run import NO_ERROR
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import led_world

KEY = lease_key(GROUP)


def breaks(invariant: str, work: Callable[[], object]) -> InvariantViolation:
    with pytest.raises(InvariantViolation) as raised:
        work()
    assert raised.value.name == invariant, raised.value
    assert raised.value.sentence
    return raised.value


def other_than_the_leader(world: World) -> str:
    leader = world.primary()
    return next(host.name for host in world.members if host is not leader)


def with_record(world: World, change: Callable[[LeaseRecord], LeaseRecord]) -> tuple[Snapshot, Snapshot]:
    """Return Consul's current snapshot, and the snapshot that this change of the lease would produce."""
    before = world.consul.store.snapshot()
    entry = before.entries[KEY]
    value = encode_record(change(decode_record(entry.value)))
    after = Snapshot(before.index + 1, {**before.entries, KEY: Entry(value, before.index + 1, entry.session)})
    return before, after


def test_two_that_serve_clients_are_seen() -> None:
    world = led_world(has_kernel_layer=False)
    world.invariants.check_writers()
    world.hosts[other_than_the_leader(world)].database.state = ServiceState.PRIMARY
    breaks("single-writer", world.invariants.check_writers)


def test_a_promotion_without_an_acknowledged_write_is_seen() -> None:
    world = led_world()
    leader = world.primary()
    other = world.hosts[other_than_the_leader(world)]
    assert leader is not None
    world.invariants.on_writes_acknowledged(leader.database, [10**6])
    breaks("no-acknowledged-loss", lambda: world.invariants.final_check(other))


def test_a_lease_goes_only_forwards() -> None:
    world = led_world()
    before, after = with_record(world, lambda record: replace(record, sequence=record.sequence - 1))
    breaks("epoch-monotonic", lambda: world.invariants.on_commit(Commit(before, after, world.now_s)))


def test_a_takeover_without_votes_is_seen() -> None:
    world = led_world()
    thief = other_than_the_leader(world)
    before, after = with_record(world, lambda record: replace(record, holder=thief, epoch=record.epoch + 1, sequence=1))
    breaks("quorate-action", lambda: world.invariants.on_commit(Commit(before, after, world.now_s)))


def test_voters_have_to_live_when_a_takeover_is_sent_and_not_when_it_is_committed() -> None:
    """A Consul server without a majority may hold the request for a long time, and commit it once the majority is back."""

    def take(silent_s: float) -> None:
        """Commit a forced takeover with all possible votes, sent `silent_s` after the last heartbeat."""
        world = led_world()
        leader = world.primary()
        thief = other_than_the_leader(world)
        before, after = with_record(world, lambda record: replace(record, holder=thief, epoch=record.epoch + 1, sequence=1))
        vote = Entry(encode(VoteValue(decode_record(before.entries[KEY].value).epoch, down=True)), before.index, None)
        votes = {f"{GROUP}/votes/{voter.name}": vote for voter in world.voters if voter is not leader}
        sent_s = world.now_s + silent_s
        world.invariants.on_commit(Commit(replace(before, entries={**before.entries, **votes}), after, sent_s))

    take(silent_s=0.0)
    breaks("quorate-action", lambda: take(silent_s=60.0))


def test_an_operator_and_a_snapshot_may_do_what_they_like() -> None:
    world = led_world()
    before, after = with_record(world, lambda record: replace(record, sequence=0))
    for by in ("operator", "restore"):
        world.invariants.on_commit(Commit(before, after, world.now_s, by))


def test_a_promotion_beside_a_holder_who_believes_is_seen() -> None:
    world = led_world()
    other = world.hosts[other_than_the_leader(world)]
    life = other.agent
    assert life is not None
    other.database.timeline = 99
    breaks("fence-before-promote", lambda: world.invariants.on_promotion(other, life))


def test_who_was_elected_over_the_head_of_a_host_that_is_promoted_late_believes_nothing() -> None:
    world = led_world()
    leader = world.primary()
    other = world.hosts[other_than_the_leader(world)]
    assert leader is not None
    assert leader.agent is not None
    assert other.agent is not None
    runtime_state = leader.agent.runtime_state
    assert runtime_state.held_lease is not None
    debt = Debt(1, other.name, 5.0, "boot", "nonce")
    runtime_state.held_lease = replace(runtime_state.held_lease, record=replace(runtime_state.held_lease.record, debts=(debt,)))
    other.database.timeline = 99
    world.invariants.on_promotion(other, other.agent)


def test_a_timeline_is_taken_once() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    assert leader.agent is not None
    life = leader.agent
    breaks("epoch-monotonic", lambda: world.invariants.on_promotion(leader, life))


def test_an_address_that_stands_elsewhere_or_without_a_lease_is_seen() -> None:
    world = led_world()
    other = world.hosts[other_than_the_leader(world)]
    breaks("single-vip", lambda: world.invariants.on_vip_assigned(other))
    other.vip.assign(None)
    world.invariants.check_vip_expiry()
    world.now_s += 2.0
    breaks("single-vip", world.invariants.check_vip_expiry)


def test_a_record_that_nobody_can_read_is_none() -> None:
    world = led_world()
    assert world.invariants.lease_in(Snapshot(1, {})) is None
    assert world.invariants.lease_in(Snapshot(1, {KEY: Entry(b"{", 1, None)})) is None


def test_the_names_are_said() -> None:
    assert len(set(INVARIANT_NAMES)) == len(INVARIANT_NAMES)
    assert NO_ERROR not in INVARIANT_NAMES


def test_what_breaks_inside_a_command_ends_the_run_although_its_executor_takes_it_for_a_failure() -> None:
    world = led_world()
    with contextlib.suppress(InvariantViolation):
        world.invariants.fail("single-vip", "two answer")
    with pytest.raises(InvariantViolation, match="two answer"):
        world.run_until(world.now_s + 1.0)
