import sys
from dataclasses import replace
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.endpoint import EndpointEventKind
from agent.decision.command import AssignVips, CommandResult, HookRole, PointEndpoints, ProbeVips, RemoveVips, RunHooks, StartService
from agent.decision.group import Candidacy, Durability
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import Attempt, HeldLease
from agent.decision.view import EndpointView, LastHookRun, ServiceState, VipState
from agent.group.commands import routing as route_runner
from agent.group.commands import service as service_runner
from agent.group.commands.executor import Executor
from agent.group.commands.lease import arm_fences
from agent.routing.endpoints import LeaderEndpoints
from agent.routing.hooks import HookSpec
from agent.routing.vips import Vips
from tests.polling import eventually_async
from tests.unit.agent.group.fake_routing import LEADER, FakeEndpoint, FakeVip
from tests.unit.agent.loop_harness import loop_harness
from tests.unit.agent.node_harness import SPEC, NodeHarness, first_record

SINGLE_MEMBER_GROUP = replace(SPEC, members={"pg1": Candidacy()}, witnesses=(), durability=Durability.ASYNC)
"""A group with one member, which bootstraps by itself and becomes the leader."""


@pytest.fixture
def vip(harness: NodeHarness) -> FakeVip:
    """Make this node the leader of epoch 1 for two more seconds, and return its only VIP."""
    now = harness.clock.now()
    harness.runtime_state.held_lease = HeldLease(first_record(), 3, "s1", confirmed_sent_at=now)
    harness.runtime_state.fences = replace(harness.runtime_state.fences, armed_epoch=1, armed_deadline=now.after(1.5))
    follower = FakeVip()

    def on_change(views: tuple[object, ...]) -> None:
        harness.runtime_state.vips = views  # type: ignore[assignment]

    harness.context.vips = Vips((follower,), harness.clock, on_change)
    return follower


async def test_vip_is_assigned_for_the_time_left_until_the_watchdogs_deadline(harness: NodeHarness, vip: FakeVip) -> None:
    assert await route_runner.assign_vips(harness.context, AssignVips(1)) == "all VIPs are assigned to this node"
    assert vip.lifetimes_s[0] is not None
    assert 0.5 < vip.lifetimes_s[0] <= 1.5
    assert [vip_view.state for vip_view in harness.runtime_state.vips] == [VipState.PRESENT]
    assert await route_runner.remove_vips(harness.context, RemoveVips(1)) == "removed all VIPs from this node"
    vip.conflicting_mac = "02:00:00:00:00:02"
    assert "probed" in await route_runner.probe_vips(harness.context, ProbeVips(1))
    message = await route_runner.assign_vips(harness.context, AssignVips(1))
    assert message.startswith("did not assign vip 192.0.2.100 ")
    assert harness.context.vips is not None
    await harness.context.vips.close()


@pytest.mark.parametrize("obstacle", ["no lease", "another epoch", "a newer epoch", "late"])
async def test_vip_is_not_assigned_without_a_valid_lease(harness: NodeHarness, vip: FakeVip, obstacle: str) -> None:
    if obstacle == "no lease":
        harness.runtime_state.held_lease = None
    elif obstacle == "a newer epoch":
        harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(2, 0))
    elif obstacle == "late":
        harness.clock.shift_s = 3.0
    with pytest.raises(ActionTooLate):
        await route_runner.assign_vips(harness.context, AssignVips(2 if obstacle == "another epoch" else 1))
    assert not vip.is_assigned


async def test_executor_refuses_an_assignment_from_an_older_epoch_but_not_a_removal(harness: NodeHarness, vip: FakeVip) -> None:
    vip.is_assigned = True
    harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(2, 0))
    results: list[CommandResult] = []
    executor = Executor(harness.context, harness.clock, results.append)
    assert executor.start(AssignVips(1))
    await eventually_async(lambda: results)
    assert not results[0].ok
    assert "epoch 2 has begun" in results[0].sentence
    assert executor.start(RemoveVips(1))
    await eventually_async(lambda: len(results) == 2)
    assert results[1].ok
    assert not vip.is_assigned


