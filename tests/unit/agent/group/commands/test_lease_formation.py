"""Tests of the bootstrap with a primary that is already running: how the watchdog guards it, whatever the outcome of the write."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.coordination.values import ConsentValue, encode
from agent.decision.command import BootstrapGroup
from agent.decision.lease import CountedVote, bootstrap_key
from agent.decision.view import ServiceState
from agent.group.commands import lease as lease_writer
from agent.toolkit.errors import CoordinationError, CoordinationRefused, WatchdogError
from tests.unit.agent.group.commands.test_lease import form, lease_entry, on_send, put
from tests.unit.agent.stage import SPEC, Stage, first_record

GUARDED = "register pg-main data 0 0.3 until the end of epoch 1"


@pytest.fixture
def running(stage: Stage) -> Stage:
    stage.runtime_state.service = replace(
        stage.runtime_state.service, state=ServiceState.PRIMARY, sealed=False, polled_at=stage.clock.now()
    )
    return stage


async def test_it_is_guarded_before_the_record_leaves(running: Stage) -> None:
    running.watchdog.error = "it guarded this one before"
    calls: list[str] = []
    on_send(running, lambda: calls.append(running.watchdog.calls[-1]))
    with pytest.raises(WatchdogError):
        await form(running)
    assert calls == []
    running.watchdog.error = ""
    await form(running)
    assert calls == [GUARDED]


async def test_a_record_of_which_nobody_heard_counts_once_it_is_read(running: Stage) -> None:
    running.wires.lose = CoordinationError("the answer was lost")
    await form(running)
    held_lease = running.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.index, held_lease.confirmed_sent_at is None) == ((await lease_entry(running)).index, False)


async def test_one_that_never_arrived_leaves_it_guarded(running: Stage) -> None:
    """The record may still be written."""
    running.wires.away = CoordinationError("nobody answers")
    with pytest.raises(CoordinationError):
        await lease_writer.bootstrap_group(running.tools, BootstrapGroup(0, first_record(), (CountedVote("pg2", 7),)))
    assert [call for call in running.watchdog.calls if call.startswith("re")] == [GUARDED]


async def test_one_that_was_refused_leaves_it_as_it_ran(running: Stage) -> None:
    index = await put(running, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("x", None, None)))
    await put(running, bootstrap_key(SPEC.name, "pg2"), encode(ConsentValue("y", None, None)))
    with pytest.raises(CoordinationRefused):
        await lease_writer.bootstrap_group(running.tools, BootstrapGroup(0, first_record(), (CountedVote("pg2", index),)))
    assert running.watchdog.calls[-1] == "release pg-main"
    assert running.runtime_state.fences.armed_epoch is None


async def test_a_lone_member_adopts_its_running_primary_without_any_confirmation(running: Stage) -> None:
    await lease_writer.bootstrap_group(running.tools, BootstrapGroup(0, first_record(), ()))
    assert GUARDED in running.watchdog.calls
    held_lease = running.runtime_state.held_lease
    assert held_lease is not None
    assert (held_lease.epoch, held_lease.index) == (1, (await lease_entry(running)).index)
