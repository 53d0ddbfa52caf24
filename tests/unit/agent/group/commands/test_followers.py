from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.endpoint import EndpointEventKind
from agent.decision.command import AssignVips, CommandResult, HookRole, PointEndpoints, ProbeVips, RemoveVips, RunHooks
from agent.decision.group import Candidacy, Durability
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Attempt, HeldLease
from agent.decision.view import EndpointView, LastHookRun, ServiceState, VipState
from agent.group.commands import followers as route_runner
from agent.group.commands.executor import Executor
from agent.group.commands.lease import arm_fences
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.hooks import HookSpec
from agent.routing.vips import Vips
from tests.polling import eventually_async
from tests.unit.agent.group.standing import LEADER, StandInEndpoint, StandInFollower
from tests.unit.agent.looped import looped
from tests.unit.agent.stage import SPEC, Stage, first_record

ALONE = replace(SPEC, members={"pg1": Candidacy()}, witnesses=(), durability=Durability.ASYNC)
"""A group with one member, which bootstraps by itself and becomes the leader."""


@pytest.fixture
def vip(stage: Stage) -> StandInFollower:
    """Make this node the leader of epoch 1 for two more seconds, and return its only VIP."""
    now = stage.clock.now()
    stage.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    stage.runtime_state.fences = replace(stage.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5))
    one = StandInFollower()

    def note(routes: tuple[object, ...]) -> None:
        stage.runtime_state.vips = routes  # type: ignore[assignment]

    stage.tools.vips = Vips((one,), stage.clock, note)
    return one


async def test_it_is_raised_for_what_is_left_of_the_acknowledged_deadline(stage: Stage, vip: StandInFollower) -> None:
    assert await route_runner.assign_vips(stage.tools, AssignVips(1)) == "all VIPs are assigned to this node"
    assert vip.lifetimes_s[0] is not None
    assert 0.5 < vip.lifetimes_s[0] <= 1.5
    assert [route.state for route in stage.runtime_state.vips] == [VipState.PRESENT]
    assert await route_runner.remove_vips(stage.tools, RemoveVips(1)) == "removed all VIPs from this node"
    vip.other = "02:00:00:00:00:02"
    assert "probed" in await route_runner.probe_vips(stage.tools, ProbeVips(1))
    said = await route_runner.assign_vips(stage.tools, AssignVips(1))
    assert said.startswith("did not assign vip 192.0.2.100 ")
    assert stage.tools.vips is not None
    await stage.tools.vips.close()


@pytest.mark.parametrize("what", ["no lease", "another epoch", "a newer epoch", "late"])
async def test_without_the_right_to_it_nothing_is_raised(stage: Stage, vip: StandInFollower, what: str) -> None:
    if what == "no lease":
        stage.runtime_state.held_lease = None
    elif what == "a newer epoch":
        stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(2, 0))
    elif what == "late":
        stage.clock.shift_s = 3.0
    with pytest.raises(ActionTooLate):
        await route_runner.assign_vips(stage.tools, AssignVips(2 if what == "another epoch" else 1))
    assert not vip.here


async def test_the_executor_refuses_a_raise_of_an_older_epoch_and_never_a_drop(stage: Stage, vip: StandInFollower) -> None:
    vip.here = True
    stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(2, 0))
    ends: list[CommandResult] = []
    executor = Executor(stage.tools, stage.clock, ends.append)
    assert executor.start(AssignVips(1))
    await eventually_async(lambda: ends)
    assert not ends[0].ok
    assert "epoch 2 has begun" in ends[0].sentence
    assert executor.start(RemoveVips(1))
    await eventually_async(lambda: len(ends) == 2)
    assert ends[1].ok
    assert not vip.here


# ------------------------------------------------------------------ when the deadline is extended


async def test_a_moved_deadline_renews_what_stands(stage: Stage, vip: StandInFollower) -> None:
    await route_runner.assign_vips(stage.tools, AssignVips(1))
    await arm_fences(stage.tools)
    assert vip.calls[-1] == "renew"
    assert vip.lifetimes_s[-1] is not None
    assert 1.5 < vip.lifetimes_s[-1] <= 2.0


async def test_a_deadline_that_the_watchdog_refused_renews_nothing(stage: Stage, vip: StandInFollower) -> None:
    await route_runner.assign_vips(stage.tools, AssignVips(1))
    stage.watchdog.error = "the deadline passed already"
    await arm_fences(stage.tools)
    assert "renew" not in vip.calls


async def test_in_a_pause_it_stands_for_good(stage: Stage, vip: StandInFollower) -> None:
    assert not vip.here
    held_lease = stage.runtime_state.held_lease
    assert held_lease is not None
    paused = replace(held_lease.record, paused=True)
    stage.runtime_state.held_lease = replace(held_lease, record=paused)
    assert route_runner.vip_lifetime_s(stage.tools) is not None  # the watchdog is not suspended yet
    stage.runtime_state.fences = replace(stage.runtime_state.fences, suspended=True)
    assert route_runner.vip_lifetime_s(stage.tools) is None
    running = Attempt(replace(paused, paused=False), stage.clock.now())
    stage.runtime_state.held_lease = replace(stage.runtime_state.held_lease, attempts=(running,))
    assert route_runner.vip_lifetime_s(stage.tools) is not None


