"""Aggregates the results of many runs in constant memory.

The same runs in any order give the same report, except for their CPU time.
"""

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from tests.simulator.phases import RunResult
from tests.simulator.run import TimedResult

MAX_KEPT_FAILURES = 100
"""The number of failed runs whose messages are kept. Those with the lowest seeds are kept."""
RESOLUTION_S = 0.1
"""The resolution of recovery times. The world does not check more often."""
BUCKET_BOUNDS_S = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0)


@dataclass(frozen=True, slots=True)
class FailedRun:
    """A run that violated an invariant."""

    seed: int
    invariant: str
    at_s: float
    sentence: str


@dataclass(frozen=True, slots=True)
class RecoveryTimes:
    """The time from the end of all faults until every member followed one primary. None if no run recovered."""

    runs: int
    p50_s: float | None
    p95_s: float | None
    p99_s: float | None
    max_s: float | None


@dataclass(frozen=True, slots=True)
class Bucket:
    """A histogram bucket: the runs that took longer than the previous bucket and at most `upto_s` (None: no limit)."""

    upto_s: float | None
    runs: int


@dataclass(frozen=True, slots=True)
class MutantResult:
    """The result for one mutant. `caught` means that the last of `runs` runs, with `seed`, violated its invariant."""

    name: str
    invariant: str
    caught: bool
    runs: int
    seed: int | None
    sentence: str


@dataclass(slots=True)
class RunTotals:
    """The running totals, to which each finished run is added."""

    runs: int = 0
    needs_operator: int = 0
    promotions: int = 0
    takeovers: int = 0
    events: int = 0
    cpu_s: float = 0.0
    by_invariant: Counter[str] = field(default_factory=Counter)
    failed: list[FailedRun] = field(default_factory=list)
    _recovery_counts: Counter[int] = field(default_factory=Counter)

    def add(self, timed: TimedResult) -> None:
        result = timed.result
        self.runs += 1
        self.needs_operator += result.needs_operator
        self.promotions += result.promotions
        self.takeovers += result.takeovers
        self.events += result.events
        self.cpu_s += timed.cpu_s
        if result.healed_s is not None:
            self._recovery_counts[round(result.healed_s / RESOLUTION_S)] += 1
        if result.violation is not None:
            self._add_failed(result, result.violation)

    def _add_failed(self, result: RunResult, invariant: str) -> None:
        self.by_invariant[invariant] += 1
        self.failed.append(FailedRun(result.seed, invariant, round(result.at_s, 3), result.sentence))
        self.failed.sort(key=lambda failed: failed.seed)
        del self.failed[MAX_KEPT_FAILURES:]

    @property
    def violations(self) -> int:
        return self.by_invariant.total()

    @property
    def runs_per_core_s(self) -> float:
        """The number of runs per second of CPU time."""
        return self.runs / self.cpu_s if self.cpu_s else 0.0

    def violations_by_invariant(self) -> Mapping[str, int]:
        """Return the number of violations of each invariant, sorted by name."""
        return dict(sorted(self.by_invariant.items()))

    def recovery_times(self) -> RecoveryTimes:
        return RecoveryTimes(
            self._recovery_counts.total(), self._quantile_s(0.50), self._quantile_s(0.95), self._quantile_s(0.99), self._quantile_s(1.0)
        )

    def _quantile_s(self, share: float) -> float | None:
        """Return the time within which this share of the runs had recovered."""
        remaining = math.ceil(share * self._recovery_counts.total())
        for ticks in sorted(self._recovery_counts):
            remaining -= self._recovery_counts[ticks]
            if remaining <= 0:
                return round(ticks * RESOLUTION_S, 1)
        return None

    def histogram(self) -> tuple[Bucket, ...]:
        """Return the buckets of recovery times, up to the last one that has runs."""
        buckets = []
        for low_s, high_s in zip((-1.0, *BUCKET_BOUNDS_S), (*BUCKET_BOUNDS_S, math.inf), strict=True):
            runs = sum(count for ticks, count in self._recovery_counts.items() if low_s < round(ticks * RESOLUTION_S, 1) <= high_s)
            buckets.append(Bucket(high_s if math.isfinite(high_s) else None, runs))
        while buckets and not buckets[-1].runs:
            buckets.pop()
        return tuple(buckets)
