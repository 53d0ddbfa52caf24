"""Tests of when a group allows keepalives to the device that resets the host."""

from __future__ import annotations

import pytest

from agent.watchdog.deadline import NANOSECONDS, Moment, Target
from agent.watchdog.watch import Fence, GuardedGroup, keepalive_objection, longest_lease_and_budget_ns

UNRENEWED = "the lease of g has not been renewed"
UNFENCED = "fencing of g has exceeded fence_budget"


def at(seconds: float) -> Moment:
    return Moment(int(seconds * NANOSECONDS), int(seconds * NANOSECONDS))


def group(end_s: float | None, span_s: float = 5.0, budget_s: float = 0.5) -> GuardedGroup:
    watch = GuardedGroup(Target("/data", 5, budget_s))
    watch.lease_end = None if end_s is None else at(end_s)
    watch.longest_lease_ns = at(span_s).raw_ns
    return watch


def reason(watch: GuardedGroup, now_s: float, timeout_s: float) -> str:
    return keepalive_objection("g", watch, at(now_s), at(timeout_s).raw_ns)


@pytest.mark.parametrize(
    ("now_s", "timeout_s", "expected"),
    [
        (100.0, 4, ""),
        (101.4, 4, ""),
        (101.6, 4, UNRENEWED),  # a keepalive now would delay the reset to 105.6, but the lease ends at 105 and the fence at 105.5
        (104.4, 1, ""),
        (104.6, 1, UNRENEWED),
        (107.0, 1, UNRENEWED),
        (104.9, 6, ""),  # longer than any lease: a last resort
        (107.0, 6, ""),
    ],
)
def test_it_is_fed_while_it_would_reset_before_the_lease_is_over(now_s: float, timeout_s: float, expected: str) -> None:
    assert reason(group(105.0), now_s, timeout_s) == expected


@pytest.mark.parametrize("now", [Moment(at(103).boot_ns, at(100).raw_ns), Moment(at(100).boot_ns, at(103).raw_ns)])
def test_the_clock_that_is_ahead_counts(now: Moment) -> None:
    assert keepalive_objection("g", group(105.0), now, at(4).raw_ns) == UNRENEWED


def test_nothing_handed_over_needs_no_reset() -> None:
    assert reason(group(None), 1000, 4) == ""


def test_one_late_renewal_does_not_make_a_fitting_device_a_last_resort() -> None:
    watch = group(101.0)  # the last deadline had a second left, but the longest in this epoch had five
    assert longest_lease_and_budget_ns(watch) == at(5.5).raw_ns
    assert reason(watch, 100.0, 4) == UNRENEWED


@pytest.mark.parametrize("end_s", [None, 200.0])
def test_a_fence_over_its_budget_is_a_reason_for_every_device(end_s: float | None) -> None:
    watch = group(end_s, span_s=200.0)
    watch.fence = Fence(at(100.0), "the agent asked for it")
    assert reason(watch, 100.4, 4) == ""
    assert reason(watch, 100.6, 4) == UNFENCED
    assert reason(watch, 100.6, 600) == UNFENCED


def test_a_fence_that_was_asked_for_early_still_has_to_end_before_the_lease() -> None:
    """A requested fence clears the deadline, but the lease's end still applies until the fence has succeeded."""
    watch = group(103.0, budget_s=5.0)
    watch.fence = Fence(at(101.0), "the agent asked for it")
    assert reason(watch, 101.5, 6) == ""
    assert reason(watch, 102.5, 6) == UNRENEWED
