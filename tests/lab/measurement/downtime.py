"""Compares each outage in `quorate history` and `quorate uptime` with the client's. Times are CLOCK_BOOTTIME in seconds.

The client does not measure an outage exactly. It proves an upper bound: from sending its last acknowledged write until the next
acknowledgement. The lower bound omits the time in which it was not trying the primary, because it waited for a timeout or was not
scheduled. A busy machine therefore widens the bounds, and the tolerance stays the same. After a smart shutdown of the primary, the upper
bound begins with the signal, because the client's open connection does not notice that new ones are refused.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

from tests.lab.measurement.measures import AcknowledgedRow

TOLERATED_SHARE = 0.2
MIN_GAP_S = 0.1

Period = tuple[float, float]


@dataclass(frozen=True)
class Gap:
    """The time between two acknowledged writes, and the bounds of the outage in it."""

    start_s: float
    end_s: float
    min_s: float
    max_s: float


@dataclass(frozen=True)
class Comparison:
    """One outage that the client had, or that was reported."""

    start_s: float
    client_s: float
    reported_s: float
    agrees: bool


def client_gaps(ledger: Sequence[AcknowledgedRow], late: Sequence[tuple[int, int]], retry_s: float) -> Iterator[Gap]:
    """Yield the gaps in the ledger. `late` is as in `Samples`, and the client needs up to `retry_s` to find a working primary."""
    for before, after in pairwise(ledger):
        if (after.at_ns - before.at_ns) / 1e9 >= MIN_GAP_S:
            late_ns = sum(max(0, min(at_ns, after.at_ns) - max(at_ns - delay_ns, before.at_ns)) for delay_ns, at_ns in late)
            min_s = max(0.0, (after.sent_ns - before.at_ns - late_ns) / 1e9 - retry_s)
            yield Gap(before.at_ns / 1e9, after.at_ns / 1e9, min_s, (after.at_ns - before.sent_ns) / 1e9)


def with_smart_shutdowns(gaps: Iterable[Gap], signals_s: Iterable[float]) -> list[Gap]:
    """Extend the upper bound of the first gap after each signal back to that signal."""
    extended = list(gaps)
    for signal_s in signals_s:
        if (index := next((index for index, gap in enumerate(extended) if gap.end_s > signal_s), None)) is not None:
            gap = extended[index]
            extended[index] = replace(gap, max_s=max(gap.max_s, gap.end_s - signal_s))
    return extended


def compare(gaps: Sequence[Gap], reported: Iterable[Period], renew_s: float, omitted_below_s: float = 0.0) -> Iterator[Comparison]:
    """Yield a comparison for each set of gaps and reported outages that overlap. A report may omit outages below `omitted_below_s`."""
    outages = _union(reported)
    for start_s, end_s in _union([*outages, *((gap.start_s, gap.end_s) for gap in gaps)]):
        had = [gap for gap in gaps if start_s <= gap.start_s < end_s]
        client_s = sum(gap.end_s - gap.start_s for gap in had)
        reported_s = sum(until_s - from_s for from_s, until_s in outages if start_s <= from_s < end_s)
        tolerance_s = max(renew_s, TOLERATED_SHARE * client_s)
        is_too_short = (reported_s or omitted_below_s) < sum(gap.min_s for gap in had) - tolerance_s
        is_too_long = reported_s > sum(gap.max_s for gap in had) + tolerance_s
        if reported_s or client_s > renew_s:
            yield Comparison(start_s, round(client_s, 3), round(reported_s, 3), not is_too_short and not is_too_long)


def _union(periods: Iterable[Period]) -> list[Period]:
    joined: list[Period] = []
    for start_s, end_s in sorted(periods):
        if joined and start_s < joined[-1][1]:
            joined[-1] = joined[-1][0], max(joined[-1][1], end_s)
        else:
            joined.append((start_s, end_s))
    return joined
