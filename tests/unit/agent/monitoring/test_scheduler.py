import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import ClassVar

import pytest

from agent.monitoring.scheduler import MAX_RECENT_RUNS, CheckState, ScheduledCheck, Scheduler
from checks.base import Check, CheckOptions, Level, Result, RunLog, Status
from tests.polling import eventually_async
from tests.unit.agent.node_harness import ShiftedClock

HEALTHY_RESULT = Result(Status.HEALTHY, "well")
UNHEALTHY_RESULT = Result(Status.UNHEALTHY, "bad")


class Options(CheckOptions):
    target: str = "a"


class ScriptedCheck(Check[Options]):
    """A check that returns `result`, or awaits `answer` if one is given, and counts its runs."""

    kind: ClassVar[str] = "scripted"
    options_model: ClassVar[type[CheckOptions]] = Options
    levels: ClassVar[frozenset[Level]] = frozenset(Level)

    def __init__(self, answer: Callable[[], Awaitable[Result]] | None = None, target: str = "a") -> None:
        super().__init__(Level.LIVENESS, Options(target=target))
        self.answer = answer
        self.result = HEALTHY_RESULT
        self.running = self.max_running = self.runs = self.closed = 0

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        self.runs += 1
        self.running += 1
        self.max_running = max(self.max_running, self.running)
        log.add(f"run {self.runs} within {timeout_s} s")
        try:
            return self.result if self.answer is None else await self.answer()
        finally:
            self.running -= 1

    async def close(self) -> None:
        self.closed += 1


async def hang() -> Result:
    await asyncio.Event().wait()
    raise AssertionError


async def run_now(scheduler: Scheduler, name: str) -> Result:
    """Run a check immediately, outside its schedule, and return its result."""
    entry = scheduler._entries[name]
    scheduler._tick(entry)
    run = entry.run
    assert run is not None
    await asyncio.wait({run})
    return Result(Status.UNKNOWN, "its end") if run.cancelled() else run.result()


def scheduled(
    name: str, check: Check[Options], *, every_s: float = 0.02, timeout_s: float = 1.0, fall: int = 1, requires: tuple[str, ...] = ()
) -> ScheduledCheck:
    return ScheduledCheck(name, check, every_s, timeout_s, 1, fall, requires)


@asynccontextmanager
async def running_scheduler(clock: ShiftedClock, *catalogue: ScheduledCheck, parallel: int = 32) -> AsyncIterator[Scheduler]:
    scheduler = Scheduler(clock, parallel=parallel)
    await scheduler.reload(catalogue)
    scheduler.start()
    try:
        yield scheduler
    finally:
        await scheduler.close()


async def test_check_runs_repeatedly_and_its_last_run_is_kept() -> None:
    check = ScriptedCheck()
    async with running_scheduler(clock := ShiftedClock(), scheduled("a", check)) as scheduler:
        await clock.advance_until(lambda: check.runs >= 5)
        state = scheduler.states()["a"]
    assert state.status is Status.HEALTHY
    assert state.last is not None
    assert state.last.log == (f"run {state.runs} within 1.0 s",)
    assert state.failures == state.abandoned == 0
    assert [run.status for run in state.recent] == [Status.HEALTHY] * min(state.runs, MAX_RECENT_RUNS)
    assert state.since is not None
    assert check.closed == 1


async def test_a_result_expires_while_its_run_queues_and_the_failures_still_add_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.monitoring.scheduler.EXPIRY_MARGIN_S", -59.99)
    check = ScriptedCheck()
    scheduler = Scheduler(ShiftedClock(), parallel=1)
    changes: list[tuple[Status, Status]] = []
    scheduler.subscribe(lambda state: changes.append((state.status, state.action_status)))
    await scheduler.reload([ScheduledCheck("a", check, 60, 60, 1, 2)])
    await run_now(scheduler, "a")
    check.result = UNHEALTHY_RESULT
    for _ in range(2):
        async with scheduler._slots:
            run = asyncio.create_task(run_now(scheduler, "a"))
            await eventually_async(lambda: scheduler.states()["a"].causes == ("result_expired",))
        await run
    state = scheduler.states()["a"]
    await scheduler.close()
    assert changes == [(status, status) for status in (Status.HEALTHY, Status.UNKNOWN, Status.HEALTHY, Status.UNKNOWN, Status.UNHEALTHY)]
    assert (state.runs, state.failures) == (3, 2)


