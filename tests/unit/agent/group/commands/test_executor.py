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
from tests.unit.agent.group.fake_routing import FakeVip
from tests.unit.agent.node_harness import NodeHarness, first_record


class Runner:
    """An executor, with the results that it has reported."""

    def __init__(self, harness: NodeHarness) -> None:
        self.harness = harness
        self.finished: list[CommandResult] = []
        self.executor = Executor(harness.context, harness.clock, self.finished.append)

    def start(self, *to_start: Command) -> list[bool]:
        return [self.executor.start(command) for command in to_start]

    def block(self, name: str) -> asyncio.Event:
        """Block the service's method `name` until the returned event is set."""
        self.harness.service.gates[name] = asyncio.Event()
        return self.harness.service.gates[name]

    async def until_finished(self, count: int) -> list[CommandResult]:
        await eventually_async(lambda: len(self.finished) >= count, 5, f"{count} commands ended")
        return self.finished

    async def until_called(self, name: str) -> None:
        await eventually_async(lambda: name in self.harness.service.calls, 5, f"the service was asked to {name}")

    def running(self) -> list[str]:
        return [f.command.stored_as for f in self.harness.runtime_state.in_flight.values()]


@pytest.fixture
def runner(harness: NodeHarness) -> Runner:
    return Runner(harness)


def test_every_command_has_an_executor() -> None:
    command_types = {
        kind for kind in vars(commands).values() if isinstance(kind, type) and issubclass(kind, Command) and kind is not Command
    }
    assert set(EXECUTORS) == command_types


async def test_each_resource_runs_only_one_command_at_a_time(runner: Runner) -> None:
    start = runner.block("start")
    seal = runner.block("seal")
    bootstrap = BootstrapGroup(0, first_record(), (CountedVote("pg2", 1),))
    assert runner.start(StartService(0), SealService(0), FollowLeader(0, "pg2"), bootstrap) == [True, False, False, True]
    assert runner.running() == ["StartService", "FormGroup"]
    start.set()
    seal.set()
    await runner.until_finished(2)
    assert runner.running() == []
    assert runner.start(SealService(0)) == [True]
    results = await runner.until_finished(3)
    assert [(f.command.stored_as, f.ok) for f in results if f.command.resource is StartService.resource] == [
        ("StartService", True),
        ("SealService", True),
    ]


async def test_outcome_is_recorded_before_it_is_reported(runner: Runner) -> None:
    observed: list[tuple[bool, int]] = []

    def on_finished(finished: CommandResult) -> None:
        outcome = runner.harness.runtime_state.outcomes[finished.command.stored_as]
        observed.append((outcome.ok, len(runner.harness.runtime_state.in_flight)))

    executor = Executor(runner.harness.context, runner.harness.clock, on_finished)
    executor.start(StartService(0))
    await eventually_async(lambda: observed, 5)
    assert observed == [(True, 0)]


async def test_result_has_the_duration_of_the_command(runner: Runner) -> None:
    gate = runner.block("start")
    runner.start(StartService(0))
    await runner.until_called("start")
    runner.harness.clock.shift_s += 7
    gate.set()
    (finished,) = await runner.until_finished(1)
    assert 7 <= finished.duration_s < 12
    assert "read-only" in finished.sentence


async def test_failure_is_recorded_with_its_message_and_consecutive_count(runner: Runner) -> None:
    runner.harness.service.errors["start"] = ActionTooLate("the lease ran out")
    for count in (1, 2):
        runner.start(StartService(0))
        await runner.until_finished(count)
    last = runner.finished[-1]
    outcome = runner.harness.runtime_state.outcomes["StartService"]
    assert (last.ok, last.sentence, type(last.error)) == (False, "the lease ran out", ActionTooLate)
    assert (outcome.ok, outcome.sentence, outcome.failures) == (False, "the lease ran out", 2)
    del runner.harness.service.errors["start"]
    runner.start(StartService(0))
    await runner.until_finished(3)
    assert runner.harness.runtime_state.outcomes["StartService"].failures == 0
    assert runner.finished[-1].error is None


