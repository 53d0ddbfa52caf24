"""A histogram of request durations, which can be added across proxies and subtracted over time. Pure."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Latencies:
    """`slower` has each bound in seconds, with the number of requests that took longer."""

    requests: int = 0
    total_s: float = 0.0
    slower: tuple[tuple[float, int], ...] = ()

    def __add__(self, other: Latencies) -> Latencies:
        """Return the sum, at the bounds that both have."""
        if not self.requests or not other.requests:
            return self if self.requests else other
        theirs = dict(other.slower)
        slower = tuple((bound_s, count + theirs[bound_s]) for bound_s, count in self.slower if bound_s in theirs)
        return Latencies(self.requests + other.requests, self.total_s + other.total_s, slower)

    def since(self, previous: Latencies) -> Latencies:
        """Return the increase since `previous`. It is empty across a reset of the counters."""
        before = dict(previous.slower)
        slower = tuple((bound_s, count - before.get(bound_s, 0)) for bound_s, count in self.slower)
        if self.requests <= previous.requests or any(count < 0 for _, count in slower):
            return Latencies()
        return Latencies(self.requests - previous.requests, max(0.0, self.total_s - previous.total_s), slower)

    def slower_than(self, bound_s: float) -> int:
        """Return the number of requests above the first bound that is not below `bound_s`."""
        return next((count for own_s, count in self.slower if own_s >= bound_s), 0)
