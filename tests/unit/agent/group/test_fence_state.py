from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.decision.command import Command, FollowLeader, HookRole, RejoinMode, RejoinService, RunHooks, StartService
from agent.decision.group import FenceLayer
from agent.decision.lease import Position
from agent.decision.view import InFlight, ServiceState
from agent.group.fences.state import armed_fences
from tests.unit.agent.loop_harness import LoopHarness, loop_harness


@pytest.fixture
async def group() -> AsyncIterator[LoopHarness]:
    async with loop_harness() as running_group:
        yield running_group


@pytest.mark.parametrize(
    ("alive", "state", "sealed", "available"),
    [
        (True, ServiceState.STANDBY, False, {FenceLayer.WATCHDOG, FenceLayer.SEAL}),
        (True, ServiceState.PRIMARY, False, {FenceLayer.WATCHDOG}),
        (True, ServiceState.PRIMARY, True, {FenceLayer.WATCHDOG, FenceLayer.SEAL}),
        (False, ServiceState.DOWN, False, {FenceLayer.SEAL}),
    ],
)
async def test_available_fences_depend_on_the_watchdog_and_the_seal(
    group: LoopHarness, alive: bool, state: ServiceState, sealed: bool, available: set[FenceLayer]
) -> None:
    group.node.watchdog.alive = alive
    group.node.service.view = replace(group.node.service.view, state=state, sealed=sealed, position=Position(1, 1))
    await group.loop.refresh_service()
    fences = armed_fences(group.node.context)
    assert fences.available == available
    assert fences.watchdog_alive is alive


async def test_kernel_fence_state_appears_in_the_fence_view(group: LoopHarness) -> None:
    group.node.context.kernel_unavailable_reason = "no numbers"
    fences = armed_fences(group.node.context)
    assert (fences.kernel_epoch, fences.kernel_problem) == (None, "no numbers")
    kernel = group.node.with_kernel()
    kernel.epoch = 4
    fences = armed_fences(group.node.context)
    assert FenceLayer.KERNEL in fences.available
    assert (fences.kernel_epoch, fences.kernel_problem) == (4, "")
    kernel.is_working = False
    kernel.epoch = None
    kernel.problem = "no right"
    fences = armed_fences(group.node.context)
    assert FenceLayer.KERNEL not in fences.available
    assert (fences.kernel_epoch, fences.kernel_problem) == (None, "no right")


async def test_unchanged_fence_view_is_reused(group: LoopHarness) -> None:
    group.node.runtime_state.fences = armed_fences(group.node.context)
    assert armed_fences(group.node.context) is group.node.runtime_state.fences


@pytest.mark.parametrize(
    "command",
    [StartService(1), FollowLeader(2, "pg2"), RejoinService(2, "pg2", RejoinMode.REWIND), RunHooks(2, HookRole.DEFEATED)],
    ids=lambda command: type(command).__name__,
)
@pytest.mark.parametrize("state", [ServiceState.DOWN, ServiceState.STARTING, ServiceState.STANDBY])
async def test_stale_deadline_is_released_during_a_long_running_standby_command(
    group: LoopHarness, command: Command, state: ServiceState
) -> None:
    """Regression test: a renewal in flight armed the watchdog again after the service had been stopped for a switchover."""
    runtime_state = group.node.runtime_state
    now = group.node.clock.now()
    await group.loop.refresh_reading()
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=1, armed_deadline=now.after(9))
    group.node.service.view = replace(group.node.service.view, state=state)
    runtime_state.in_flight[1] = InFlight(command, now)
    await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert group.node.watchdog.calls == ["release pg-main"]
