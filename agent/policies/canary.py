"""The statistical tests that compare the new side of a rollout with the old side. Pure.

A fixed success rate would roll back good versions of a service that always has some errors, and would pass bad ones at low traffic. So the
new side is compared with the old one over the same time. Rolling back needs strong evidence that it is worse, because the test is repeated
every second. Receiving all traffic needs evidence that it is not.
"""

from __future__ import annotations

import math
import operator
from bisect import bisect_left
from dataclasses import dataclass, replace

from agent.toolkit.latencies import Latencies

MIN_BAD_REQUESTS = 5
"""Fewer errors than this never cause a rollback."""
MIN_SLOW_REQUESTS = 20
"""The same for slow requests. The first request of each worker of a new version is often slow."""
SLOW = "slow requests"
USUAL_SHARE = 0.9
"""At least this share of the old side's requests is not slow."""
HEADROOM = 2.0
"""A bound that is less than this many times the old side's mean would turn a slight change into many slow requests."""
SIGNIFICANCE = 0.0001
Z_SCORE = 1.645
"""The standard score for a one-sided confidence of 95 %."""
MAX_REQUESTS_FOR_PROOF = 1_000_000
SHORTFALL_SIGNIFICANCE = 0.00001
SHORTFALL_DOUBT = 0.02
"""A shortfall that chance explains less often than this keeps a step from passing."""
MAX_SHORTFALL = 0.05
"""The fraction by which the new side's responses may fall short of what its weight predicts, because requests are still in progress."""


@dataclass(frozen=True, slots=True)
class Counts:
    """The finished requests of one side. `slow` is 0 if latency is not measured."""

    requests: int = 0
    errors: int = 0
    slow: int = 0
    client_errors: int = 0
    """4xx responses, and the gRPC statuses that correspond to them."""
    unknown: int = 0
    """gRPC calls whose status the proxy has not recorded."""
    by_weight: int = 0
    """The requests that are known to have been divided strictly by weight."""
    latencies: Latencies | None = None
    """None if they are not measured, or only `slow` is known."""

    def _numbers(self) -> tuple[int, ...]:
        return self.requests, self.errors, self.slow, self.client_errors, self.unknown, self.by_weight

    def __add__(self, other: Counts) -> Counts:
        total = Counts(*map(operator.add, self._numbers(), other._numbers(), strict=True))
        if not self.requests or not other.requests:
            return replace(total, latencies=self.latencies if self.requests else other.latencies)
        return replace(total, latencies=self.latencies and other.latencies and self.latencies + other.latencies)

    def since(self, previous: Counts) -> Counts:
        """Return the increase since `previous`. It is zero across a reset of the counters."""
        increase = tuple(map(operator.sub, self._numbers(), previous._numbers(), strict=True))
        if min(increase) < 0:
            return Counts()
        return replace(Counts(*increase), latencies=self.latencies and self.latencies.since(previous.latencies or Latencies()))


@dataclass(frozen=True, slots=True)
class Margins:
    """By how much the new side's share of each kind of request may exceed the old side's. None if it is not measured."""

    errors: float
    slow: float | None
    client_errors: float | None = None


@dataclass(frozen=True, slots=True)
class Comparison:
    """The counts of both sides. `slow_s` is the duration above which their requests count as slow, if it was chosen for them."""

    new: Counts
    old: Counts
    slow_s: float | None = None


def _slow_bound_s(old: Latencies, minimum_s: float | None) -> float | None:
    """Return the lowest bound that holds the old side's usual requests, or None if none does. `minimum_s` is `rollout.slow`, if set."""
    bounds_s = [bound_s for bound_s, count in old.slower if bound_s >= (minimum_s or 0) and count <= (1 - USUAL_SHARE) * old.requests]
    if not bounds_s or not old.requests:
        return None
    is_tight = bounds_s[0] != minimum_s and bounds_s[0] < HEADROOM * old.total_s / old.requests
    return bounds_s[1] if is_tight and len(bounds_s) > 1 else bounds_s[0]


def compare(new: Counts, old: Counts, min_slow_s: float | None) -> Comparison:
    """Return the counts with the requests as `slow` that are slow for the old side, if its latencies are known.

    A fixed duration would say nothing about an application whose requests all take longer, or all much less.
    """
    has_latencies = old.latencies is not None and (new.latencies is not None or not new.requests)
    bound_s = _slow_bound_s(old.latencies or Latencies(), min_slow_s) if has_latencies else None
    if bound_s is None:
        return Comparison(new, old)
    new, old = (replace(side, slow=(side.latencies or Latencies()).slower_than(bound_s)) for side in (new, old))
    return Comparison(new, old, bound_s)