async def test_nobody_else_s_lease_gives_it_a_lifetime(stage: Stage, vip: StandInFollower) -> None:
    assert not vip.here
    stage.runtime_state.highest_seen = max(stage.runtime_state.highest_seen, HighWaterMark(2, 0))
    with pytest.raises(ActionTooLate):
        route_runner.vip_lifetime_s(stage.tools)


# ------------------------------------------------------------------ in a group's loop


async def test_elected_it_is_asked_about_then_raised_and_dropped_before_the_give_up() -> None:
    async with looped(ALONE) as one:
        follower = StandInFollower()
        one.stage.tools.vips = Vips((follower,), one.stage.clock, one.loop.on_vips_changed)
        await one.loop.start()
        await one.until("RaiseRoutes")
        assert follower.calls[:2] == ["ask", "raise"]
        assert follower.here
        await one.stage.clock.advance_until(lambda: "renew" in follower.calls)
        beat = await eventually_async(one.heartbeat)
        assert beat is not None
        await eventually_async(lambda: [route.state for route in one.loop.fresh_view().vips] == [VipState.PRESENT])
        follower.here = False  # removed manually, so the agent assigns it again
        await one.stage.clock.advance_until(lambda: follower.here)
        one.stage.service.seen = replace(one.stage.service.seen, state=ServiceState.DOWN)
        await one.loop.refresh_service()
        await one.until("DropRoutes")
        assert not follower.here


async def test_elected_its_signposts_are_turned_and_told_and_left_alone_when_it_leads_no_more() -> None:
    async with looped(ALONE) as one:
        name = StandInEndpoint()
        news = []
        runtime_state = one.stage.runtime_state
        one.stage.tools.endpoints = LeaderEndpoints((name,), LEADER, one.stage.clock, runtime_state.set_endpoints, news.append)
        await one.loop.start()
        await one.until("PointSignposts")
        await eventually_async(lambda: name.turned == 1)
        await eventually_async(lambda: one.loop.fresh_view().members["pg1"].endpoints == (EndpointView("dns db", 1, here=True),))

        async def told() -> bool:
            beat = await one.heartbeat()
            return beat is not None and beat.signposts == (EndpointView("dns db", 1, here=True),)

        await eventually_async(told, what="the heartbeat lists the endpoint")
        one.stage.service.seen = replace(one.stage.service.seen, state=ServiceState.DOWN)
        await one.loop.refresh_service()
        await one.until("RestSignposts")
        assert runtime_state.endpoints == (EndpointView("dns db"),)
        assert [each.kind for each in news] == [EndpointEventKind.UPDATED]
        await one.stage.tools.endpoints.close()


async def test_without_the_lease_no_signpost_is_turned(stage: Stage) -> None:
    name = StandInEndpoint()
    stage.tools.endpoints = LeaderEndpoints((name,), LEADER, stage.clock, stage.runtime_state.set_endpoints, lambda _: None)
    await route_runner.update_endpoints(stage.tools, PointEndpoints(1))
    await eventually_async(lambda: "no longer holds the lease of epoch 1" in stage.runtime_state.endpoints[0].sentence)
    assert name.turned is None
    await stage.tools.endpoints.close()


# ------------------------------------------------------------------ hooks


def saying(role: HookRole, where: Path, code: int = 0) -> HookSpec:
    script = (
        f"import os; open({str(where)!r}, 'a').write(os.environ['QUORATE_ROLE'] + os.environ['QUORATE_EPOCH']); print('ok'); exit({code})"
    )
    return HookSpec(role, (sys.executable, "-c", script), 10.0)


@pytest.mark.usefixtures("vip")
async def test_hooks_are_run_and_remembered(stage: Stage, tmp_path: Path) -> None:
    stage.tools.hooks = (
        saying(HookRole.ELECTED, tmp_path / "a"),
        saying(HookRole.DEFEATED, tmp_path / "b"),
        saying(HookRole.ELECTED, tmp_path / "c"),
    )
    assert await route_runner.run_hooks(stage.tools, RunHooks(1, HookRole.ELECTED)) == "ran the on_elected hooks; ok; ok"
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a": "elected1", "c": "elected1"}
    assert stage.runtime_state.last_hook_run == stage.tools.persistent_state.state.told == LastHookRun(1, HookRole.ELECTED)
    assert stage.folder.load("pg-main").told == LastHookRun(1, HookRole.ELECTED)
    stage.runtime_state.held_lease = None
    assert await route_runner.run_hooks(stage.tools, RunHooks(1, HookRole.DEFEATED)) == "ran the on_defeated hooks; ok"


@pytest.mark.usefixtures("vip")
async def test_a_hook_that_fails_is_not_remembered(stage: Stage, tmp_path: Path) -> None:
    stage.tools.hooks = (saying(HookRole.ELECTED, tmp_path / "a", 1), saying(HookRole.ELECTED, tmp_path / "b"))
    with pytest.raises(ActionError, match="exited with code 1: ok"):
        await route_runner.run_hooks(stage.tools, RunHooks(1, HookRole.ELECTED))
    assert not (tmp_path / "b").exists()
    assert stage.runtime_state.last_hook_run is None
    stage.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate):
        await route_runner.run_hooks(stage.tools, RunHooks(1, HookRole.ELECTED))