# ------------------------------------------------------------------ when the deadline is extended


async def test_extended_deadline_renews_the_assigned_vip(harness: NodeHarness, vip: FakeVip) -> None:
    await route_runner.assign_vips(harness.context, AssignVips(1))
    await arm_fences(harness.context)
    assert vip.calls[-1] == "renew"
    assert vip.lifetimes_s[-1] is not None
    assert 1.5 < vip.lifetimes_s[-1] <= 2.0


async def test_deadline_that_the_watchdog_refused_does_not_renew_the_vip(harness: NodeHarness, vip: FakeVip) -> None:
    await route_runner.assign_vips(harness.context, AssignVips(1))
    harness.watchdog.error = "the deadline passed already"
    await arm_fences(harness.context)
    assert "renew" not in vip.calls


async def test_vip_has_no_lifetime_limit_during_a_pause(harness: NodeHarness, vip: FakeVip) -> None:
    assert not vip.is_assigned
    held_lease = harness.runtime_state.held_lease
    assert held_lease is not None
    paused = replace(held_lease.record, paused=True)
    harness.runtime_state.held_lease = replace(held_lease, record=paused)
    assert route_runner.vip_lifetime_s(harness.context) is not None  # the watchdog is not suspended yet
    harness.runtime_state.fences = replace(harness.runtime_state.fences, paused=True)
    assert route_runner.vip_lifetime_s(harness.context) is None
    resuming = Attempt(replace(paused, paused=False), harness.clock.now())
    harness.runtime_state.held_lease = replace(harness.runtime_state.held_lease, attempts=(resuming,))
    assert route_runner.vip_lifetime_s(harness.context) is not None


async def test_vip_gets_no_lifetime_once_a_later_epoch_is_known(harness: NodeHarness, vip: FakeVip) -> None:
    assert not vip.is_assigned
    harness.runtime_state.highest_seen = max(harness.runtime_state.highest_seen, HighWaterMark(2, 0))
    with pytest.raises(ActionTooLate):
        route_runner.vip_lifetime_s(harness.context)


# ------------------------------------------------------------------ in a group's loop


async def test_loop_probes_assigns_renews_restores_and_removes_the_vip() -> None:
    async with loop_harness(SINGLE_MEMBER_GROUP) as group:
        follower = FakeVip()
        group.node.context.vips = Vips((follower,), group.node.clock, group.loop.on_vips_changed)
        await group.loop.start()
        await group.until_done("RaiseRoutes")
        assert follower.calls[:2] == ["ask", "raise"]
        assert follower.is_assigned
        await group.node.clock.advance_until(lambda: "renew" in follower.calls)
        heartbeat = await eventually_async(group.heartbeat)
        assert heartbeat is not None
        await eventually_async(lambda: [vip_view.state for vip_view in group.loop.fresh_view().vips] == [VipState.PRESENT])
        follower.is_assigned = False  # removed manually, so the agent assigns it again
        await group.node.clock.advance_until(lambda: follower.is_assigned)
        group.node.service.view = replace(group.node.service.view, state=ServiceState.DOWN)
        await group.loop.refresh_service()
        await group.until_done("DropRoutes")
        assert not follower.is_assigned


async def test_loop_points_and_publishes_the_endpoints_and_releases_them_after_a_crash() -> None:
    async with loop_harness(SINGLE_MEMBER_GROUP) as group:
        record = FakeEndpoint()
        events = []
        runtime_state = group.node.runtime_state
        group.node.context.endpoints = LeaderEndpoints((record,), LEADER, group.node.clock, runtime_state.set_endpoints, events.append)
        await group.loop.start()
        await group.until_done("PointSignposts")
        await eventually_async(lambda: record.updated_epoch == 1)
        await eventually_async(lambda: group.loop.fresh_view().members["pg1"].endpoints == (EndpointView("dns db", 1, here=True),))

        async def is_published() -> bool:
            heartbeat = await group.heartbeat()
            return heartbeat is not None and heartbeat.endpoints == (EndpointView("dns db", 1, here=True),)

        await eventually_async(is_published, what="the heartbeat lists the endpoint")
        group.node.service.view = replace(group.node.service.view, state=ServiceState.DOWN)
        await group.loop.refresh_service()
        await group.until_done("RestSignposts")
        assert runtime_state.endpoints == (EndpointView("dns db"),)
        assert [event.kind for event in events] == [EndpointEventKind.UPDATED]
        await group.node.context.endpoints.close()