async def test_internal_error_is_reported_as_such_and_the_next_command_runs(runner: Runner) -> None:
    runner.harness.service.errors["start"] = KeyError("secret")
    runner.start(StartService(0))
    (finished,) = await runner.until_finished(1)
    assert (finished.ok, "internal error in the agent (KeyError)" in finished.sentence) == (False, True)
    assert isinstance(finished.error, KeyError)
    assert runner.running() == []
    assert runner.start(SealService(0)) == [True]
    await runner.until_finished(2)


async def test_fence_cancels_the_running_command_first(runner: Runner) -> None:
    runner.block("follow pg2")
    runner.start(FollowLeader(0, "pg2"))
    await runner.until_called("follow pg2")
    assert runner.start(FenceService(0, "it hangs")) == [True]
    first, second = await runner.until_finished(2)
    assert (type(first.command), first.ok, first.error) == (FollowLeader, False, None)
    assert first.sentence.startswith("cancelled")
    assert (type(second.command), second.ok) == (FenceService, True)
    assert runner.harness.service.calls == ["follow pg2", "fence"]


async def test_fence_waits_for_the_cancelled_command_to_finish(runner: Runner) -> None:
    """The cancelled command may still act on the service while it cleans up."""
    cleaned = asyncio.Event()
    cleaning = asyncio.Event()

    async def follow(_leader: str, _guard: Guard) -> None:
        try:
            await asyncio.Event().wait()
        finally:
            cleaning.set()
            await cleaned.wait()

    runner.harness.service.follow = follow  # type: ignore[method-assign,assignment]
    runner.start(FollowLeader(0, "pg2"))
    await eventually_async(runner.harness.context.journal.unfinished, 5)
    await asyncio.sleep(0)
    runner.start(FenceService(0, "it hangs"))
    await cleaning.wait()
    await holds_async(lambda: "fence" not in runner.harness.service.calls, 0.1)
    cleaned.set()
    assert [type(f.command) for f in await runner.until_finished(2)] == [FollowLeader, FenceService]


async def test_fence_does_not_wait_for_a_poll_of_the_service(runner: Runner) -> None:
    """A hung service does not respond, so the cancelled command must not poll it before the fence."""
    runner.block("follow pg2")
    runner.start(FollowLeader(0, "pg2"))
    await runner.until_called("follow pg2")
    poll_gate = runner.block("read")
    runner.start(FenceService(0, "it hangs"))
    await runner.until_called("fence")
    assert not poll_gate.is_set()
    poll_gate.set()
    await runner.until_finished(2)


async def test_no_service_command_starts_during_a_fence(runner: Runner) -> None:
    gate = runner.block("fence")
    runner.start(FenceService(0, "one"))
    await runner.until_called("fence")
    assert runner.start(StartService(0)) == [False]
    gate.set()
    assert (await runner.until_finished(1))[0].ok


async def test_preempted_follow_command_applies_its_change_but_does_not_wait_for_streaming(runner: Runner) -> None:
    """It does not count as a failure, which would delay following the next leader."""
    changed = asyncio.Event()
    steps = list[str]()

    async def follow(leader: str, guard: Guard) -> None:
        steps.append(f"change {leader}")
        await changed.wait()
        steps.append(f"wait {leader}")
        async with guard.wait.scope():
            await asyncio.Event().wait()

    runner.harness.service.follow = follow  # type: ignore[method-assign,assignment]
    assert runner.start(FollowLeader(0, "pg2")) == [True]
    await eventually_async(lambda: steps, 5)
    assert runner.start(FollowLeader(0, "pg3")) == [True]
    await holds_async(lambda: steps == ["change pg2"] and not runner.finished, 0.05)
    assert runner.start(StartService(0)) == [True]
    (second,) = await runner.until_finished(1)
    assert (second.ok, "stopped following pg3" in second.sentence) == (False, True), "it had not begun and never will"
    changed.set()
    _, first, third = await runner.until_finished(3)
    assert (first.ok, "stopped following pg2" in first.sentence) == (False, True)
    assert (type(third.command), third.ok) == (StartService, True)
    assert steps == ["change pg2", "wait pg2"]
    assert "FollowLeader" not in runner.harness.runtime_state.outcomes


