"""Tests of lease writes after a loss: a missing key, a lost state directory, or a request that was delivered twice."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.coordination.coordinator import Committed
from agent.decision.command import BootstrapGroup
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import MAX_ATTEMPTS, decode_record
from agent.decision.transaction import Operation, Transaction, Verb
from agent.group.commands import lease as lease_writer
from agent.toolkit.errors import CoordinationRefused
from tests.unit.agent.group.commands.test_lease import KEY, form, lease_entry, next_record, renewal
from tests.unit.agent.stage import SPEC, TIMEOUT_S, Stage, first_record


async def lose_key(stage: Stage) -> None:
    entry = await lease_entry(stage)
    await stage.wires.real.transact((Operation(Verb.DELETE_CAS, KEY, index=entry.index),), TIMEOUT_S)


async def test_a_lost_key_is_made_anew_under_the_live_deadline(stage: Stage) -> None:
    await form(stage)
    await lose_key(stage)
    said = await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(1, next_record(stage), ()))
    assert said.startswith("recreated")
    assert stage.runtime_state.held_lease is not None
    assert decode_record((await lease_entry(stage)).value).sequence == 2 == stage.runtime_state.held_lease.record.sequence


@pytest.mark.parametrize("index", [0, 7], ids=["restored from disk", "restored from a read"])
async def test_who_was_restarted_numbers_what_it_makes_anew_above_all_that_its_earlier_life_sent(stage: Stage, index: int) -> None:
    """Found by the simulator: of several renewals in flight, the last one committed after the agent had died."""
    await form(stage)
    await lose_key(stage)
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    stage.runtime_state.held_lease = replace(held_lease, index=index, confirmed_sent_at=None, adopted_deadline=held_lease.deadline)
    stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(1, 40))
    await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(1, next_record(stage), ()))
    assert decode_record((await lease_entry(stage)).value).sequence > 40 + 2 * MAX_ATTEMPTS


async def test_a_lost_key_is_made_anew_by_nobody_who_is_not_its_holder(stage: Stage) -> None:
    with pytest.raises(CoordinationRefused, match="no longer holds"):
        await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(1, first_record(sequence=7), ()))
    assert await stage.stored(KEY) is None


async def test_a_lost_key_is_not_made_anew_after_the_deadline(stage: Stage) -> None:
    await form(stage)
    await lose_key(stage)
    stage.clock.shift_s += SPEC.terms.ttl_s
    with pytest.raises(CoordinationRefused, match="expired"):
        await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(1, next_record(stage), ()))
    assert await stage.stored(KEY) is None


async def test_who_forms_a_group_has_lost_nothing_that_could_still_count(stage: Stage) -> None:
    """Found by the simulator: the first leader never votes, so its new state directory counted as lost for as long as it was the leader."""
    stage.runtime_state.lost_since = stage.clock.now()
    await form(stage)
    assert stage.runtime_state.lost_since is None
    assert not stage.tools.persistent_state.state.lost


async def test_a_key_that_is_made_anew_proves_nothing_of_what_was_forgotten(stage: Stage) -> None:
    await form(stage)
    stage.runtime_state.lost_since = stage.clock.now()
    await lose_key(stage)
    await lease_writer.bootstrap_group(stage.tools, BootstrapGroup(1, next_record(stage), ()))
    assert stage.runtime_state.lost_since is not None


async def test_a_refusal_is_believed_only_after_a_reading(stage: Stage) -> None:
    """Found by the simulator: a request that was delivered twice committed and was then refused, so the leader dropped its own lease."""
    await form(stage)

    async def sent_twice(transaction: Transaction) -> None:
        assert isinstance(await stage.wires.real.transact(transaction, TIMEOUT_S), Committed)

    stage.wires.before_transact = sent_twice
    with pytest.raises(CoordinationRefused):
        await lease_writer.renew_lease(stage.tools, renewal(stage))
    stage.wires.before_transact = None
    await stage.read()
    assert stage.runtime_state.held_lease is not None
    assert stage.runtime_state.held_lease.record.sequence == 2
    assert stage.runtime_state.held_lease.attempts == ()
