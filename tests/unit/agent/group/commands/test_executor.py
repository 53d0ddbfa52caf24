from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from agent.decision import command as commands
from agent.decision.command import (
    AssignVips,
    BootstrapGroup,
    CastVote,
    Command,
    CommandResult,
    FenceService,
    FinishIntent,
    FollowLeader,
    IntentOutcome,
    ProbeVips,
    RemoveVips,
    SealService,
    StartService,
    StopReceiving,
)
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.lease import CountedVote, HeldLease
from agent.group.commands.executor import EXECUTORS, Executor
from agent.routing.vips import Vips
from tests.polling import eventually_async, holds_async
from tests.unit.agent.group.standing import StandInFollower
from tests.unit.agent.stage import Stage, first_record


class Ran:
    """An executor, with the results that it has reported."""

    def __init__(self, stage: Stage) -> None:
        self.stage = stage
        self.finished: list[CommandResult] = []
        self.executor = Executor(stage.tools, stage.clock, self.finished.append)

    def begin(self, *orders: Command) -> list[bool]:
        return [self.executor.start(order) for order in orders]

    def hold(self, name: str) -> asyncio.Event:
        """Block the service's method `name` until the returned event is set."""
        self.stage.service.wait[name] = asyncio.Event()
        return self.stage.service.wait[name]

    async def until(self, ends: int) -> list[CommandResult]:
        await eventually_async(lambda: len(self.finished) >= ends, 5, f"{ends} commands ended")
        return self.finished

    async def until_called(self, name: str) -> None:
        await eventually_async(lambda: name in self.stage.service.calls, 5, f"the service was asked to {name}")

    def running(self) -> list[str]:
        return [f.command.stored_as for f in self.stage.runtime_state.in_flight.values()]


@pytest.fixture
def ran(stage: Stage) -> Ran:
    return Ran(stage)


def test_every_command_has_an_executor() -> None:
    all_kinds = {kind for kind in vars(commands).values() if isinstance(kind, type) and issubclass(kind, Command) and kind is not Command}
    assert set(EXECUTORS) == all_kinds


async def test_one_command_at_a_time_for_each_resource(ran: Ran) -> None:
    start = ran.hold("start")
    seal = ran.hold("seal")
    form = BootstrapGroup(0, first_record(), (CountedVote("pg2", 1),))
    assert ran.begin(StartService(0), SealService(0), FollowLeader(0, "pg2"), form) == [True, False, False, True]
    assert ran.running() == ["StartService", "FormGroup"]
    start.set()
    seal.set()
    await ran.until(2)
    assert ran.running() == []
    assert ran.begin(SealService(0)) == [True]
    ended = await ran.until(3)
    assert [(f.command.stored_as, f.ok) for f in ended if f.command.resource is StartService.resource] == [
        ("StartService", True),
        ("SealService", True),
    ]


async def test_the_end_is_noted_before_it_is_told(ran: Ran) -> None:
    told: list[tuple[bool, int]] = []

    def tell(finished: CommandResult) -> None:
        outcome = ran.stage.runtime_state.outcomes[finished.command.stored_as]
        told.append((outcome.ok, len(ran.stage.runtime_state.in_flight)))

    executor = Executor(ran.stage.tools, ran.stage.clock, tell)
    executor.start(StartService(0))
    await eventually_async(lambda: told, 5)
    assert told == [(True, 0)]


async def test_how_long_it_took(ran: Ran) -> None:
    held = ran.hold("start")
    ran.begin(StartService(0))
    await ran.until_called("start")
    ran.stage.clock.shift_s += 7
    held.set()
    (finished,) = await ran.until(1)
    assert 7 <= finished.duration_s < 12
    assert "read-only" in finished.sentence


async def test_failures_are_outcomes_with_their_sentence_and_count(ran: Ran) -> None:
    ran.stage.service.errors["start"] = ActionTooLate("the lease ran out")
    for ends in (1, 2):
        ran.begin(StartService(0))
        await ran.until(ends)
    last = ran.finished[-1]
    outcome = ran.stage.runtime_state.outcomes["StartService"]
    assert (last.ok, last.sentence, type(last.error)) == (False, "the lease ran out", ActionTooLate)
    assert (outcome.ok, outcome.sentence, outcome.failures) == (False, "the lease ran out", 2)
    del ran.stage.service.errors["start"]
    ran.begin(StartService(0))
    await ran.until(3)
    assert ran.stage.runtime_state.outcomes["StartService"].failures == 0
    assert ran.finished[-1].error is None


