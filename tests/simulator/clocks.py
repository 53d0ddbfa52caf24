"""A host's simulated clocks: the two that the lease rules read, each with its own rate, and a wall clock that faults can set.

The `boot` clock advances while the host is suspended, and the `raw` clock does not. Both restart at each boot, from a different value on
each host, because the agent must never compare the clocks of two machines.
"""

from collections.abc import Callable
from dataclasses import dataclass

from agent.toolkit.instant import NANOSECONDS, Instant

UNIX_TIME_S = 1.8e9
"""The wall time at which a run begins."""


@dataclass(slots=True)
class HostClocks:
    """The clocks of one host. A rate is clock seconds per world second. `booted_at_s` is the world time of this boot."""

    boot_rate: float = 1.0
    raw_rate: float = 1.0
    base_s: float = 100.0
    booted_at_s: float = 0.0
    suspended_s: float = 0.0
    """How long the host has been suspended since it booted."""
    wall_offset_s: float = 0.0
    _cached_reading: tuple[float, float, float, Instant] | None = None

    def restart(self, now_s: float) -> None:
        """Reset the clocks for a new boot."""
        self.booted_at_s = now_s
        self.suspended_s = 0.0

    def instant(self, now_s: float) -> Instant:
        """Return this host's clock readings at world time `now_s`."""
        cached = self._cached_reading
        if cached is None or cached[0] != now_s or cached[1] != self.suspended_s or cached[2] != self.booted_at_s:
            cached = self._cached_reading = (now_s, self.suspended_s, self.booted_at_s, self._read(now_s))
        return cached[3]

    def _read(self, now_s: float) -> Instant:
        uptime_s = now_s - self.booted_at_s
        boot_s = self.base_s + uptime_s * self.boot_rate
        raw_s = self.base_s + (uptime_s - self.suspended_s) * self.raw_rate
        return Instant(int(boot_s * NANOSECONDS), int(raw_s * NANOSECONDS))

    def monotonic_s(self, now_s: float) -> float:
        """Return the value of the monotonic clock, which timers use."""
        return self.base_s + (now_s - self.booted_at_s - self.suspended_s) * self.raw_rate

    def world_delay_s(self, seconds: float) -> float:
        """Convert a duration on this host's timers to world time."""
        return seconds / self.raw_rate

    def until_s(self, moment: Instant, now_s: float) -> float:
        """Return the world time left until either clock reaches `moment`. It is negative if the moment has passed."""
        current = self.instant(now_s)
        boot_s = (moment.boot_ns - current.boot_ns) / NANOSECONDS / self.boot_rate
        raw_s = (moment.raw_ns - current.raw_ns) / NANOSECONDS / self.raw_rate
        return min(boot_s, raw_s)


class SimulatedClock:
    """The `agent.toolkit.clock.Clock` of one host."""

    def __init__(self, clocks: HostClocks, now_s: Callable[[], float], next_number: Callable[[], int], random: Callable[[], float]) -> None:
        self._clocks = clocks
        self._now_s = now_s
        self._next_number = next_number
        self._random = random

    def now(self) -> Instant:
        return self._clocks.instant(self._now_s())

    def wall_s(self) -> float:
        return UNIX_TIME_S + self._now_s() + self._clocks.wall_offset_s

    def nonce(self) -> str:
        return f"{self._next_number():016x}"

    def fraction(self) -> float:
        return self._random()