async def test_recovering_check_keeps_the_message_of_its_failure() -> None:
    check = ScriptedCheck()
    scheduler = Scheduler(ShiftedClock())
    await scheduler.reload([ScheduledCheck("a", check, 60, 60, 2, 1)])
    messages = []
    for result in (UNHEALTHY_RESULT, HEALTHY_RESULT, HEALTHY_RESULT):
        check.result = result
        await run_now(scheduler, "a")
        messages.append(scheduler.states()["a"].sentence.split()[0])
    await scheduler.close()
    assert messages == ["bad", "bad", "well"]


async def test_hung_check_delays_no_other_check_and_never_runs_concurrently_with_itself() -> None:
    hung = ScriptedCheck(hang)
    healthy = ScriptedCheck()
    async with running_scheduler(clock := ShiftedClock(), scheduled("hung", hung, timeout_s=0.01), scheduled("well", healthy)) as scheduler:
        await clock.advance_until(lambda: scheduler.states()["hung"].runs >= 2)
        state = scheduler.states()["hung"]
        assert scheduler.states()["well"].runs > state.runs
    assert state.status is Status.UNHEALTHY
    assert state.last is not None
    assert state.last.sentence == "no response within 0.01 s"
    assert state.skipped > 0
    assert hung.max_running == 1


async def test_check_that_ignores_cancellation_is_abandoned_and_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.monitoring.probing.CANCEL_GRACE_S", 0.01)
    released = asyncio.Event()

    async def ignore_cancellation() -> Result:
        while not released.is_set():
            try:
                await released.wait()
            except asyncio.CancelledError:
                continue
        return HEALTHY_RESULT

    stuck = ScriptedCheck(ignore_cancellation)
    healthy = ScriptedCheck()
    try:
        async with running_scheduler(
            clock := ShiftedClock(), scheduled("stuck", stuck, timeout_s=0.01), scheduled("well", healthy), parallel=1
        ) as scheduler:
            await clock.advance_until(lambda: scheduler.states()["stuck"].runs >= 3)
            state = scheduler.states()["stuck"]
            assert (state.abandoned, stuck.runs) == (1, 1)
            assert state.last is not None
            assert (state.last.status, state.last.sentence) == (
                Status.UNHEALTHY,
                "skipped: the previous probe timed out and is still running",
            )
            await clock.advance_until(lambda: scheduler.states()["well"].runs >= 3)
            released.set()
            await clock.advance_until(lambda: scheduler.states()["stuck"].status is Status.HEALTHY)
    finally:
        released.set()  # otherwise the task would outlive the test


async def test_number_of_concurrent_checks_is_limited() -> None:
    active = peak = 0
    gate = asyncio.Event()

    async def count() -> Result:
        nonlocal active, peak
        active += 1
        peak = max(peak, active)
        await gate.wait()
        active -= 1
        return HEALTHY_RESULT

    names = [f"c{number}" for number in range(9)]
    async with running_scheduler(
        clock := ShiftedClock(), *(scheduled(name, ScriptedCheck(count)) for name in names), parallel=3
    ) as scheduler:
        await clock.advance_until(lambda: active == 3)
        await clock.advance_until(lambda: all(entry.run is not None for entry in scheduler._entries.values()), what="all checks are due")
        assert active == 3
        gate.set()
        await clock.advance_until(lambda: all(state.runs >= 3 for state in scheduler.states().values()))
    assert peak == 3