async def test_fence_cancels_both_running_and_queued_commands(runner: Runner) -> None:
    runner.block("follow pg2")
    runner.start(FollowLeader(0, "pg2"))
    await runner.until_called("follow pg2")
    assert runner.start(StopReceiving(0)) == [True]
    await asyncio.sleep(0)
    assert runner.start(FenceService(0, "it hangs")) == [True]
    assert {type(result.command) for result in await runner.until_finished(3)} == {FollowLeader, StopReceiving, FenceService}
    assert runner.harness.service.calls == ["follow pg2", "fence"]


async def test_a_command_of_an_older_epoch_is_refused(runner: Runner) -> None:
    runner.harness.runtime_state.highest_seen = max(runner.harness.runtime_state.highest_seen, HighWaterMark(4, 1))
    runner.start(StopReceiving(3))
    (finished,) = await runner.until_finished(1)
    assert (finished.ok, "epoch 3 is obsolete because epoch 4" in finished.sentence) == (False, True)
    assert isinstance(finished.error, ActionError)
    assert runner.harness.service.calls == []
    runner.start(StopReceiving(4))
    assert (await runner.until_finished(2))[-1].ok


async def test_fence_and_vote_are_not_refused_for_an_older_epoch(runner: Runner) -> None:
    runner.harness.runtime_state.highest_seen = max(runner.harness.runtime_state.highest_seen, HighWaterMark(4, 1))
    runner.start(FenceService(1, "a stray"), CastVote(3, down=False, expected_index=0, evidence=""))
    assert {f.ok for f in await runner.until_finished(2)} == {True}


@pytest.fixture
def vip(runner: Runner) -> FakeVip:
    """Make this node the leader of epoch 4, and return its only VIP."""
    now = runner.harness.clock.now()
    runtime_state = runner.harness.runtime_state
    runtime_state.highest_seen = max(runtime_state.highest_seen, HighWaterMark(4, 1))
    runtime_state.held_lease = HeldLease(replace(first_record(), epoch=4), 3, "s1", confirmed_sent_at=now)
    runtime_state.fences = replace(runtime_state.fences, armed_epoch=4, armed_deadline=now.after(60))
    follower = FakeVip()
    runner.harness.context.vips = Vips((follower,), runner.harness.clock, lambda _: None)
    return follower


@pytest.mark.parametrize("command", [AssignVips(3), ProbeVips(3)], ids=["raise", "probe"])
async def test_vip_is_not_assigned_or_probed_for_an_older_epoch(runner: Runner, vip: FakeVip, command: Command) -> None:
    runner.start(command)
    (finished,) = await runner.until_finished(1)
    assert (finished.ok, "epoch 3 is obsolete because epoch 4" in finished.sentence) == (False, True)
    assert vip.calls == []


async def test_vip_removal_from_an_older_epoch_cancels_a_running_assignment(runner: Runner, vip: FakeVip) -> None:
    vip.gates["raise"] = asyncio.Event()
    runner.start(AssignVips(4))
    await eventually_async(lambda: "raise" in vip.calls, 5)
    assert runner.start(ProbeVips(4), RemoveVips(3)) == [False, True]
    first, second = await runner.until_finished(2)
    assert (type(first.command), first.ok, first.sentence.startswith("cancelled")) == (AssignVips, False, True)
    assert (type(second.command), second.ok, vip.is_assigned) == (RemoveVips, True, False)


async def test_shutdown_lets_a_running_command_finish(runner: Runner) -> None:
    gate = runner.block("start")
    runner.start(StartService(0))
    await runner.until_called("start")
    stopping = asyncio.create_task(runner.executor.finish(5))
    gate.set()
    await stopping
    assert [f.ok for f in runner.finished] == [True]


async def test_shutdown_cancels_a_command_that_does_not_finish_in_time(runner: Runner) -> None:
    runner.block("start")
    runner.start(StartService(0))
    await runner.until_called("start")
    await runner.executor.finish(0.01)
    assert [(f.ok, f.sentence.startswith("cancelled")) for f in runner.finished] == [(False, True)]
    assert [entry.begun.command for entry in runner.harness.context.journal.unfinished()] == ["StartService"]


async def test_shutdown_without_running_commands_returns_at_once(runner: Runner) -> None:
    await runner.executor.finish(60)
    runner.start(FinishIntent(0, "none", 1, IntentOutcome.DONE, ""))
    await runner.until_finished(1)
    await runner.executor.finish(60)