@pytest.mark.parametrize("hangs", [False, True])
async def test_start_of_a_standby_withdraws_the_endpoints_without_waiting_for_them(harness: NodeHarness, hangs: bool) -> None:
    other = FakeEndpoint("other", updated_epoch=1, hangs=hangs, errors={"withdraw": ActionError("unreachable")})
    record = FakeEndpoint(updated_epoch=1)
    events = []
    harness.context.endpoints = LeaderEndpoints((other, record), LEADER, harness.clock, harness.runtime_state.set_endpoints, events.append)
    await service_runner.start(harness.context, StartService(0))
    await eventually_async(lambda: record.updated_epoch is None)
    assert [(event.kind, event.name) for event in events] == ([] if hangs else [(EndpointEventKind.FAILED, "other")])
    other.hangs = False
    await harness.context.endpoints.close()


async def test_endpoint_is_not_updated_without_the_lease(harness: NodeHarness) -> None:
    record = FakeEndpoint()
    harness.context.endpoints = LeaderEndpoints((record,), LEADER, harness.clock, harness.runtime_state.set_endpoints, lambda _: None)
    await route_runner.update_endpoints(harness.context, PointEndpoints(1))
    await eventually_async(lambda: "no longer holds the lease of epoch 1" in harness.runtime_state.endpoints[0].sentence)
    assert record.updated_epoch is None
    await harness.context.endpoints.close()


# ------------------------------------------------------------------ hooks


def recording_hook(role: HookRole, path: Path, code: int = 0) -> HookSpec:
    script = (
        f"import os; open({str(path)!r}, 'a').write(os.environ['QUORATE_ROLE'] + os.environ['QUORATE_EPOCH']); print('ok'); exit({code})"
    )
    return HookSpec(role, (sys.executable, "-c", script), 10.0)


@pytest.mark.usefixtures("vip")
async def test_hooks_of_the_role_are_run_and_the_run_is_stored(harness: NodeHarness, tmp_path: Path) -> None:
    harness.context.hooks = (
        recording_hook(HookRole.ELECTED, tmp_path / "a"),
        recording_hook(HookRole.DEFEATED, tmp_path / "b"),
        recording_hook(HookRole.ELECTED, tmp_path / "c"),
    )
    assert await route_runner.run_hooks(harness.context, RunHooks(1, HookRole.ELECTED)) == "ran the on_elected hooks; ok; ok"
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a": "elected1", "c": "elected1"}
    assert harness.runtime_state.last_hook_run == harness.context.persistent_state.state.told == LastHookRun(1, HookRole.ELECTED)
    assert harness.state_dir.load("pg-main").told == LastHookRun(1, HookRole.ELECTED)
    harness.runtime_state.held_lease = None
    assert await route_runner.run_hooks(harness.context, RunHooks(1, HookRole.DEFEATED)) == "ran the on_defeated hooks; ok"


@pytest.mark.usefixtures("vip")
async def test_failed_hook_stops_the_others_and_is_not_stored(harness: NodeHarness, tmp_path: Path) -> None:
    harness.context.hooks = (recording_hook(HookRole.ELECTED, tmp_path / "a", 1), recording_hook(HookRole.ELECTED, tmp_path / "b"))
    with pytest.raises(ActionError, match="exited with code 1: ok"):
        await route_runner.run_hooks(harness.context, RunHooks(1, HookRole.ELECTED))
    assert not (tmp_path / "b").exists()
    assert harness.runtime_state.last_hook_run is None
    harness.runtime_state.held_lease = None
    with pytest.raises(ActionTooLate):
        await route_runner.run_hooks(harness.context, RunHooks(1, HookRole.ELECTED))
