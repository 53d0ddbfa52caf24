from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.decision.command import HookRole
from agent.decision.situation import SentinelSituation
from agent.engines.sentinel.followers import MAX_FAILED_HOOKS, FollowerSettings, SentinelFollower
from agent.engines.sentinel.rules import Choice, Verdict
from agent.group.disk.persistent_state import PersistentGroupState
from agent.group.disk.state_folder import StateDirectory
from agent.routing.hooks import HookSpec
from agent.routing.vips import Vips
from tests.polling import eventually_async
from tests.unit.agent.group.standing import StandInFollower
from tests.unit.agent.stage import WRITER, ShiftedClock

HOLD_S = 5.0


@dataclass
class Posts:
    """Endpoints that record the calls that they receive."""

    said: list[int | str] = field(default_factory=list)
    guard: Guard | None = None

    def point_here(self, epoch: int, guard: Guard) -> None:
        self.guard = guard
        self.said.append(epoch)

    def release(self) -> None:
        self.said.append("rest")

    async def close(self) -> None:
        self.said.append("close")


class Following:
    """A SentinelFollower that the test reconciles manually, with one VIP, fake endpoints, and a hook that logs its role and epoch."""

    def __init__(self, folder: Path, *, broken: bool = False) -> None:
        self.clock = ShiftedClock()
        self.states = StateDirectory.open(folder / "state", WRITER)
        self.persistent_state = PersistentGroupState(self.states, "cache")
        self.file = folder / "said"
        self.file.touch()
        words = "/bin/false" if broken else "/bin/sh", *(() if broken else ("-c", f'echo "$QUORATE_ROLE $QUORATE_EPOCH" >> {self.file}'))
        hooks = tuple(HookSpec(role, words, 5.0) for role in (HookRole.ELECTED, HookRole.DEFEATED))
        self.arrived: list[int] = []
        self.ended: list[str] = []
        self.it = SentinelFollower(
            FollowerSettings("cache", "r1", HOLD_S, 1.0),
            self.clock,
            self.persistent_state,
            hooks,
            self.arrived.append,
            lambda _, done, problem: self.ended.append(problem or done),
        )
        self.route = StandInFollower()
        self.posts = Posts()
        self.it.vips = Vips((self.route,), self.clock, lambda _: None)
        self.it.endpoints = self.posts

    async def hears(self, leader: str | None, epoch: int = 1) -> float:
        """Report that the Sentinels agree on `leader`, reconcile once, and return the delay until the next reconciliation."""
        choice = Choice(f"{leader}:1", epoch, self.clock.now(), self.clock.now())
        self.it.set_verdict(Verdict(SentinelSituation.AGREED, "", choice, leader))
        return await self.it._reconcile()

    async def cannot_tell(self) -> None:
        self.it.set_verdict(Verdict(SentinelSituation.UNHEARD, ""))
        await self.it._reconcile()


@asynccontextmanager
async def following(folder: Path, *, broken: bool = False) -> AsyncIterator[Following]:
    one = Following(folder, broken=broken)
    try:
        yield one
    finally:
        await one.it.close()
        one.states.close()


async def test_all_of_it_goes_with_the_choice(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        await one.hears("r2")
        assert (one.route.here, one.it.is_leader) == (False, False)
        await one.hears("r1", 2)
        assert (one.route.here, one.it.is_leader, one.arrived, one.posts.said) == (True, True, [2], [2])
        assert all(0 < left_s <= HOLD_S for left_s in one.route.lifetimes_s if left_s is not None)
        await eventually_async(lambda: one.ended == ["ran the hooks for elected"])
        await one.hears("r1", 2)
        assert (one.arrived, one.posts.said) == ([2], [2])
        await one.hears("r2", 3)
        assert (one.route.here, one.posts.said) == (False, [2, "rest"])
        await eventually_async(lambda: one.file.read_text() == "elected 2\ndefeated 2\n")


async def test_whoever_cannot_tell_touches_nothing_and_renews_nothing(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        await one.hears("r1")
        renewed = len(one.route.lifetimes_s)
        await one.cannot_tell()
        assert (one.route.here, len(one.route.lifetimes_s), one.it.is_leader) == (True, renewed, False)
        assert one.posts.guard is not None
        with pytest.raises(ActionTooLate, match="do not report this node"):
            one.posts.guard.permit()


async def test_permission_ends_when_the_sentinels_were_not_heard_for_long(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        await one.hears("r1")
        one.clock.shift_s += HOLD_S - 1
        assert 0 < one.it.remaining_s() < 1.01
        one.clock.shift_s += 1
        with pytest.raises(ActionTooLate, match="in the last 5 s"):
            one.it.remaining_s()


async def test_an_address_that_answers_elsewhere_is_asked_for_again_soon(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        one.route.other = "02:00:00:00:00:02"
        assert await one.hears("r1") < 0.1
        assert (one.route.here, one.arrived) == (False, [])
        one.route.other = None
        await one.it._reconcile()
        assert (one.route.here, one.arrived) == (True, [1])


async def test_what_cannot_be_done_is_tried_again(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        one.route.errors["raise"] = ActionError("the kernel refused")
        assert await one.hears("r1") == 0.5
        assert one.arrived == []


async def test_a_hook_that_fails_is_left_alone_in_the_end(tmp_path: Path) -> None:
    async with following(tmp_path, broken=True) as one:
        for count in range(1, MAX_FAILED_HOOKS + 1):
            await one.hears("r1")
            await eventually_async(lambda count=count: len(one.ended) == count)  # type: ignore[misc]
            await asyncio.sleep(0)
        await one.hears("r1")
        assert one.it._hook_task is None or one.it._hook_task.done()
        assert (len(one.ended), one.persistent_state.state.told) == (MAX_FAILED_HOOKS, None)


async def test_who_was_never_told_that_it_leads_is_told_nothing(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        await one.hears("r2")
        assert one.it._hook_task is None


async def test_it_settles_at_once_when_the_choice_changes(tmp_path: Path) -> None:
    async with following(tmp_path) as one:
        running = asyncio.create_task(one.it.run())
        await asyncio.sleep(0)
        choice = Choice("r1:1", 1, one.clock.now(), one.clock.now())
        one.it.set_verdict(Verdict(SentinelSituation.AGREED, "", choice, "r1"))
        await eventually_async(lambda: one.route.here, 0.9, "the VIP is assigned well before the next poll")
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