async def test_check_that_raises_is_unknown_and_keeps_being_scheduled() -> None:
    async def raise_error() -> Result:
        raise KeyError("secret")

    async with running_scheduler(clock := ShiftedClock(), scheduled("a", ScriptedCheck(raise_error))) as scheduler:
        await clock.advance_until(lambda: scheduler.states()["a"].runs >= 2)
        state = scheduler.states()["a"]
    assert state.last == Result(
        Status.UNKNOWN,
        "the check failed with an internal error (KeyError)",
        log=state.last.log if state.last else (),
        causes=("internal_error",),
    )
    assert state.status is Status.UNKNOWN
    assert state.failures == state.runs


async def test_check_is_unhealthy_after_fall_failures_and_each_change_is_published_once() -> None:
    check = ScriptedCheck()
    notifications = []
    scheduler = Scheduler(ShiftedClock(), on_run=lambda state: notifications.append(("run", state.status)))
    unsubscribe = scheduler.subscribe(lambda state: notifications.append(("change", state.status)))
    await scheduler.reload([scheduled("a", check, every_s=60, fall=2)])
    await run_now(scheduler, "a")
    check.result = UNHEALTHY_RESULT
    await run_now(scheduler, "a")
    await run_now(scheduler, "a")
    unsubscribe()
    unsubscribe()
    check.result = HEALTHY_RESULT
    await run_now(scheduler, "a")
    await scheduler.close()
    assert [status for event, status in notifications if event == "change"] == [Status.HEALTHY, Status.UNHEALTHY]
    assert [status for event, status in notifications if event == "run"] == [
        Status.HEALTHY,
        Status.HEALTHY,
        Status.UNHEALTHY,
        Status.HEALTHY,
    ]


async def test_failing_listener_does_not_affect_the_check_or_other_listeners() -> None:
    def fail(_: CheckState) -> None:
        raise RuntimeError

    notifications: list[str] = []
    scheduler = Scheduler(ShiftedClock(), on_run=fail)
    scheduler.subscribe(fail)
    scheduler.subscribe(lambda state: notifications.append(state.name))
    await scheduler.reload([scheduled("a", ScriptedCheck(), every_s=60)])
    assert (await run_now(scheduler, "a")).status is Status.HEALTHY
    await scheduler.close()
    assert notifications == ["a"]


async def test_check_that_requires_an_unhealthy_check_is_skipped_as_unknown() -> None:
    gateway = ScriptedCheck()
    target = ScriptedCheck()
    gateway.result = target.result = UNHEALTHY_RESULT
    scheduler = Scheduler(ShiftedClock())
    await scheduler.reload(
        [scheduled("gateway", gateway, every_s=60), scheduled("target", target, every_s=60, requires=("gateway", "gone"))]
    )
    assert (await run_now(scheduler, "target")).status is Status.UNHEALTHY  # the gateway has no verdict yet
    await run_now(scheduler, "gateway")
    result = await run_now(scheduler, "target")
    assert (result.status, result.sentence) == (Status.UNKNOWN, "skipped because the required check gateway is unhealthy: bad")
    assert target.runs == 1
    await scheduler.close()


async def test_reload_keeps_unchanged_checks_and_closes_the_others() -> None:
    same = ScriptedCheck()
    changed = ScriptedCheck()
    removed = ScriptedCheck()
    same_reloaded = ScriptedCheck()
    changed_reloaded = ScriptedCheck(target="b")
    added = ScriptedCheck()
    scheduler = Scheduler(ShiftedClock())
    await scheduler.reload(
        [scheduled(name, check, every_s=60) for name, check in (("same", same), ("changed", changed), ("removed", removed))]
    )
    for name in ("same", "changed", "removed"):
        await run_now(scheduler, name)
    await scheduler.reload(
        [scheduled(name, check, every_s=60) for name, check in (("same", same_reloaded), ("changed", changed_reloaded), ("added", added))]
    )
    states = scheduler.states()
    assert {name: state.runs for name, state in states.items()} == {"same": 1, "changed": 0, "added": 0}
    assert [check.closed for check in (same, changed, removed, same_reloaded, changed_reloaded, added)] == [0, 1, 1, 1, 0, 0]
    await run_now(scheduler, "same")
    assert (same.runs, same_reloaded.runs) == (2, 0)
    await scheduler.close()


