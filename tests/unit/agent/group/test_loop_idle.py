"""Tests that a group's loop avoids needless work, which would take CPU time from the database on the same host."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.decision.command import CommandResult, FenceService, RenewLease
from agent.decision.lease import Position
from agent.decision.view import Replica, ServiceState
from agent.toolkit.errors import CoordinationError
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.unit.agent.loop_harness import LoopHarness, loop_harness
from tests.unit.agent.node_harness import SPEC, first_record

LAGGING_REPLICA = Replica("pg2", streaming=True, flushed_lsn=90, is_sync=True, sender_pid=1, reply_stamp="once", has_unflushed_wal=True)
"""A standby that has not yet flushed everything that its primary has."""


@pytest.fixture
async def group() -> AsyncIterator[LoopHarness]:
    async with loop_harness() as running_group:
        yield running_group


async def test_session_is_checked_once_per_renewal_period_and_after_a_failed_command(group: LoopHarness) -> None:
    """It is not checked with each read, because every heartbeat of every member causes one."""
    session_checks = group.node.coordinator.session_checks
    clock = group.node.clock
    spec = group.node.runtime_state.group = replace(SPEC, renew_s=WAIT_LIMIT_S)  # only the test lets a period pass
    await group.loop._ensure_session()
    await group.loop._ensure_session()
    assert len(session_checks) == 0, "it was opened just now"
    clock.shift_s += spec.renew_s
    await group.loop._ensure_session()
    await group.loop._ensure_session()
    assert len(session_checks) == 1
    group.loop._on_command_finished(CommandResult(RenewLease(1, "x", first_record()), ok=False, sentence="invalid session", duration_s=0.1))
    await group.loop._ensure_session()
    assert len(session_checks) == 2
    group.node.coordinator.session_error = CoordinationError("no answer")
    clock.shift_s += spec.renew_s
    for _ in range(2):
        with pytest.raises(CoordinationError):
            await group.loop._ensure_session()


async def test_renewal_does_not_trigger_an_extra_heartbeat(group: LoopHarness) -> None:
    group.loop._publish_now.clear()
    group.loop._on_command_finished(CommandResult(RenewLease(1, "x", first_record()), ok=True, sentence="renewed", duration_s=0.1))
    assert not group.loop._publish_now.is_set()
    group.loop._on_command_finished(CommandResult(FenceService(1, "x"), ok=True, sentence="fenced", duration_s=0.1))
    assert group.loop._publish_now.is_set()


async def test_poll_without_relevant_changes_does_not_wake_the_loop(group: LoopHarness) -> None:
    service = group.node.service
    for changes, wakes in (
        ({}, True),  # nothing was decided yet
        ({}, False),
        ({"position": Position(1, 101)}, False),  # an advancing LSN can wait
        ({"position": Position(2, 101)}, True),
        ({"receiving": True}, True),
        ({"state": ServiceState.PRIMARY, "position": Position(2, 102)}, True),
        ({}, False),
        ({"replicas": (LAGGING_REPLICA,)}, True),
        ({}, True),  # an unresponsive standby is timed by each poll
        ({"replicas": (replace(LAGGING_REPLICA, flushed_lsn=102, reply_stamp="later"),)}, True),
        ({}, False),
    ):
        group.node.clock.shift_s += 0.001
        service.view = replace(service.view, **changes)  # type: ignore[arg-type]  # of several fields
        group.loop._wakeup.clear()
        await group.loop.refresh_service()
        assert group.loop._wakeup.is_set() is wakes, changes
        group.loop._iterate()


async def test_kernel_fence_that_becomes_available_wakes_the_loop(group: LoopHarness) -> None:
    kernel = group.node.with_kernel()
    for is_working, wakes in ((False, True), (False, False), (True, True), (True, False)):
        kernel.is_working = is_working
        group.loop._wakeup.clear()
        await group.loop.refresh_service()
        assert group.loop._wakeup.is_set() is wakes, is_working
        group.loop._iterate()


async def test_repeated_successful_probe_of_the_leader_does_not_wake_the_loop(group: LoopHarness) -> None:
    clock = group.node.clock
    for node, writable, elapsed_s, wakes in (
        ("pg2", True, 0.0, True),
        ("pg2", True, SPEC.renew_s, False),
        ("pg2", True, 10 * SPEC.renew_s, True),  # the previous probe had become stale
        ("pg2", False, 0.0, True),
        ("pg2", False, 0.0, True),
        ("pg2", None, 0.0, True),
        ("pg2", True, 0.0, True),
        ("pg3", True, 0.0, True),
    ):
        clock.shift_s += elapsed_s
        group.loop._wakeup.clear()
        group.loop._note_observation(node, 1, writable, "x")
        assert group.loop._wakeup.is_set() is wakes, (node, writable, elapsed_s)


async def test_grace_period_for_an_unwritable_leader_restarts_with_each_epoch(group: LoopHarness) -> None:
    """Found by the simulator: a leader that reacquired its lease was voted unusable at once, based on probes from the previous epoch."""
    since = []
    for epoch in (1, 1, 2, 2):
        group.node.clock.shift_s += SPEC.renew_s
        group.loop._note_observation("pg2", epoch, writable=False, sentence="x")
        assert group.node.runtime_state.observation is not None
        since.append(group.node.runtime_state.observation.since)
    assert since[0] == since[1]
    assert since[1].boot_ns < since[2].boot_ns
    assert since[2] == since[3]


async def test_hanging_session_check_does_not_block_reads(group: LoopHarness) -> None:
    """Consul delays this request right after an election. Two seconds without a read would delay a failover by as much."""
    await group.loop.start()
    await eventually_async(lambda: group.node.runtime_state.session and group.node.runtime_state.reading, 5)
    session_checks = len(group.node.coordinator.session_checks)
    group.node.coordinator.session_gate.clear()
    group.node.clock.shift_s += 2 * SPEC.renew_s
    await eventually_async(lambda: len(group.node.coordinator.session_checks) > session_checks, 5, "it checks its session")
    await group.write_lease(first_record(holder="pg2"))
    try:
        reading = group.node.runtime_state.reading
        await eventually_async(lambda: group.node.runtime_state.reading is not reading, 0.5, "it keeps reading")
    finally:
        group.node.coordinator.session_gate.set()
