"""Compute when each check is due: at a fixed rate without drift, staggered at start, with a little jitter. Pure; it reads no clock.

Ticks lie on a grid that is fixed when a name is added. A late tick runs once; ticks missed in the meantime are skipped.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from agent.toolkit.instant import NANOSECONDS, Instant

MAX_FIRST_DELAY_S = 1.0
"""The first run happens within this time, or within one interval if that is shorter."""
JITTER = 0.05
"""Each tick is delayed from its position on the grid by up to this fraction of the interval."""
MAX_STEP_S = 0.1
"""Within that delay, ticks are rounded up to shared moments this far apart. To wake for each alone would cost more than most checks do."""


@dataclass(slots=True)
class _Schedule:
    every_s: float
    anchor_ns: int
    """Tick 0 of the grid."""
    due_ns: int
    is_batched: bool


class Timetable:
    """The schedule of all checks, by name."""

    def __init__(self) -> None:
        self._schedules: dict[str, _Schedule] = {}

    def add(self, name: str, every_s: float, now: Instant, spread: float, *, is_batched: bool = False) -> None:
        """Schedule `name` to run every `every_s` seconds, replacing any earlier schedule for it.

        `spread` is a random number in [0, 1) that offsets the first run and all later runs. With `is_batched`, the run times are rounded up
        to whole seconds, so that batched names become due together.
        """
        first_ns = now.boot_ns + _ns(min(every_s, MAX_FIRST_DELAY_S) * spread)
        # The grid starts at least half an interval after the first run, so that the two never coincide.
        self._schedules[name] = _Schedule(every_s, first_ns + _ns(every_s * (0.5 + spread)), first_ns, is_batched)

    def remove(self, name: str) -> None:
        self._schedules.pop(name, None)

    def pop_due(self, now: Instant, fraction: float) -> tuple[str, ...]:
        """Return the names that are due, the most overdue first, and schedule their next ticks.

        `fraction` is a random number for jitter.
        """
        due = sorted((schedule.due_ns, name) for name, schedule in self._schedules.items() if schedule.due_ns <= now.boot_ns)
        for _, name in due:
            self._schedule_next(self._schedules[name], now.boot_ns, fraction)
        return tuple(name for _, name in due)

    def wait_s(self, now: Instant) -> float | None:
        """Return the seconds until the next tick: 0 if one is due, or None if nothing is scheduled."""
        if not self._schedules:
            return None
        return max(0.0, (min(schedule.due_ns for schedule in self._schedules.values()) - now.boot_ns) / NANOSECONDS)

    @staticmethod
    def _schedule_next(schedule: _Schedule, now_ns: int, fraction: float) -> None:
        every_ns = _ns(schedule.every_s)
        # Compute the next tick on the grid, after both now and the tick that was due, so that jitter does not accumulate.
        tick = max(0, math.floor((max(now_ns, schedule.due_ns) - schedule.anchor_ns) / every_ns) + 1)
        max_delay_s = schedule.every_s * JITTER
        step_s = min(max_delay_s, MAX_STEP_S)
        due_ns = schedule.anchor_ns + tick * every_ns + _ns((max_delay_s - step_s) * fraction)
        schedule.due_ns = due_ns + -due_ns % (NANOSECONDS if schedule.is_batched else max(1, _ns(step_s)))


def _ns(seconds: float) -> int:
    return round(seconds * NANOSECONDS)
