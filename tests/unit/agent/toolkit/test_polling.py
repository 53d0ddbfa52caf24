import asyncio
from collections.abc import Coroutine
from typing import Any
from unittest.mock import patch

import pytest

from agent.toolkit.polling import Polling, until_tick_s
from tests.simulator.loop import VirtualLoop
from tests.unit.agent.node_harness import ShiftedClock

SCHEDULES = pytest.mark.parametrize(
    ("timeout_s", "attempt_s", "starts_s"),
    [(0, 0, [0]), (-1, 0, [0]), (2, 0, [0, 1, 2]), (2.5, 0, [0, 1, 2, 2.5]), (10, 5, [0, 6, 11]), (2, 30, [0, 30])],
)


def run_simulated(work: Coroutine[Any, Any, object]) -> tuple[object, float]:
    """Return the result or the error, and the simulated time at the end."""
    now_s = 0.0
    loop = VirtualLoop(lambda: now_s)
    task = loop.create_task(work)
    loop.run_due()
    while (due_s := loop.next_timer_s()) is not None:
        now_s = due_s
        loop.run_due()
    return task.exception() or task.result(), now_s


@SCHEDULES
def test_attempts_begin_at_once_and_end_at_the_deadline_of_the_loop(timeout_s: float, attempt_s: float, starts_s: list[float]) -> None:
    async def wait() -> list[tuple[float, bool]]:
        attempts = []
        async for is_last in Polling(timeout_s, 1):
            attempts.append((asyncio.get_running_loop().time(), is_last))
            await asyncio.sleep(attempt_s)
        return attempts

    assert run_simulated(wait()) == ([(at_s, at_s == starts_s[-1]) for at_s in starts_s], starts_s[-1] + attempt_s)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> ShiftedClock:
    clock = ShiftedClock()
    monkeypatch.setattr("time.sleep", lambda pause_s: setattr(clock, "shift_s", clock.shift_s + pause_s))
    return clock


@SCHEDULES
def test_synchronous_attempts_follow_a_given_clock(timeout_s: float, attempt_s: float, starts_s: list[float], clock: ShiftedClock) -> None:
    attempts = []
    for is_last in Polling(timeout_s, 1, clock):
        attempts.append((clock.shift_s, is_last))
        clock.shift_s += attempt_s
    assert attempts == [(at_s, at_s == starts_s[-1]) for at_s in starts_s]


def test_the_last_attempt_can_extend_the_wait(clock: ShiftedClock) -> None:
    polling = Polling(2, 1, clock)
    for _ in polling:
        if clock.shift_s == 2:
            polling.extend()
    assert clock.shift_s == 4


@pytest.mark.parametrize(("timeout_s", "ready_s", "end_s"), [(3, 0, 0), (3, 3, 3), (3, 4, 3), (None, 500, 500)])
def test_until_and_retry_end_at_the_first_success(timeout_s: float | None, ready_s: float, end_s: float) -> None:
    error = OSError()

    def is_ready() -> bool:
        return asyncio.get_running_loop().time() >= ready_s

    async def attempt() -> str:
        if not is_ready():
            raise error
        return "done"

    async def wait(method: str, *arguments: object) -> object:
        return await getattr(Polling(timeout_s, 1), method)(*arguments)

    is_in_time = ready_s == end_s
    assert run_simulated(wait("until", is_ready)) == (is_in_time, end_s)
    assert run_simulated(wait("until", lambda: asyncio.sleep(0, is_ready()))) == (is_in_time, end_s)
    assert run_simulated(wait("retry", attempt, OSError)) == ("done" if is_in_time else error, end_s)
    assert run_simulated(wait("retry", attempt, KeyError)) == (error if ready_s else "done", 0)


@pytest.mark.parametrize(("now_s", "expected_s"), [(100.2, 0.3), (100.5, 0.5), (100.5 - 1e-8, 0.5), (100.499, 0.001)])
async def test_tick_is_the_next_multiple_and_never_more_than_a_period_away(now_s: float, expected_s: float) -> None:
    with patch.object(asyncio.get_running_loop(), "time", lambda: now_s):
        wait_s = until_tick_s(0.5)
    assert (wait_s, wait_s <= 0.5) == (pytest.approx(expected_s), True)
