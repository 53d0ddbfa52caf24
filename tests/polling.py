"""The one place where a test waits: poll until something is so, fail when the time is over. A fixed sleep is a guess that flakes."""

from __future__ import annotations

import asyncio
import inspect
import os
import time
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar, overload

T = TypeVar("T")

POLL_S = 0.02
LONGEST_REST_S = 0.25
PATIENCE_S = 120.0
"""The least that anything is waited for: a machine may be busy, and whoever asserts a duration measures it."""


def limit_s(promised_s: float) -> float:
    """How long something may have taken, in a test that is marked `timed`. `make lab` holds it to the promise; `make test` waits."""
    return promised_s if os.environ.get("QUORATE_TIMED") else PATIENCE_S


def eventually(condition: Callable[[], T], within_s: float = PATIENCE_S, what: str = "") -> T:
    """The first true answer of `condition`; AssertionError with `what` and the last answer after `within_s`. Its errors go through."""
    within_s = max(within_s, PATIENCE_S)
    deadline_s = (asked_s := time.monotonic()) + within_s
    while not (answer := condition()):
        assert time.monotonic() < deadline_s, _complaint(condition, within_s, what, answer)
        time.sleep(_rest_s(asked_s))
        asked_s = time.monotonic()
    return answer


@overload
async def eventually_async(condition: Callable[[], Coroutine[Any, Any, T]], within_s: float = PATIENCE_S, what: str = "") -> T: ...
@overload
async def eventually_async(condition: Callable[[], T], within_s: float = PATIENCE_S, what: str = "") -> T: ...
async def eventually_async(condition: Callable[[], object], within_s: float = PATIENCE_S, what: str = "") -> object:
    """The same while the event loop runs on; `condition` may be a coroutine function, and one call of it may take `within_s` at most."""
    within_s = max(within_s, PATIENCE_S)
    deadline_s = (asked_s := time.monotonic()) + within_s
    while not (answer := await _ask(condition, within_s)):
        assert time.monotonic() < deadline_s, _complaint(condition, within_s, what, answer)
        await asyncio.sleep(_rest_s(asked_s))
        asked_s = time.monotonic()
    return answer


def _rest_s(asked_s: float) -> float:
    """Longer after a dear question: who starts psql again and again takes the processor from what it waits for."""
    return max(POLL_S, min(3 * (time.monotonic() - asked_s), LONGEST_REST_S))


async def _ask(condition: Callable[[], object], within_s: float) -> object:
    answer = condition()
    if inspect.isawaitable(answer):
        return await asyncio.wait_for(answer, within_s)
    return answer


def _complaint(condition: Callable[[], object], within_s: float, what: str, answer: object) -> str:
    return f"not within {within_s} s: {what or getattr(condition, '__qualname__', condition)}; the last answer was {answer!r}"


async def holds_async(condition: Callable[[], object], for_s: float, what: str = "") -> None:
    """Watch `condition` for `for_s` seconds; AssertionError with `what` as soon as it is false."""
    end_s = time.monotonic() + for_s
    while time.monotonic() < end_s:
        assert await _ask(condition, PATIENCE_S), f"held not for {for_s} s: {what or getattr(condition, '__qualname__', condition)}"
        await asyncio.sleep(POLL_S)
