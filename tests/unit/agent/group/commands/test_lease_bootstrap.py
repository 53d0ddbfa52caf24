"""Tests of the bootstrap with a primary that is already running: how the watchdog guards it, whatever the outcome of the write."""

from dataclasses import replace

import pytest

from agent.coordination.values import ConsentValue, encode
from agent.decision.command import BootstrapGroup
from agent.decision.lease import CountedVote, bootstrap_key
from agent.decision.view import ServiceState
from agent.group.commands import lease as lease_writer
from agent.toolkit.errors import CoordinationError, CoordinationRefused, WatchdogError
from tests.unit.agent.group.commands.test_lease import bootstrap, lease_entry, on_send, put
from tests.unit.agent.node_harness import SPEC, NodeHarness, first_record

PROVISIONAL_REGISTRATION = "register pg-main data 0 0.3 until the end of epoch 1"


@pytest.fixture
def with_primary(harness: NodeHarness) -> NodeHarness:
    harness.runtime_state.service = replace(
        harness.runtime_state.service, state=ServiceState.PRIMARY, sealed=False, polled_at=harness.clock.now()
    )
    return harness


async def test_running_primary_is_guarded_before_the_first_record_is_sent(with_primary: NodeHarness) -> None:
    with_primary.watchdog.error = "it guarded this one before"
    calls: list[str] = []
    on_send(with_primary, lambda: calls.append(with_primary.watchdog.calls[-1]))
    with pytest.raises(WatchdogError):
        await bootstrap(with_primary)
    assert calls == []
    with_primary.watchdog.error = ""
    await bootstrap(with_primary)
    assert calls == [PROVISIONAL_REGISTRATION]


async def test_bootstrap_with_a_lost_response_is_confirmed_by_reading_the_lease(with_primary: NodeHarness) -> None:
    with_primary.coordinator.lost_response_error = CoordinationError("the answer was lost")
    await bootstrap(with_primary)
    held_lease = with_primary.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.index, held_lease.confirmed_sent_at is None) == ((await lease_entry(with_primary)).index, False)


async def test_primary_stays_guarded_if_the_first_record_never_arrived(with_primary: NodeHarness) -> None:
    """The record may still be written."""
    with_primary.coordinator.outage_error = CoordinationError("nobody answers")
    with pytest.raises(CoordinationError):
        await lease_writer.bootstrap_group(with_primary.context, BootstrapGroup(0, first_record(), (CountedVote("pg2", 7),)))
    assert [call for call in with_primary.watchdog.calls if call.startswith("re")] == [PROVISIONAL_REGISTRATION]


async def test_watchdog_releases_the_primary_if_the_first_record_is_refused(with_primary: NodeHarness) -> None:
    index = await put(with_primary, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("x", None, None)))
    await put(with_primary, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("y", None, None)))
    with pytest.raises(CoordinationRefused):
        await lease_writer.bootstrap_group(with_primary.context, BootstrapGroup(0, first_record(), (CountedVote("pg2", index),)))
    assert with_primary.watchdog.calls[-1] == "release pg-main"
    assert with_primary.runtime_state.fences.armed_epoch is None


async def test_a_lone_member_adopts_its_running_primary_without_any_confirmation(with_primary: NodeHarness) -> None:
    await lease_writer.bootstrap_group(with_primary.context, BootstrapGroup(0, first_record(), ()))
    assert PROVISIONAL_REGISTRATION in with_primary.watchdog.calls
    held_lease = with_primary.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.epoch, held_lease.index) == (1, (await lease_entry(with_primary)).index)