async def test_a_mistake_of_ours_is_told_as_one_and_the_next_command_runs(ran: Ran) -> None:
    ran.stage.service.errors["start"] = KeyError("secret")
    ran.begin(StartService(0))
    (finished,) = await ran.until(1)
    assert (finished.ok, "internal error in the agent (KeyError)" in finished.sentence) == (False, True)
    assert isinstance(finished.error, KeyError)
    assert ran.running() == []
    assert ran.begin(SealService(0)) == [True]
    await ran.until(2)


async def test_a_fence_cancels_what_runs_and_waits_until_it_is_over(ran: Ran) -> None:
    ran.hold("follow pg2")
    ran.begin(FollowLeader(0, "pg2"))
    await ran.until_called("follow pg2")
    assert ran.begin(FenceService(0, "it hangs")) == [True]
    first, second = await ran.until(2)
    assert (type(first.command), first.ok, first.error) == (FollowLeader, False, None)
    assert first.sentence.startswith("cancelled")
    assert (type(second.command), second.ok) == (FenceService, True)
    assert ran.stage.service.calls == ["follow pg2", "fence"]


async def test_what_is_cancelled_is_over_before_the_fence_begins(ran: Ran) -> None:
    """The cancelled command may still act on the service while it cleans up."""
    cleaned = asyncio.Event()
    cleaning = asyncio.Event()

    async def follow(_leader: str, _guard: Guard) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            cleaning.set()
            await cleaned.wait()

    ran.stage.service.follow = follow  # type: ignore[method-assign,assignment]
    ran.begin(FollowLeader(0, "pg2"))
    await eventually_async(ran.stage.tools.journal.unfinished, 5)
    await asyncio.sleep(0)
    ran.begin(FenceService(0, "it hangs"))
    await cleaning.wait()
    await holds_async(lambda: "fence" not in ran.stage.service.calls, 0.1)
    cleaned.set()
    assert [type(f.command) for f in await ran.until(2)] == [FollowLeader, FenceService]


async def test_a_fence_does_not_wait_for_facts_of_the_service(ran: Ran) -> None:
    """A hung service does not respond, so the cancelled command must not poll it before the fence."""
    ran.hold("follow pg2")
    ran.begin(FollowLeader(0, "pg2"))
    await ran.until_called("follow pg2")
    answer = ran.hold("read")
    ran.begin(FenceService(0, "it hangs"))
    await ran.until_called("fence")
    assert not answer.is_set()
    answer.set()
    await ran.until(2)


async def test_a_fence_goes_before_what_waits_for_an_earlier_fence(ran: Ran) -> None:
    held = ran.hold("fence")
    ran.begin(FenceService(0, "one"))
    await ran.until_called("fence")
    assert ran.begin(StartService(0)) == [False]
    held.set()
    assert (await ran.until(1))[0].ok


async def test_whoever_waits_for_a_leader_that_is_no_more_gives_way(ran: Ran) -> None:
    """It does not count as a failure, which would delay following the next leader."""
    changed = asyncio.Event()
    steps = list[str]()

    async def follow(leader: str, guard: Guard) -> None:
        steps.append(f"change {leader}")
        await changed.wait()
        steps.append(f"wait {leader}")
        async with guard.wait.scope():
            await asyncio.Event().wait()

    ran.stage.service.follow = follow  # type: ignore[method-assign,assignment]
    assert ran.begin(FollowLeader(0, "pg2")) == [True]
    await eventually_async(lambda: steps, 5)
    assert ran.begin(FollowLeader(0, "pg3")) == [True]
    await holds_async(lambda: steps == ["change pg2"] and not ran.finished, 0.05)
    assert ran.begin(StartService(0)) == [True]
    (second,) = await ran.until(1)
    assert (second.ok, "stopped following pg3" in second.sentence) == (False, True), "it had not begun and never will"
    changed.set()
    _, first, third = await ran.until(3)
    assert (first.ok, "stopped following pg2" in first.sentence) == (False, True)
    assert (type(third.command), third.ok) == (StartService, True)
    assert steps == ["change pg2", "wait pg2"]
    assert "FollowLeader" not in ran.stage.runtime_state.outcomes


