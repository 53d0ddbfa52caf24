import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.decision.command import HookRole
from agent.decision.situation import SentinelSituation
from agent.engines.sentinel.routing import MAX_FAILED_HOOKS, FollowerSettings, SentinelFollower
from agent.engines.sentinel.rules import Choice, Verdict
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_directory import StateDirectory
from agent.routing.hooks import HookSpec
from agent.routing.vips import Vips
from tests.polling import eventually_async
from tests.unit.agent.group.fake_routing import FakeVip
from tests.unit.agent.node_harness import WRITER, ShiftedClock

HOLD_S = 5.0


@dataclass
class FakeEndpoints:
    """Endpoints that record the calls that they receive."""

    calls: list[int | str] = field(default_factory=list)
    guard: Guard | None = None

    def point_here(self, epoch: int, guard: Guard) -> None:
        self.guard = guard
        self.calls.append(epoch)

    def release(self) -> None:
        self.calls.append("rest")

    async def close(self) -> None:
        self.calls.append("close")


class FollowerHarness:
    """A SentinelFollower that the test reconciles manually, with one VIP, fake endpoints, and a hook that logs its role and epoch."""

    def __init__(self, directory: Path, *, broken: bool = False) -> None:
        self.clock = ShiftedClock()
        self.state_dir = StateDirectory.open(directory / "state", WRITER)
        self.persistent_state = PersistentGroupState(self.state_dir, "cache")
        self.hook_output = directory / "said"
        self.hook_output.touch()
        command = (
            "/bin/false" if broken else "/bin/sh",
            *(() if broken else ("-c", f'echo "$QUORATE_ROLE $QUORATE_EPOCH" >> {self.hook_output}')),
        )
        hooks = tuple(HookSpec(role, command, 5.0) for role in (HookRole.ELECTED, HookRole.DEFEATED))
        self.routed_epochs: list[int] = []
        self.hook_results: list[str] = []
        self.follower = SentinelFollower(
            FollowerSettings("cache", "r1", HOLD_S, 1.0),
            self.clock,
            self.persistent_state,
            hooks,
            self.routed_epochs.append,
            lambda _, done, problem: self.hook_results.append(problem or done),
        )
        self.vip = FakeVip()
        self.endpoints = FakeEndpoints()
        self.follower.vips = Vips((self.vip,), self.clock, lambda _: None)
        self.follower.endpoints = self.endpoints

    async def report_master(self, leader: str | None, epoch: int = 1) -> float:
        """Report that the Sentinels agree on `leader`, reconcile once, and return the delay until the next reconciliation."""
        choice = Choice(f"{leader}:1", epoch, self.clock.now(), self.clock.now())
        self.follower.set_verdict(Verdict(SentinelSituation.AGREED, "", choice, leader))
        return await self.follower._reconcile()

    async def report_unreachable(self) -> None:
        self.follower.set_verdict(Verdict(SentinelSituation.UNHEARD, ""))
        await self.follower._reconcile()


@asynccontextmanager
async def follower_harness(directory: Path, *, broken: bool = False) -> AsyncIterator[FollowerHarness]:
    harness = FollowerHarness(directory, broken=broken)
    try:
        yield harness
    finally:
        await harness.follower.close()
        harness.state_dir.close()


async def test_vip_endpoints_and_hooks_follow_the_sentinels_choice(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        await harness.report_master("r2")
        assert (harness.vip.is_assigned, harness.follower.is_leader) == (False, False)
        await harness.report_master("r1", 2)
        assert (harness.vip.is_assigned, harness.follower.is_leader, harness.routed_epochs, harness.endpoints.calls) == (
            True,
            True,
            [2],
            [2],
        )
        assert all(0 < lifetime_s <= HOLD_S for lifetime_s in harness.vip.lifetimes_s if lifetime_s is not None)
        await eventually_async(lambda: harness.hook_results == ["ran the hooks for elected"])
        await harness.report_master("r1", 2)
        assert (harness.routed_epochs, harness.endpoints.calls) == ([2], [2])
        await harness.report_master("r2", 3)
        assert (harness.vip.is_assigned, harness.endpoints.calls) == (False, [2, "rest"])
        await eventually_async(lambda: harness.hook_output.read_text() == "elected 2\ndefeated 2\n")


async def test_vip_is_neither_removed_nor_renewed_while_the_master_is_unknown(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        await harness.report_master("r1")
        renewal_count = len(harness.vip.lifetimes_s)
        await harness.report_unreachable()
        assert (harness.vip.is_assigned, len(harness.vip.lifetimes_s), harness.follower.is_leader) == (True, renewal_count, False)
        assert harness.endpoints.guard is not None
        with pytest.raises(ActionTooLate, match="do not report this node"):
            harness.endpoints.guard.permit()


async def test_permission_expires_without_a_recent_confirmation_from_the_sentinels(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        await harness.report_master("r1")
        harness.clock.shift_s += HOLD_S - 1
        assert 0 < harness.follower.remaining_s() < 1.01
        harness.clock.shift_s += 1
        with pytest.raises(ActionTooLate, match="in the last 5 s"):
            harness.follower.remaining_s()


async def test_vip_that_another_host_holds_is_retried_soon(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        harness.vip.conflicting_mac = "02:00:00:00:00:02"
        assert await harness.report_master("r1") < 0.1
        assert (harness.vip.is_assigned, harness.routed_epochs) == (False, [])
        harness.vip.conflicting_mac = None
        await harness.follower._reconcile()
        assert (harness.vip.is_assigned, harness.routed_epochs) == (True, [1])


async def test_failed_vip_assignment_is_retried(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        harness.vip.errors["raise"] = ActionError("the kernel refused")
        assert await harness.report_master("r1") == 0.5
        assert harness.routed_epochs == []


async def test_failing_hook_is_not_retried_after_the_maximum_number_of_attempts(tmp_path: Path) -> None:
    async with follower_harness(tmp_path, broken=True) as harness:
        for count in range(1, MAX_FAILED_HOOKS + 1):
            await harness.report_master("r1")
            await eventually_async(lambda count=count: len(harness.hook_results) == count)  # type: ignore[misc]
            await asyncio.sleep(0)
        await harness.report_master("r1")
        assert harness.follower._hook_task is None or harness.follower._hook_task.done()
        assert (len(harness.hook_results), harness.persistent_state.state.told) == (MAX_FAILED_HOOKS, None)


async def test_no_hook_runs_on_a_node_that_was_never_elected(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        await harness.report_master("r2")
        assert harness.follower._hook_task is None


async def test_new_choice_is_applied_without_waiting_for_the_next_poll(tmp_path: Path) -> None:
    async with follower_harness(tmp_path) as harness:
        task = asyncio.create_task(harness.follower.run())
        await asyncio.sleep(0)
        choice = Choice("r1:1", 1, harness.clock.now(), harness.clock.now())
        harness.follower.set_verdict(Verdict(SentinelSituation.AGREED, "", choice, "r1"))
        await eventually_async(lambda: harness.vip.is_assigned, 0.9, "the VIP is assigned well before the next poll")
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
