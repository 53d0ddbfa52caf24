"""Waiting for a change that no event announces, such as one in another process or on another node."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Self

from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, holder_elapsed_s


def _timer_now() -> Instant:
    """Return the time that sleeps follow: that of the running event loop, which may be simulated, or else the machine's."""
    try:
        return Instant(0, 0).after(asyncio.get_running_loop().time())
    except RuntimeError:
        return Instant(0, 0).after(time.monotonic())


class Polling:
    """The attempts of one wait, for `for` or `async for`. Each item says whether its attempt is the last.

    The first attempt begins at once, and the last at or after the deadline, so that a stalled process looks again before it gives up. An
    attempt is never cancelled; one that can hang needs a timeout of its own. If `timeout_s` is None, the caller enforces the deadline.
    """

    def __init__(self, timeout_s: float | None, interval_s: float = 0.1, clock: Clock | None = None) -> None:
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._interval_s = interval_s
        self._now = _timer_now if clock is None else clock.now
        self._has_begun = False
        self.extend()

    def extend(self) -> None:
        """Count the timeout from now."""
        self._started_at = self._now()
        self._is_last = self._timeout_s <= 0

    def __iter__(self) -> Iterator[bool]:
        yield self._is_last
        while not self._is_last:
            time.sleep(self._next_pause_s())
            yield self._is_last

    def __aiter__(self) -> Self:
        return self  # a generator would need a task to close it after each `break`

    async def __anext__(self) -> bool:
        if self._has_begun:
            if self._is_last:
                raise StopAsyncIteration
            await asyncio.sleep(self._next_pause_s())
        self._has_begun = True
        return self._is_last

    def _next_pause_s(self) -> float:
        left_s = max(0.0, self._timeout_s - holder_elapsed_s(self._started_at, self._now()))
        self._is_last = left_s <= self._interval_s
        return min(left_s, self._interval_s)

    async def until(self, condition: Callable[[], object]) -> bool:
        """Return whether the condition, which may be asynchronous, became true in time."""
        async for _ in self:
            result = condition()
            if await result if isinstance(result, Awaitable) else result:
                return True
        return False

    async def retry[T](self, attempt: Callable[[], Awaitable[T]], error_type: type[Exception]) -> T:
        """Return the result of the first attempt that does not raise `error_type`, or raise the error of the last one."""
        while True:
            is_last = await anext(self)
            try:
                return await attempt()
            except error_type:
                if is_last:
                    raise


def until_tick_s(period_s: float) -> float:
    """Return the time until the next multiple of the period, which is never longer than the period.

    Routine loops wait for that, so that they share their wake-ups. Code runs several times slower just after one.
    """
    early_s = 1e-6  # a timer that fires this early still belongs to its tick
    return min(period_s, period_s + early_s - (asyncio.get_running_loop().time() + early_s) % period_s)
