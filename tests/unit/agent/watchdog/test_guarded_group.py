"""Tests of when a group allows keepalives to the device that resets the host."""

import pytest

from agent.watchdog.deadline import NANOSECONDS, Moment, Target
from agent.watchdog.guarded_group import Fence, GuardedGroup, keepalive_objection, longest_lease_and_budget_ns

UNRENEWED = "the lease of g has not been renewed"
UNFENCED = "fencing of g has exceeded fence_budget"


def at(seconds: float) -> Moment:
    return Moment(int(seconds * NANOSECONDS), int(seconds * NANOSECONDS))


def group(lease_end_s: float | None, longest_lease_s: float = 5.0, budget_s: float = 0.5) -> GuardedGroup:
    guarded = GuardedGroup(Target("/data", 5, budget_s))
    guarded.lease_end = None if lease_end_s is None else at(lease_end_s)
    guarded.longest_lease_ns = at(longest_lease_s).raw_ns
    return guarded


def objection(guarded: GuardedGroup, now_s: float, timeout_s: float) -> str:
    return keepalive_objection("g", guarded, at(now_s), at(timeout_s).raw_ns)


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
def test_keepalives_are_sent_while_a_reset_would_still_precede_the_lease_end(now_s: float, timeout_s: float, expected: str) -> None:
    assert objection(group(105.0), now_s, timeout_s) == expected


@pytest.mark.parametrize("now", [Moment(at(103).boot_ns, at(100).raw_ns), Moment(at(100).boot_ns, at(103).raw_ns)])
def test_keepalives_are_withheld_as_soon_as_either_clock_nears_the_deadline(now: Moment) -> None:
    assert keepalive_objection("g", group(105.0), now, at(4).raw_ns) == UNRENEWED


def test_group_that_was_never_armed_needs_no_reset() -> None:
    assert objection(group(None), 1000, 4) == ""


def test_device_timeout_is_compared_with_the_longest_lease_of_the_epoch() -> None:
    guarded = group(101.0)  # the last deadline had a second left, but the longest in this epoch had five
    assert longest_lease_and_budget_ns(guarded) == at(5.5).raw_ns
    assert objection(guarded, 100.0, 4) == UNRENEWED


@pytest.mark.parametrize("lease_end_s", [None, 200.0])
def test_fence_over_its_budget_withholds_keepalives_from_any_device(lease_end_s: float | None) -> None:
    guarded = group(lease_end_s, longest_lease_s=200.0)
    guarded.fence = Fence(at(100.0), "the agent asked for it")
    assert objection(guarded, 100.4, 4) == ""
    assert objection(guarded, 100.6, 4) == UNFENCED
    assert objection(guarded, 100.6, 600) == UNFENCED


def test_fence_requested_early_must_still_finish_before_the_lease_ends() -> None:
    """A requested fence clears the deadline, but the lease's end still applies until the fence has succeeded."""
    guarded = group(103.0, budget_s=5.0)
    guarded.fence = Fence(at(101.0), "the agent asked for it")
    assert objection(guarded, 101.5, 6) == ""
    assert objection(guarded, 102.5, 6) == UNRENEWED
