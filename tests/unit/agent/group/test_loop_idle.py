"""Tests that a group's loop avoids needless work, which would take CPU time from the database on the same host."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.decision.command import CommandResult, FenceService, RenewLease
from agent.decision.lease import Position
from agent.decision.view import Replica, ServiceState
from agent.toolkit.errors import CoordinationError
from tests.polling import PATIENCE_S, eventually_async
from tests.unit.agent.looped import Looped, looped
from tests.unit.agent.stage import SPEC, first_record

OWES = Replica("pg2", streaming=True, flushed_lsn=90, is_sync=True, sender_pid=1, reply_stamp="once", has_unflushed_wal=True)
"""A standby that has not yet flushed everything that its primary has."""


@pytest.fixture
async def group() -> AsyncIterator[Looped]:
    async with looped() as one:
        yield one


async def test_the_session_is_asked_about_each_renew_period_and_at_once_when_a_command_failed(group: Looped) -> None:
    """It is not checked with each read, because every heartbeat of every member causes one."""
    asked = group.stage.wires.session_questions
    clock = group.stage.clock
    spec = group.stage.runtime_state.group = replace(SPEC, renew_s=PATIENCE_S)  # only the test lets a period pass
    await group.loop._ensure_session()
    await group.loop._ensure_session()
    assert len(asked) == 0, "it was opened just now"
    clock.shift_s += spec.renew_s
    await group.loop._ensure_session()
    await group.loop._ensure_session()
    assert len(asked) == 1
    group.loop._on_command_finished(CommandResult(RenewLease(1, "x", first_record()), ok=False, sentence="invalid session", duration_s=0.1))
    await group.loop._ensure_session()
    assert len(asked) == 2
    group.stage.wires.session_error = CoordinationError("no answer")
    clock.shift_s += spec.renew_s
    for _ in range(2):
        with pytest.raises(CoordinationError):
            await group.loop._ensure_session()


async def test_a_renewal_is_no_reason_for_a_heartbeat_of_its_own(group: Looped) -> None:
    group.loop._publish_now.clear()
    group.loop._on_command_finished(CommandResult(RenewLease(1, "x", first_record()), ok=True, sentence="renewed", duration_s=0.1))
    assert not group.loop._publish_now.is_set()
    group.loop._on_command_finished(CommandResult(FenceService(1, "x"), ok=True, sentence="fenced", duration_s=0.1))
    assert group.loop._publish_now.is_set()


async def test_a_look_that_finds_all_as_it_was_is_no_reason_to_decide(group: Looped) -> None:
    service = group.stage.service
    for changes, is_news in (
        ({}, True),  # nothing was decided yet
        ({}, False),
        ({"position": Position(1, 101)}, False),  # an advancing LSN can wait
        ({"position": Position(2, 101)}, True),
        ({"receiving": True}, True),
        ({"state": ServiceState.PRIMARY, "position": Position(2, 102)}, True),
        ({}, False),
        ({"replicas": (OWES,)}, True),
        ({}, True),  # an unresponsive standby is timed by each poll
        ({"replicas": (replace(OWES, flushed_lsn=102, reply_stamp="later"),)}, True),
        ({}, False),
    ):
        group.stage.clock.shift_s += 0.001
        service.seen = replace(service.seen, **changes)  # type: ignore[arg-type]  # of several fields
        group.loop._wakeup.clear()
        await group.loop.refresh_service()
        assert group.loop._wakeup.is_set() is is_news, changes
        group.loop._iterate()


async def test_a_port_that_begins_to_stand_is_a_reason_to_decide(group: Looped) -> None:
    kernel = group.stage.with_kernel()
    for stands, is_news in ((False, True), (False, False), (True, True), (True, False)):
        kernel.is_working = stands
        group.loop._wakeup.clear()
        await group.loop.refresh_service()
        assert group.loop._wakeup.is_set() is is_news, stands
        group.loop._iterate()


async def test_a_leader_that_goes_on_taking_writes_is_no_reason_to_decide(group: Looped) -> None:
    clock = group.stage.clock
    for node, writable, later_s, is_news in (
        ("pg2", True, 0.0, True),
        ("pg2", True, SPEC.renew_s, False),
        ("pg2", True, 10 * SPEC.renew_s, True),  # the previous probe had become stale
        ("pg2", False, 0.0, True),
        ("pg2", False, 0.0, True),
        ("pg2", None, 0.0, True),
        ("pg2", True, 0.0, True),
        ("pg3", True, 0.0, True),
    ):
        clock.shift_s += later_s
        group.loop._wakeup.clear()
        group.loop._note_observation(node, 1, writable, "x")
        assert group.loop._wakeup.is_set() is is_news, (node, writable, later_s)


async def test_patience_with_a_holder_begins_anew_with_each_of_its_epochs(group: Looped) -> None:
    """Found by the simulator: a leader that reacquired its lease was voted unusable at once, based on probes from the previous epoch."""
    since = []
    for epoch in (1, 1, 2, 2):
        group.stage.clock.shift_s += SPEC.renew_s
        group.loop._note_observation("pg2", epoch, writable=False, sentence="x")
        assert group.stage.runtime_state.observation is not None
        since.append(group.stage.runtime_state.observation.since)
    assert since[0] == since[1]
    assert since[1].boot_ns < since[2].boot_ns
    assert since[2] == since[3]


async def test_a_question_about_the_session_that_hangs_holds_up_no_reading(group: Looped) -> None:
    """Consul delays this request right after an election. Two seconds without a read would delay a failover by as much."""
    await group.loop.start()
    await eventually_async(lambda: group.stage.runtime_state.session and group.stage.runtime_state.reading, 5)
    asked = len(group.stage.wires.session_questions)
    group.stage.wires.session_gate.clear()
    group.stage.clock.shift_s += 2 * SPEC.renew_s
    await eventually_async(lambda: len(group.stage.wires.session_questions) > asked, 5, "it checks its session")
    await group.write(first_record(holder="pg2"))
    try:
        reading = group.stage.runtime_state.reading
        await eventually_async(lambda: group.stage.runtime_state.reading is not reading, 0.5, "it keeps reading")
    finally:
        group.stage.wires.session_gate.set()
