"""Tests that a group's loop avoids needless work, which would take CPU time from the database on the same host."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.decision.command import CommandResult, FenceService, RenewLease
from agent.decision.lease import Position, Terms
from agent.decision.view import Replica, ServiceState
from agent.toolkit.errors import CoordinationError
from tests.polling import eventually_async
from tests.unit.agent.loop_harness import LoopHarness, loop_harness
from tests.unit.agent.node_harness import SPEC, first_record

LAGGING_REPLICA = Replica("pg2", streaming=True, flushed_lsn=90, is_sync=True, sender_pid=1, reply_stamp="once", has_unflushed_wal=True)
"""A standby that has not yet flushed everything that its primary has."""


class RecordingEvent(asyncio.Event):
    count = 0

    def set(self) -> None:
        self.count += 1
        super().set()


@pytest.fixture
async def group() -> AsyncIterator[LoopHarness]:
    async with loop_harness() as running_group:
        yield running_group


async def test_session_is_checked_seldom_unless_something_has_happened(group: LoopHarness) -> None:
    session_checks = group.node.coordinator.session_checks
    clock = group.node.clock

    async def count_checks_after(periods: float) -> int:
        clock.shift_s += periods * SPEC.renew_s
        await group.loop._ensure_session()
        return len(session_checks)

    await group.loop._ensure_session()
    assert [await count_checks_after(periods) for periods in (0, 1.5, 8, 1, 1.5)] == [0, 0, 0, 1, 1]
    await group.write_lease(first_record(holder="pg2"))
    await group.loop.refresh_reading()
    assert [await count_checks_after(periods) for periods in (0, 1.5)] == [2, 2]
    group.loop._on_command_finished(CommandResult(RenewLease(1, "x", first_record()), ok=False, sentence="invalid session", duration_s=0.1))
    await group.loop._ensure_session()
    assert len(session_checks) == 3
    group.node.coordinator.session_error = CoordinationError("no answer")
    clock.shift_s += 11 * SPEC.renew_s
    for _ in range(2):
        with pytest.raises(CoordinationError):
            await group.loop._ensure_session()


async def test_heartbeat_follows_each_routine_renewal() -> None:
    spec = replace(SPEC, renew_s=10.0, terms=Terms(60.0, 0.3))
    async with loop_harness(spec, is_member=False) as witness:
        runtime_state = witness.node.runtime_state
        await witness.write_lease(first_record(holder="pg2", terms=spec.terms))
        await witness.loop.start()
        await eventually_async(witness.heartbeat)
        runtime_state.reads_since = witness.node.clock.now().after(-2 * spec.terms.ttl_s)  # it no longer waits for the other nodes
        witness.loop._publish_now = published = RecordingEvent()
        for sequence in (2, 3):
            await eventually_async(lambda: runtime_state.reading.members and not runtime_state.has_changes)
            await witness.write_lease(first_record(holder="pg2", terms=spec.terms, sequence=sequence, nonce=f"n{sequence}"))
            await eventually_async(lambda sequence=sequence: published.count == sequence - 1)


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
