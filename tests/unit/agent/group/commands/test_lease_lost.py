"""Tests of lease writes after a loss: a missing key, a lost state directory, or a request that was delivered twice."""

from dataclasses import replace

import pytest

from agent.coordination.coordinator import Committed
from agent.decision.command import BootstrapGroup
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import MAX_ATTEMPTS, decode_record
from agent.decision.transaction import Operation, Transaction, Verb
from agent.group.commands import lease as lease_writer
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.group.commands.test_lease import KEY, bootstrap, lease_entry, next_record, renewal
from tests.unit.agent.node_harness import SPEC, TIMEOUT_S, NodeHarness, first_record


async def delete_key(harness: NodeHarness) -> None:
    entry = await lease_entry(harness)
    await harness.coordinator.real.transact((Operation(Verb.DELETE_CAS, KEY, index=entry.index),), TIMEOUT_S)


async def test_leader_recreates_a_missing_key_before_its_deadline(harness: NodeHarness) -> None:
    await bootstrap(harness)
    await delete_key(harness)
    message = await lease_writer.bootstrap_group(harness.context, BootstrapGroup(1, next_record(harness), ()))
    assert message.startswith("recreated")
    assert harness.runtime_state.held_lease is not None
    assert decode_record((await lease_entry(harness)).value).sequence == 2 == harness.runtime_state.held_lease.record.sequence


@pytest.mark.parametrize("index", [0, 7], ids=["restored from disk", "restored from a read"])
async def test_restarted_agent_recreates_the_key_with_a_sequence_above_any_it_may_have_sent(harness: NodeHarness, index: int) -> None:
    """Found by the simulator: of several renewals in flight, the last one committed after the agent had died."""
    await bootstrap(harness)
    await delete_key(harness)
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    harness.runtime_state.held_lease = replace(held_lease, index=index, confirmed_sent_at=None, adopted_deadline=held_lease.deadline)
    harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(1, 40))
    await lease_writer.bootstrap_group(harness.context, BootstrapGroup(1, next_record(harness), ()))
    assert decode_record((await lease_entry(harness)).value).sequence > 40 + 2 * MAX_ATTEMPTS


async def test_only_the_leader_recreates_a_missing_key(harness: NodeHarness) -> None:
    with pytest.raises(CoordinationRefused, match="no longer holds"):
        await lease_writer.bootstrap_group(harness.context, BootstrapGroup(1, first_record(sequence=7), ()))
    assert await harness.stored(KEY) is None


async def test_missing_key_is_not_recreated_after_the_deadline(harness: NodeHarness) -> None:
    await bootstrap(harness)
    await delete_key(harness)
    harness.clock.shift_s += SPEC.terms.ttl_s
    with pytest.raises(CoordinationRefused, match="expired"):
        await lease_writer.bootstrap_group(harness.context, BootstrapGroup(1, next_record(harness), ()))
    assert await harness.stored(KEY) is None


async def test_bootstrap_clears_the_lost_state_mark(harness: NodeHarness) -> None:
    """Found by the simulator: the first leader never votes, so its new state directory counted as lost for as long as it was the leader."""
    harness.runtime_state.lost_since = harness.clock.now()
    await bootstrap(harness)
    assert harness.runtime_state.lost_since is None
    assert not harness.context.persistent_state.state.lost


async def test_recreating_the_key_does_not_clear_the_lost_state_mark(harness: NodeHarness) -> None:
    await bootstrap(harness)
    harness.runtime_state.lost_since = harness.clock.now()
    await delete_key(harness)
    await lease_writer.bootstrap_group(harness.context, BootstrapGroup(1, next_record(harness), ()))
    assert harness.runtime_state.lost_since is not None


async def test_refused_renewal_counts_as_failed_only_after_a_read(harness: NodeHarness) -> None:
    """Found by the simulator: a request that was delivered twice committed and was then refused, so the leader dropped its own lease."""
    await bootstrap(harness)

    async def sent_twice(transaction: Transaction) -> None:
        assert isinstance(await harness.coordinator.real.transact(transaction, TIMEOUT_S), Committed)

    harness.coordinator.before_transact = sent_twice
    with pytest.raises(CoordinationRefused):
        await lease_writer.renew_lease(harness.context, renewal(harness))
    harness.coordinator.before_transact = None
    await harness.read()
    assert harness.runtime_state.held_lease is not None
    assert harness.runtime_state.held_lease.record.sequence == 2
    assert harness.runtime_state.held_lease.attempts == ()
