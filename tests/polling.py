"""Polling helpers, which are the only way in which a test may wait. A fixed sleep would make it flaky."""

import asyncio
import inspect
import os
import time
from collections.abc import Callable, Coroutine
from typing import Any, overload

POLL_S = 0.02
MAX_PAUSE_S = 0.25
REPEAT_S = 0.1
WAIT_LIMIT_S = 120.0
"""The minimum timeout of every wait, because the machine may be busy. A test that asserts a duration must measure it."""


def limit_s(target_s: float) -> float:
    """Return the time limit for a test that is marked `timed`: `target_s` under `make lab`, and a generous one under `make test`."""
    return target_s if os.environ.get("QUORATE_TIMED") else WAIT_LIMIT_S


def eventually[T](condition: Callable[[], T], within_s: float = WAIT_LIMIT_S, what: str = "", *, min_pause_s: float = POLL_S) -> T:
    """Poll `condition` and return its first true result. Exceptions from `condition` propagate.

    Raise AssertionError with `what` and the last result after `within_s`, which is raised to at least WAIT_LIMIT_S.
    """
    within_s = max(within_s, WAIT_LIMIT_S)
    deadline_s = (polled_s := time.monotonic()) + within_s
    while not (result := condition()):
        assert time.monotonic() < deadline_s, _timeout_message(condition, within_s, what, result)
        time.sleep(max(min_pause_s, _pause_s(polled_s)))
        polled_s = time.monotonic()
    return result


@overload
async def eventually_async[T](condition: Callable[[], Coroutine[Any, Any, T]], within_s: float = WAIT_LIMIT_S, what: str = "") -> T: ...
@overload
async def eventually_async[T](condition: Callable[[], T], within_s: float = WAIT_LIMIT_S, what: str = "") -> T: ...
async def eventually_async(condition: Callable[[], object], within_s: float = WAIT_LIMIT_S, what: str = "") -> object:
    """Like `eventually`, without blocking the event loop. `condition` may be async, and one call may take at most `within_s`."""
    within_s = max(within_s, WAIT_LIMIT_S)
    deadline_s = (polled_s := time.monotonic()) + within_s
    while not (result := await _evaluate(condition, within_s)):
        assert time.monotonic() < deadline_s, _timeout_message(condition, within_s, what, result)
        await asyncio.sleep(_pause_s(polled_s))
        polled_s = time.monotonic()
    return result


def _pause_s(polled_s: float) -> float:
    """Return the pause before the next poll. It is longer after a slow poll, so that polling does not starve what it waits for."""
    return max(POLL_S, min(3 * (time.monotonic() - polled_s), MAX_PAUSE_S))


async def _evaluate(condition: Callable[[], object], within_s: float) -> object:
    result = condition()
    if inspect.isawaitable(result):
        return await asyncio.wait_for(result, within_s)
    return result


def _timeout_message(condition: Callable[[], object], within_s: float, what: str, result: object) -> str:
    return f"not within {within_s} s: {what or getattr(condition, '__qualname__', condition)}; the last answer was {result!r}"


async def holds_async(condition: Callable[[], object], for_s: float, what: str = "") -> None:
    """Poll `condition` for `for_s` seconds, and raise AssertionError with `what` as soon as it is false."""
    end_s = time.monotonic() + for_s
    while time.monotonic() < end_s:
        assert await _evaluate(condition, WAIT_LIMIT_S), (
            f"did not hold for {for_s} s: {what or getattr(condition, '__qualname__', condition)}"
        )
        await asyncio.sleep(POLL_S)


async def repeat_async(step: Callable[[], Coroutine[Any, Any, object]]) -> None:
    """Run `step` again and again until the task is cancelled, as the polling loop of an agent does."""
    while True:
        await step()
        await asyncio.sleep(REPEAT_S)
