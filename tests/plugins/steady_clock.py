"""Gives asynchronous tests an event loop whose clock does not count the time in which their process was stalled.

Otherwise a garbage collection or a busy machine would use up a timeout although the response had already arrived. A test that is marked
`timed` keeps the real clock, and so does one that calls `asyncio.run`.
"""

import asyncio
import time
from collections.abc import Callable

import pytest

from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import NANOSECONDS, Instant

TICK_S = 0.05
MAX_STEP_S = 0.1


class SteadyLoop(asyncio.SelectorEventLoop):
    """The clock is read at least every TICK_S, so a much longer step is a stall."""

    def __init__(self) -> None:
        self._read_s = time.monotonic()
        self._stalled_s = 0.0
        super().__init__()
        self._tick()

    def _tick(self) -> None:
        self.call_later(TICK_S, self._tick)

    def time(self) -> float:
        now_s = time.monotonic()
        self._stalled_s += max(0.0, now_s - self._read_s - MAX_STEP_S)
        self._read_s = now_s
        return now_s - self._stalled_s


class LoopClock(SystemClock):
    """The running loop's time, for code that divides a deadline into timeouts."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()

    def now(self) -> Instant:
        now_ns = round(self._loop.time() * NANOSECONDS)
        return Instant(now_ns, now_ns)


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"real": asyncio.new_event_loop} if item.get_closest_marker("timed") else {"steady": SteadyLoop}
