from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionTooLate
from agent.decision.command import FenceService, PromoteService
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import HeldLease
from agent.group import crash_points
from agent.group.crash_points import CrashPoint
from tests.unit.agent.node_harness import SPEC, NodeHarness, first_record

PROMOTE = PromoteService(1, None, ())


@pytest.fixture
def leader(harness: NodeHarness) -> NodeHarness:
    """Make this node the leader of epoch 1. Its lease lasts 2 s, and the watchdog's deadline is in 1.5 s."""
    now = harness.clock.now()
    harness.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(1, 1))
    harness.runtime_state.fences = replace(harness.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5))
    return harness


def test_effective_deadline_is_the_earlier_of_the_lease_and_the_watchdog(leader: NodeHarness) -> None:
    held_lease = leader.runtime_state.held_lease
    armed = leader.runtime_state.fences.armed_deadline
    assert held_lease is not None
    assert leader.context.effective_deadline == armed
    leader.runtime_state.fences = replace(leader.runtime_state.fences, armed_deadline=leader.clock.now().after(60))
    assert leader.context.effective_deadline == held_lease.deadline


@pytest.mark.parametrize("fences", [{"armed_epoch": 2}, {"armed_epoch": None}, {"armed_deadline": None}])
def test_no_effective_deadline_unless_a_required_watchdog_is_armed_for_the_epoch(leader: NodeHarness, fences: dict[str, object]) -> None:
    leader.runtime_state.fences = replace(leader.runtime_state.fences, **fences)  # type: ignore[arg-type]
    assert leader.context.effective_deadline is None
    leader.runtime_state.group = replace(SPEC, required_fences=frozenset({FenceLayer.SEAL}))
    assert leader.runtime_state.held_lease is not None
    assert leader.context.effective_deadline == leader.runtime_state.held_lease.deadline


def test_no_effective_deadline_without_a_confirmed_renewal(leader: NodeHarness) -> None:
    assert leader.runtime_state.held_lease is not None
    leader.runtime_state.held_lease = replace(leader.runtime_state.held_lease, confirmed_sent_at=None)
    assert leader.context.effective_deadline is None
    leader.runtime_state.held_lease = None
    assert leader.context.effective_deadline is None


def test_lease_guard_permits_until_the_deadline(leader: NodeHarness) -> None:
    guard = leader.context.lease_guard(PROMOTE, "")
    guard.permit()
    leader.clock.shift_s += 1.5
    with pytest.raises(ActionTooLate, match="epoch 1 has expired"):
        guard.permit()


def test_lease_guard_checks_the_current_state_each_time(leader: NodeHarness) -> None:
    guard = leader.context.lease_guard(PROMOTE, "")
    leader.runtime_state.highest_seen = max(leader.runtime_state.highest_seen, HighWaterMark(2, 1))
    with pytest.raises(ActionTooLate, match=r"newer epoch \(2\)"):
        guard.permit()
    leader.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate, match="no longer holds"):
        guard.permit()


def test_lease_guard_refuses_a_command_of_another_epoch(leader: NodeHarness) -> None:
    with pytest.raises(ActionTooLate, match="no longer holds the lease of epoch 2"):
        leader.context.lease_guard(replace(PROMOTE, epoch=2), "").permit()


def test_lease_guard_refuses_without_an_acknowledged_deadline(leader: NodeHarness) -> None:
    leader.runtime_state.fences = replace(leader.runtime_state.fences, armed_deadline=None)
    with pytest.raises(ActionTooLate, match="expired"):
        leader.context.lease_guard(PROMOTE, "").permit()


async def test_unrestricted_guard_always_permits_and_journals_steps(harness: NodeHarness) -> None:
    entry = await harness.context.journal.begin("StopService", 1, SPEC.name)
    guard = harness.context.unrestricted_guard(PROMOTE, entry)
    guard.permit()
    await guard.step("stop")
    assert [e.steps for e in harness.context.journal.unfinished()] == [("stop",)]


async def test_fence_guard_does_not_write_to_the_journal(harness: NodeHarness) -> None:
    await harness.context.journal.close()
    guard = harness.context.fence_guard()
    guard.permit()
    await guard.step("kill")


async def test_step_is_journaled_before_its_crash_point(harness: NodeHarness, tmp_path: Path) -> None:
    passed: list[tuple[str, str, int]] = []

    class RecordingCrashPoint(CrashPoint):
        def before_step(self, command: str, step: str) -> None:
            passed.append((command, step, len(harness.context.journal.unfinished()[0].steps)))

    harness.context.crash_point = RecordingCrashPoint({crash_points.ENVIRONMENT_VARIABLE: ""}, tmp_path)
    entry = await harness.context.journal.begin("PromoteService", 1, SPEC.name)
    await harness.context.lease_guard(PROMOTE, entry).step("promote")
    await harness.context.unrestricted_guard(FenceService(1, ""), entry).step("kill")
    assert passed == [("PromoteService", "promote", 1), ("FenceService", "kill", 2)]
