from __future__ import annotations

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
from agent.group.tools import ExecutorContext
from tests.unit.agent.stage import SPEC, ShiftedClock, Stage, first_record

PROMOTE = PromoteService(1, None, ())


@pytest.fixture
def leading(stage: Stage) -> Stage:
    """Make this node the leader of epoch 1. Its lease lasts 2 s, and the watchdog's deadline is in 1.5 s."""
    now = stage.clock.now()
    stage.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(1, 1))
    stage.runtime_state.fences = replace(stage.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5))
    return stage


def test_the_earlier_deadline_counts(leading: Stage) -> None:
    held_lease = leading.runtime_state.held_lease
    armed = leading.runtime_state.fences.armed_deadline
    assert held_lease is not None
    assert leading.tools.effective_deadline == armed
    leading.runtime_state.fences = replace(leading.runtime_state.fences, armed_deadline=leading.clock.now().after(60))
    assert leading.tools.effective_deadline == held_lease.deadline


@pytest.mark.parametrize("fences", [{"armed_epoch": 2}, {"armed_epoch": None}, {"armed_deadline": None}])
def test_what_the_watchdog_does_not_hold_is_not_owned(leading: Stage, fences: dict[str, object]) -> None:
    leading.runtime_state.fences = replace(leading.runtime_state.fences, **fences)  # type: ignore[arg-type]
    assert leading.tools.effective_deadline is None
    leading.runtime_state.group = replace(SPEC, required_fences=frozenset({FenceLayer.SEAL}))
    assert leading.runtime_state.held_lease is not None
    assert leading.tools.effective_deadline == leading.runtime_state.held_lease.deadline


def test_nobody_owns_what_was_never_dated(leading: Stage) -> None:
    assert leading.runtime_state.held_lease is not None
    leading.runtime_state.held_lease = replace(leading.runtime_state.held_lease, confirmed_sent_at=None)
    assert leading.tools.effective_deadline is None
    leading.runtime_state.held_lease = None
    assert leading.tools.effective_deadline is None


def test_the_lease_permits_while_it_lasts(leading: Stage) -> None:
    guard = leading.tools.lease_guard(PROMOTE, "")
    guard.permit()
    leading.clock.shift_s += 1.5
    with pytest.raises(ActionTooLate, match="epoch 1 has expired"):
        guard.permit()


def test_permission_is_asked_anew_each_time(leading: Stage) -> None:
    guard = leading.tools.lease_guard(PROMOTE, "")
    leading.runtime_state.highest_seen = max(leading.runtime_state.highest_seen, HighWaterMark(2, 1))
    with pytest.raises(ActionTooLate, match=r"newer epoch \(2\)"):
        guard.permit()
    leading.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate, match="no longer holds"):
        guard.permit()


def test_the_lease_of_another_epoch_permits_nothing(leading: Stage) -> None:
    with pytest.raises(ActionTooLate, match="no longer holds the lease of epoch 2"):
        leading.tools.lease_guard(replace(PROMOTE, epoch=2), "").permit()


def test_without_an_acknowledged_deadline_nothing_is_permitted(leading: Stage) -> None:
    leading.runtime_state.fences = replace(leading.runtime_state.fences, armed_deadline=None)
    with pytest.raises(ActionTooLate, match="expired"):
        leading.tools.lease_guard(PROMOTE, "").permit()


async def test_what_only_makes_it_safer_is_always_permitted_and_journaled(stage: Stage) -> None:
    entry = await stage.tools.journal.begin("StopService", 1, SPEC.name)
    guard = stage.tools.unrestricted_guard(PROMOTE, entry)
    guard.permit()
    await guard.step("stop")
    assert [e.steps for e in stage.tools.journal.unfinished()] == [("stop",)]


async def test_a_fence_waits_for_no_disk(stage: Stage) -> None:
    await stage.tools.journal.close()
    guard = stage.tools.fence_guard()
    guard.permit()
    await guard.step("kill")


async def test_a_step_is_in_the_journal_before_an_agent_dies_at_it(stage: Stage, tmp_path: Path) -> None:
    passed: list[tuple[str, str, int]] = []

    class Noting(CrashPoint):
        def before_step(self, command: str, step: str) -> None:
            passed.append((command, step, len(stage.tools.journal.unfinished()[0].steps)))

    stage.tools.crash_point = Noting({crash_points.ENVIRONMENT_VARIABLE: ""}, tmp_path)
    entry = await stage.tools.journal.begin("PromoteService", 1, SPEC.name)
    await stage.tools.lease_guard(PROMOTE, entry).step("promote")
    await stage.tools.unrestricted_guard(FenceService(1, ""), entry).step("kill")
    assert passed == [("PromoteService", "promote", 1), ("FenceService", "kill", 2)]


async def test_nobody_asked_for_fresh_facts_yet(stage: Stage) -> None:
    plain = ExecutorContext(
        ShiftedClock(),
        stage.wires,
        stage.runtime_state,
        stage.tools.persistent_state,
        stage.tools.journal,
        None,
        None,
        stage.tools.crash_point,
    )
    await plain.refresh()
    await plain.refresh_reading()
    assert stage.tools.require_service() is stage.service
