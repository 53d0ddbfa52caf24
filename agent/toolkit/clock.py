"""The agent's only source of time and randomness. All other code is given the time.

Tests and the simulator implement the `Clock` protocol.
"""

from __future__ import annotations

import secrets
import time
from typing import Protocol

from agent.toolkit.instant import Instant


class Clock(Protocol):
    """Source of time and randomness."""

    def now(self) -> Instant:
        """Return the current time on both lease clocks."""
        ...

    def wall_s(self) -> float:
        """Return the Unix time, for display and logs only. No rule may depend on it."""
        ...

    def nonce(self) -> str:
        """Return a unique ID of 16 hex digits."""
        ...

    def fraction(self) -> float:
        """Return a random number in [0, 1), for jitter."""
        ...


class SystemClock:
    """The machine's own clocks."""

    def now(self) -> Instant:
        return Instant(time.clock_gettime_ns(time.CLOCK_BOOTTIME), time.clock_gettime_ns(time.CLOCK_MONOTONIC_RAW))

    def wall_s(self) -> float:
        return time.time()

    def nonce(self) -> str:
        return secrets.token_hex(8)

    def fraction(self) -> float:
        return secrets.randbelow(1 << 30) / (1 << 30)


def thread_cpu_s() -> float:
    """Return the CPU time that the calling thread has used."""
    return time.thread_time()
