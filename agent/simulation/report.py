"""Aggregates the results of many runs in constant memory.

The same runs in any order give the same report, except for their CPU time.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from agent.simulation.run import Timed
from agent.simulation.world import Ending

MOST_KEPT = 100
"""The number of failed runs whose messages are kept. Those with the lowest seeds are kept."""
GRAIN_S = 0.1
"""The resolution of recovery times. The world does not check more often."""
BOUNDS_S = (0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0)


@dataclass(frozen=True, slots=True)
class Failed:
    """A run that violated an invariant."""

    seed: int
    invariant: str
    at_s: float
    sentence: str


@dataclass(frozen=True, slots=True)
class Healing:
    """The time from the end of all faults until every member followed one primary. None if no run recovered."""

    runs: int
    p50_s: float | None
    p95_s: float | None
    p99_s: float | None
    max_s: float | None


@dataclass(frozen=True, slots=True)
class Bar:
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
class Tally:
    """The running totals, to which each finished run is added."""

    runs: int = 0
    needs_person: int = 0
    promotions: int = 0
    takeovers: int = 0
    events: int = 0
    cpu_s: float = 0.0
    by_invariant: Counter[str] = field(default_factory=Counter)
    failed: list[Failed] = field(default_factory=list)
    _healed: Counter[int] = field(default_factory=Counter)

    def add(self, timed: Timed) -> None:
        ending = timed.ending
        self.runs += 1
        self.needs_person += ending.needs_person
        self.promotions += ending.promotions
        self.takeovers += ending.takeovers
        self.events += ending.events
        self.cpu_s += timed.cpu_s
        if ending.healed_s is not None:
            self._healed[round(ending.healed_s / GRAIN_S)] += 1
        if ending.broken is not None:
            self._add_failed(ending, ending.broken)

    def _add_failed(self, ending: Ending, invariant: str) -> None:
        self.by_invariant[invariant] += 1
        self.failed.append(Failed(ending.seed, invariant, round(ending.at_s, 3), ending.sentence))
        self.failed.sort(key=lambda failed: failed.seed)
        del self.failed[MOST_KEPT:]

    @property
    def violations(self) -> int:
        return self.by_invariant.total()

    @property
    def runs_per_core_s(self) -> float:
        """The number of runs per second of CPU time."""
        return self.runs / self.cpu_s if self.cpu_s else 0.0

    def counted(self) -> Mapping[str, int]:
        """Return the number of violations of each invariant, sorted by name."""
        return dict(sorted(self.by_invariant.items()))

    def healing(self) -> Healing:
        return Healing(self._healed.total(), self._after(0.50), self._after(0.95), self._after(0.99), self._after(1.0))

    def _after(self, share: float) -> float | None:
        """Return the time within which this share of the runs had recovered."""
        left = math.ceil(share * self._healed.total())
        for grains in sorted(self._healed):
            left -= self._healed[grains]
            if left <= 0:
                return round(grains * GRAIN_S, 1)
        return None

    def histogram(self) -> tuple[Bar, ...]:
        """Return the buckets of recovery times, up to the last one that has runs."""
        bars = []
        for low_s, high_s in zip((-1.0, *BOUNDS_S), (*BOUNDS_S, math.inf), strict=True):
            runs = sum(count for grains, count in self._healed.items() if low_s < round(grains * GRAIN_S, 1) <= high_s)
            bars.append(Bar(high_s if math.isfinite(high_s) else None, runs))
        while bars and not bars[-1].runs:
            bars.pop()
        return tuple(bars)
