"""Seeded series of resources that may run out, and of latencies that may rise. A series has one sample every five minutes.

The first eight days are history, and the next seven are scored. The last three only show whether a late warning was true.
"""

from collections.abc import Callable, Sequence

import numpy as np
from numpy.typing import NDArray

Values = NDArray[np.float64]
Mask = NDArray[np.bool_]

STEP_S = 300
HOUR = 3600 // STEP_S
DAY = 24 * HOUR
BEGIN = 8 * DAY
END = 15 * DAY
LENGTH = 18 * DAY
T = np.arange(LENGTH, dtype=float)


def _rescaled(shape: Values, peak: float, height: float) -> Values:
    return peak - height * (shape.max() - shape) / max(float(np.ptp(shape)), 1e-9)


def _ramp(start: float, length: float) -> Values:
    return np.clip((T - start) / length, 0, 1)


class Generator:
    """Generates random series. Each kind of resource is a method that returns the used share over time."""

    def __init__(self, seed: int) -> None:
        self._random = np.random.default_rng(seed)
        self._uniform = self._random.uniform

    def _log_uniform(self, low: float, high: float) -> float:
        return float(np.exp(self._uniform(np.log(low), np.log(high))))

    def _noise(self, width: int = 1) -> Values:
        """Return noise with a standard deviation of 1, correlated over `width` samples."""
        return np.convolve(self._random.normal(size=LENGTH + width - 1), np.ones(width), "valid") / np.sqrt(width)

    def _day_cycle(self) -> Values:
        return np.sin(2 * np.pi * (T / DAY + self._uniform()))

    def _time_of_day(self) -> Values:
        return (T + self._uniform(0, DAY)) % DAY

    def _work(self) -> Values:
        """Return the accumulated work. It grows by 1 per sample on average, but unevenly, and faster during the day."""
        return np.cumsum(np.maximum(1 + self._uniform(0, 0.7) * self._day_cycle() + 0.25 * self._noise(6), 0))

    def _since_cleanup(self, period: float, until: float = LENGTH) -> Values:
        """Return a sawtooth series: the usage accumulated since the last periodic cleanup, where 1 is an average period's growth."""
        work = self._work()
        phase = self._uniform(0, period)
        cleanup = (np.minimum(T, until) + phase) // period * period - phase
        return (work - work[np.maximum(cleanup, 0).astype(int)]) / period

    def _exhaustion(self) -> int:
        return int(self._uniform(BEGIN + 3 * DAY, END - DAY))

    def _with_leak(self, base: Values, shortest: float, longest: float, power: float = 1) -> Values:
        """Return `base` plus a leak that exhausts the resource. The leak lasts between `shortest` and `longest` samples."""
        full = self._exhaustion()
        work = self._work()
        start = max(0, int(full - self._log_uniform(shortest, longest)))
        progress = np.maximum(work - work[start], 0) / (work[full] - work[start])
        return base + (1.005 - np.quantile(base, 0.98)) * progress**power

    def flat(self) -> Values:
        return self._uniform(0.2, 0.9) + 0.004 * self._noise(2 * HOUR)

    def sawtooth(self) -> Values:
        return _rescaled(self._since_cleanup(self._log_uniform(2 * HOUR, 7 * DAY)), self._uniform(0.5, 0.93), self._uniform(0.1, 0.45))

    def steps(self) -> Values:
        rises = [self._uniform(0.03, 0.15) * (self._uniform(BEGIN, END) < T) for _ in range(self._random.integers(1, 4))]
        total = np.sum(rises, axis=0)
        return self._uniform(0.55, 0.92) - total.max() + total

    def daily(self) -> Values:
        week = np.where((T // DAY + self._random.integers(7)) % 7 < 2, self._uniform(0.4, 1), 1)
        load = np.maximum(self._day_cycle() + 0.3, 0) * week * (1 + 0.1 * self._noise(DAY)) + 0.05 * self._noise(3)
        peak = self._uniform(0.5, 0.92)
        return _rescaled(load, peak, peak * self._uniform(0.3, 0.85))

    def bursts(self) -> Values:
        """Return a usage series with temporary files that grow for up to three hours and are then deleted."""
        files = []
        for start in self._uniform(0, LENGTH, self._random.integers(4, 25)):
            length = self._log_uniform(2, 3 * HOUR)
            files.append(self._uniform(0.2, 1) * _ramp(start, length) * (start + length + self._uniform(1, 2 * HOUR) > T))
        return _rescaled(np.max(files, axis=0), self._uniform(0.55, 0.93), self._uniform(0.1, 0.4))

    def nightly_dump(self) -> Values:
        """Return a usage series with a nightly dump, which replaces the previous dump once it is complete."""
        elapsed = self._time_of_day()
        length = self._log_uniform(HOUR / 2, 4 * HOUR)
        size = np.minimum(elapsed / length, 1) * (elapsed < length + 3) * (1 + 0.03 * self._noise(DAY))
        return _rescaled(size, self._uniform(0.6, 0.93), self._uniform(0.1, 0.4))

    def slow_growth(self) -> Values:
        return _rescaled(self._work(), self._uniform(0.5, 0.93), self._uniform(0.02, 0.3))

    def leak(self) -> Values:
        return self._with_leak(0.85 * self.flat(), 8 * HOUR, 10 * DAY)

    def fast_leak(self) -> Values:
        return self._with_leak(0.85 * self.flat(), 3 * HOUR, 8 * HOUR)

    def accelerating_leak(self) -> Values:
        return self._with_leak(0.85 * self.flat(), DAY, 10 * DAY, self._uniform(2, 3))

    def leak_under_sawtooth(self) -> Values:
        return self._with_leak(0.8 * self.sawtooth(), DAY, 10 * DAY)

    def leak_under_daily(self) -> Values:
        return self._with_leak(0.8 * self.daily(), DAY, 10 * DAY)

    def cleanup_stops(self) -> Values:
        pending = self._since_cleanup(self._log_uniform(2 * HOUR, DAY), until=self._uniform(BEGIN + DAY, END - 4 * DAY))
        return self._uniform(0.5, 0.75) + self._uniform(0.15, 0.35) * (pending - 1)

    def nightly_file(self) -> Values:
        """Return a usage series that grows by one file every night, without any cleanup."""
        days, samples = np.divmod(T - self._exhaustion(), DAY)
        return np.maximum(1 + self._uniform(0.03, 0.08) * (days + np.minimum(samples / 6, 1) - self._uniform(0.1, 0.9)), 0.05)

    def leak_returns(self) -> Values:
        """Return a usage series in which a leak recurs a few days after space was freed without fixing the cause."""
        base = 0.85 * self.flat()
        freed = self._uniform(3 * DAY, BEGIN - HOUR)
        incident = (self._uniform(0.9, 0.99) - base) * _ramp(freed - DAY, DAY) * (freed > T)
        return self._with_leak(base, 8 * HOUR, 3 * DAY) + incident

    def import_that_fits(self) -> Values:
        progress = _ramp(self._uniform(BEGIN, END - DAY), self._log_uniform(2 * HOUR, 12 * HOUR))
        return _rescaled(progress, self._uniform(0.55, 0.92), self._uniform(0.1, 0.4))

    def full_within_an_hour(self) -> Values:
        return self._with_leak(0.85 * self.flat(), 2, HOUR)

    def headroom(self, kinds: Sequence[Callable[[Generator], Values]], rows_per_kind: int) -> Values:
        """Return series of the free fraction of a resource, with `rows_per_kind` series for each usage pattern in `kinds`."""
        return np.array([1 - np.clip(kind(self) + 0.001 * self._noise(), 0, 1) for kind in kinds for _ in range(rows_per_kind)])

    def latency(self, rows: int) -> tuple[Values, Mask]:
        """Return latencies in seconds, and a mask of the slowdowns, which occur in every other row.

        The latencies have a daily cycle, spikes, and sometimes a nightly job.
        """
        values = np.empty((rows, LENGTH))
        slowed = np.zeros((rows, LENGTH), bool)
        for row in range(rows):
            noise = np.exp(self._uniform(0.05, 0.25) * self._noise() + 0.08 * self._noise(3 * HOUR))
            spikes = np.where(self._random.random(LENGTH) < 0.004, self._uniform(3, 30, LENGTH), 1)
            job = np.where(self._time_of_day() < self._log_uniform(3, 2 * HOUR), self._random.choice([1, 1, 2, 4]), 1)
            values[row] = self._log_uniform(0.005, 0.2) * (1 + self._uniform(0, 0.4) * self._day_cycle()) * noise * spikes * job
            if row % 2:
                start = int(self._uniform(BEGIN, END - DAY))
                slowed[row, start : start + int(self._log_uniform(HOUR, 12 * HOUR))] = True
                values[row, slowed[row]] *= self._log_uniform(2, 10)
        return values, slowed


_G = Generator
HEALTHY = (_G.flat, _G.sawtooth, _G.steps, _G.daily, _G.bursts, _G.nightly_dump, _G.slow_growth)
LEAKS = (_G.leak, _G.fast_leak, _G.accelerating_leak, _G.leak_under_sawtooth, _G.leak_under_daily, _G.leak_returns)
PREDICTABLE = (*HEALTHY, *LEAKS, _G.cleanup_stops, _G.nightly_file)
KINDS = (*PREDICTABLE, _G.import_that_fits, _G.full_within_an_hour)
"""No rule can get the last two right: one looks like a leak while it lasts, and the other leaves no time for a warning."""