async def test_reload_resets_changed_and_removed_checks_to_unknown() -> None:
    """Regression test: after an operator added a dependency to a check, its earlier result kept the service unhealthy."""
    scheduler = Scheduler(ShiftedClock())
    changes = list[tuple[str, Status]]()
    failing = {name: ScriptedCheck() for name in ("changed", "removed")}
    await scheduler.reload([scheduled(name, check, every_s=60, fall=1) for name, check in failing.items()])
    for name, check in failing.items():
        check.result = UNHEALTHY_RESULT
        await run_now(scheduler, name)
    scheduler.subscribe(lambda state: changes.append((state.name, state.status)))
    await scheduler.reload([scheduled("changed", ScriptedCheck(target="b"), every_s=60)])
    assert sorted(changes) == [("changed", Status.UNKNOWN), ("removed", Status.UNKNOWN)]
    await scheduler.close()


async def test_removing_a_check_cancels_its_running_probe() -> None:
    check = ScriptedCheck(hang)
    scheduler = Scheduler(ShiftedClock())
    await scheduler.reload([scheduled("a", check, every_s=60)])
    run_task = asyncio.create_task(run_now(scheduler, "a"))
    await eventually_async(lambda: check.running)
    await scheduler.reload([])
    assert (await run_task).sentence == "its end"
    await eventually_async(lambda: not check.running)
    await scheduler.close()


async def test_check_that_hangs_or_fails_on_close_does_not_block_shutdown(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.monitoring.scheduler.CLOSE_TIMEOUT_S", 0.01)

    class HangsOnClose(ScriptedCheck):
        async def close(self) -> None:
            await asyncio.Event().wait()

    class FailsOnClose(ScriptedCheck):
        async def close(self) -> None:
            raise RuntimeError

    async with running_scheduler(ShiftedClock(), scheduled("a", HangsOnClose()), scheduled("b", FailsOnClose())):
        pass


async def test_close_cancels_hanging_runs_and_is_idempotent() -> None:
    check = ScriptedCheck(hang)
    async with running_scheduler(clock := ShiftedClock(), scheduled("a", check, timeout_s=60)) as scheduler:
        await clock.advance_until(lambda: check.running)
    await scheduler.close()
    await clock.advance_until(lambda: not check.running)
    assert not scheduler.states()


@pytest.mark.parametrize(
    ("liveness", "trigger"), [(Status.HEALTHY, Status.UNHEALTHY), (Status.UNHEALTHY, Status.UNKNOWN), (Status.UNKNOWN, Status.UNKNOWN)]
)
async def test_only_the_liveness_of_a_required_check_without_level_prevents_a_failover(liveness: Status, trigger: Status) -> None:
    disk = ScriptedCheck()
    service = ScriptedCheck()
    disk.result = Result(Status.UNHEALTHY, "full", is_alert_only=liveness is Status.UNKNOWN, trigger_status=liveness)
    service.result = Result(Status.UNHEALTHY, "dead")
    scheduler = Scheduler(ShiftedClock())
    await scheduler.reload([scheduled("disk", disk), scheduled("service", service, requires=("disk",))])
    for name in ("disk", "service"):
        await run_now(scheduler, name)
    states = [(state.status, state.action_status) for state in scheduler.states().values()]
    assert states == [(Status.UNHEALTHY, liveness), (Status.UNKNOWN, trigger)]
    await scheduler.close()
