"""A point in time on the two clocks that time a lease.

CLOCK_BOOTTIME keeps running during suspend but is slewed by NTP. CLOCK_MONOTONIC_RAW is never slewed but stops during suspend. A holder's
lease expires as soon as either says so, and an observer waits until both do. Pure: `agent.toolkit.clock` reads the clocks.
"""

from __future__ import annotations

from agent.toolkit.values import frequent_value

NANOSECONDS = 1_000_000_000


@frequent_value
class Instant:
    """A point in time: nanoseconds of CLOCK_BOOTTIME and of CLOCK_MONOTONIC_RAW, of one boot of one machine."""

    boot_ns: int
    raw_ns: int

    def after(self, seconds: float) -> Instant:
        """Return the instant `seconds` later on both clocks, or earlier if it is negative."""
        delta_ns = round(seconds * NANOSECONDS)
        return Instant(self.boot_ns + delta_ns, self.raw_ns + delta_ns)

    def earlier(self, other: Instant) -> Instant:
        """Return an instant that has the earlier of the two values on each clock, which is the safe way to combine two deadlines."""
        if self.boot_ns <= other.boot_ns and self.raw_ns <= other.raw_ns:
            return self
        return Instant(min(self.boot_ns, other.boot_ns), min(self.raw_ns, other.raw_ns))


def holder_elapsed_s(since: Instant, now: Instant) -> float:
    """Return the elapsed time as the lease holder must count it: by the clock that ran faster."""
    boot_ns = now.boot_ns - since.boot_ns
    raw_ns = now.raw_ns - since.raw_ns
    return (boot_ns if boot_ns > raw_ns else raw_ns) / NANOSECONDS  # noqa: FURB136 - this is a hot path, and `max` would double its cost


def observer_elapsed_s(since: Instant, now: Instant) -> float:
    """Return the elapsed time as the other nodes must count it: by the clock that ran slower."""
    boot_ns = now.boot_ns - since.boot_ns
    raw_ns = now.raw_ns - since.raw_ns
    return (boot_ns if boot_ns < raw_ns else raw_ns) / NANOSECONDS  # noqa: FURB136 - a hot path, as above


def has_passed(deadline: Instant, now: Instant) -> bool:
    """Return whether a lease holder's deadline has passed on either clock."""
    return now.boot_ns >= deadline.boot_ns or now.raw_ns >= deadline.raw_ns


def remaining_s(deadline: Instant, now: Instant) -> float:
    """Return the time left until the deadline, by the clock that is closer to it. It is never negative."""
    return max(0.0, min(deadline.boot_ns - now.boot_ns, deadline.raw_ns - now.raw_ns) / NANOSECONDS)
