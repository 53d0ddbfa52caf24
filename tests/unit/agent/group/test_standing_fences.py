from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import replace

import pytest

from agent.decision.command import Command, FollowLeader, HookRole, RejoinMode, RejoinService, RunHooks, StartService
from agent.decision.group import FenceLayer
from agent.decision.lease import Position
from agent.decision.view import InFlight, ServiceState
from agent.group.standing_fences import armed_fences
from tests.unit.agent.looped import Looped, looped


@pytest.fixture
async def group() -> AsyncIterator[Looped]:
    async with looped() as one:
        yield one


@pytest.mark.parametrize(
    ("alive", "state", "sealed", "standing"),
    [
        (True, ServiceState.STANDBY, False, {FenceLayer.WATCHDOG, FenceLayer.SEAL}),
        (True, ServiceState.PRIMARY, False, {FenceLayer.WATCHDOG}),
        (True, ServiceState.PRIMARY, True, {FenceLayer.WATCHDOG, FenceLayer.SEAL}),
        (False, ServiceState.DOWN, False, {FenceLayer.SEAL}),
    ],
)
async def test_which_fences_stand(group: Looped, alive: bool, state: ServiceState, sealed: bool, standing: set[FenceLayer]) -> None:
    group.stage.watchdog.alive = alive
    group.stage.service.seen = replace(group.stage.service.seen, state=state, sealed=sealed, position=Position(1, 1))
    await group.loop.refresh_service()
    fences = armed_fences(group.stage.tools)
    assert fences.available == standing
    assert fences.watchdog_alive is alive


async def test_how_the_kernel_layer_stands_is_shown(group: Looped) -> None:
    group.stage.tools.kernel_unavailable_reason = "no numbers"
    fences = armed_fences(group.stage.tools)
    assert (fences.kernel_epoch, fences.kernel_problem) == (None, "no numbers")
    kernel = group.stage.with_kernel()
    kernel.epoch = 4
    fences = armed_fences(group.stage.tools)
    assert FenceLayer.KERNEL in fences.available
    assert (fences.kernel_epoch, fences.kernel_problem) == (4, "")
    kernel.is_working = False
    kernel.epoch = None
    kernel.problem = "no right"
    fences = armed_fences(group.stage.tools)
    assert FenceLayer.KERNEL not in fences.available
    assert (fences.kernel_epoch, fences.kernel_problem) == (None, "no right")


async def test_what_has_not_changed_is_no_news(group: Looped) -> None:
    group.stage.runtime_state.fences = armed_fences(group.stage.tools)
    assert armed_fences(group.stage.tools) is group.stage.runtime_state.fences


@pytest.mark.parametrize(
    "command",
    [StartService(1), FollowLeader(2, "pg2"), RejoinService(2, "pg2", RejoinMode.REWIND), RunHooks(2, HookRole.DEFEATED)],
    ids=lambda command: type(command).__name__,
)
@pytest.mark.parametrize("state", [ServiceState.DOWN, ServiceState.STARTING, ServiceState.STANDBY])
async def test_a_deadline_of_before_does_not_kill_what_starts_or_follows_for_long(
    group: Looped, command: Command, state: ServiceState
) -> None:
    """Regression test: a renewal in flight armed the watchdog again after the service had been stopped for a switchover."""
    runtime_state = group.stage.runtime_state
    now = group.stage.clock.now()
    await group.loop.refresh_reading()
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=1, armed_deadline=now.after(9))
    group.stage.service.seen = replace(group.stage.service.seen, state=state)
    runtime_state.in_flight[1] = InFlight(command, now)
    await group.loop.refresh_service()
    runtime_state.in_flight.clear()
    assert group.stage.watchdog.calls == ["release pg-main"]