@dataclass(frozen=True, slots=True)
class _Share:
    bad: float
    total: int

    @property
    def rate(self) -> float:
        return min(1.0, self.bad / self.total) if self.total else 0.0

    def interval(self) -> tuple[float, float]:
        """Return Wilson's score interval for the rate."""
        rate = self.rate
        spread = Z_SCORE * Z_SCORE / self.total
        centre = rate + spread / 2
        half_width = math.sqrt(spread * rate * (1 - rate) + spread * spread / 4)
        return (centre - half_width) / (1 + spread), (centre + half_width) / (1 + spread)

    def scaled(self, total: int) -> _Share:
        return _Share(self.rate * total, total)


def _tests(counts: Comparison, margins: Margins) -> dict[str, tuple[_Share, _Share, float]]:
    new = counts.new
    old = counts.old
    tests = {"errors": (_Share(new.errors, new.requests), _Share(old.errors, old.requests), margins.errors)}
    if margins.slow is not None:
        tests[SLOW] = (_Share(new.slow, new.requests), _Share(old.slow, old.requests), margins.slow)
    return tests


def _client_error_test(counts: Comparison, margins: Margins) -> dict[str, tuple[_Share, _Share, float]]:
    """Return the test of client errors, if they are measured.

    It is not part of `is_proven`. Client errors are common, so proving an equal rate would take many more requests.
    """
    if margins.client_errors is None:
        return {}
    new = _Share(counts.new.client_errors, counts.new.requests)
    old = _Share(counts.old.client_errors, counts.old.requests)
    return {"client errors (4xx)": (new, old, margins.client_errors)}


def suggests_more_client_errors(counts: Comparison, margins: Margins) -> bool:
    """Return whether the new side's client errors exceed the margin with 95 % confidence, which is not yet enough for a rollback."""
    return any(_is_within(old, new, -margin) for new, old, margin in _client_error_test(counts, margins).values())


def is_below_share(new: int, old: int, share: float) -> bool:
    """Return whether the new side's request count is clearly lower than expected, given its traffic `share` and the old side's count."""
    return 0 < share < 1 and new < (1 - MAX_SHORTFALL) * old * share / (1 - share)


def is_significantly_below_share(new: int, old: int, share: float, significance: float = SHORTFALL_SIGNIFICANCE) -> bool:
    return is_below_share(new, old, share) and binomial_tail(old, new + old, 1 - share) < significance


def regression(counts: Comparison, margins: Margins) -> str:
    """Return the name of a measure, such as "errors", in which the new side is significantly worse, or an empty string if there is none."""
    for name, (new, old, margin) in (_tests(counts, margins) | _client_error_test(counts, margins)).items():
        if new.bad >= (MIN_SLOW_REQUESTS if name == SLOW else MIN_BAD_REQUESTS) and old.total and new.rate - old.rate > margin:
            bad = round(new.rate * new.total)
            if binomial_tail(bad, bad + round(old.rate * old.total), new.total / (new.total + old.total)) < SIGNIFICANCE:
                return name
    return ""


def binomial_tail(minimum: int, trials: int, probability: float) -> float:
    """Return P(X >= `minimum`) for a binomial X. `minimum` must be above the mean, from where the terms only shrink."""
    log_combinations = math.lgamma(trials + 1) - math.lgamma(minimum + 1) - math.lgamma(trials - minimum + 1)
    total = term = math.exp(log_combinations + minimum * math.log(probability) + (trials - minimum) * math.log1p(-probability))
    for count in range(minimum, trials):
        term *= (trials - count) / (count + 1) * probability / (1 - probability)
        total += term
        if term <= total * 1e-9:
            break
    return total


def _is_within(new: _Share, old: _Share, margin: float) -> bool:
    """Return whether Newcombe's upper bound of the difference of the two rates is below the margin."""
    if not new.total or not old.total:
        return False
    return new.rate - old.rate + math.hypot(new.interval()[1] - new.rate, old.rate - old.interval()[0]) < margin


def is_proven(counts: Comparison, margins: Margins) -> bool:
    """Return whether the new side is within the margins, with 95 % confidence."""
    return all(_is_within(*test) for test in _tests(counts, margins).values())


def requests_for_proof(counts: Comparison, margins: Margins) -> int | None:
    """Estimate how many requests the new side needs in total if the rates stay as they are. Return None if no number is enough."""
    tests = _tests(counts, margins).values()

    def is_enough(total: int) -> bool:
        old_total = max(1, counts.old.requests * total // counts.new.requests if counts.new.requests else total)
        return all(_is_within(new.scaled(total), old.scaled(old_total), margin) for new, old, margin in tests)

    needed = bisect_left(range(MAX_REQUESTS_FOR_PROOF), True, lo=counts.new.requests + 1, key=is_enough)  # noqa: FBT003 - the value to search for
    return needed if needed < MAX_REQUESTS_FOR_PROOF else None