async def test_a_fence_cancels_all_that_is_in_its_way(ran: Ran) -> None:
    ran.hold("follow pg2")
    ran.begin(FollowLeader(0, "pg2"))
    await ran.until_called("follow pg2")
    assert ran.begin(StopReceiving(0)) == [True]
    await asyncio.sleep(0)
    assert ran.begin(FenceService(0, "it hangs")) == [True]
    assert {type(one.command) for one in await ran.until(3)} == {FollowLeader, StopReceiving, FenceService}
    assert ran.stage.service.calls == ["follow pg2", "fence"]


async def test_a_command_of_an_older_epoch_is_refused(ran: Ran) -> None:
    ran.stage.runtime_state.highest_seen = max(ran.stage.runtime_state.highest_seen, HighWaterMark(4, 1))
    ran.begin(StopReceiving(3))
    (finished,) = await ran.until(1)
    assert (finished.ok, "epoch 3 is obsolete because epoch 4" in finished.sentence) == (False, True)
    assert isinstance(finished.error, ActionError)
    assert ran.stage.service.calls == []
    ran.begin(StopReceiving(4))
    assert (await ran.until(2))[-1].ok


async def test_a_fence_is_never_stale_and_a_vote_is_judged_by_the_coordinator(ran: Ran) -> None:
    ran.stage.runtime_state.highest_seen = max(ran.stage.runtime_state.highest_seen, HighWaterMark(4, 1))
    ran.begin(FenceService(1, "a stray"), CastVote(3, down=False, expected_index=0, evidence=""))
    assert {f.ok for f in await ran.until(2)} == {True}


@pytest.fixture
def vip(ran: Ran) -> StandInFollower:
    """Make this node the leader of epoch 4, and return its only VIP."""
    now = ran.stage.clock.now()
    runtime_state = ran.stage.runtime_state
    runtime_state.highest_seen = max(runtime_state.highest_seen, HighWaterMark(4, 1))
    runtime_state.held_lease = HeldLease(replace(first_record(), epoch=4), 3, "s1", confirmed_sent_at=now)
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=4, armed_deadline=now.after(60))
    one = StandInFollower()
    ran.stage.tools.vips = Vips((one,), ran.stage.clock, lambda _: None)
    return one


@pytest.mark.parametrize("order", [AssignVips(3), ProbeVips(3)], ids=["raise", "probe"])
async def test_what_follows_the_leader_is_not_touched_for_an_older_epoch(ran: Ran, vip: StandInFollower, order: Command) -> None:
    ran.begin(order)
    (finished,) = await ran.until(1)
    assert (finished.ok, "epoch 3 is obsolete because epoch 4" in finished.sentence) == (False, True)
    assert vip.calls == []


async def test_a_drop_of_an_older_epoch_goes_before_a_raise_under_way(ran: Ran, vip: StandInFollower) -> None:
    vip.wait["raise"] = asyncio.Event()
    ran.begin(AssignVips(4))
    await eventually_async(lambda: "raise" in vip.calls, 5)
    assert ran.begin(ProbeVips(4), RemoveVips(3)) == [False, True]
    first, second = await ran.until(2)
    assert (type(first.command), first.ok, first.sentence.startswith("cancelled")) == (AssignVips, False, True)
    assert (type(second.command), second.ok, vip.here) == (RemoveVips, True, False)


async def test_stopping_lets_what_runs_end(ran: Ran) -> None:
    held = ran.hold("start")
    ran.begin(StartService(0))
    await ran.until_called("start")
    stopping = asyncio.create_task(ran.executor.finish(5))
    held.set()
    await stopping
    assert [f.ok for f in ran.finished] == [True]


async def test_stopping_cancels_what_does_not_end_in_time(ran: Ran) -> None:
    ran.hold("start")
    ran.begin(StartService(0))
    await ran.until_called("start")
    await ran.executor.finish(0.01)
    assert [(f.ok, f.sentence.startswith("cancelled")) for f in ran.finished] == [(False, True)]
    assert [entry.begun.command for entry in ran.stage.tools.journal.unfinished()] == ["StartService"]


async def test_stopping_with_nothing_to_stop_ends_at_once(ran: Ran) -> None:
    await ran.executor.finish(60)
    ran.begin(FinishIntent(0, "none", 1, IntentOutcome.DONE, ""))
    await ran.until(1)
    await ran.executor.finish(60)
