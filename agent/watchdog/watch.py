"""The guard's state for one group: its deadline, any fencing in progress, and whether the watchdog device may be fed.

This module only holds and evaluates state.
"""

from __future__ import annotations

from typing import NamedTuple

from agent.watchdog.deadline import NANOSECONDS, GroupState, Moment, Target
from agent.watchdog.protocol import Fenced


class Fence(NamedTuple):
    """A fence under way."""

    began: Moment
    cause: str
    killed: frozenset[int] = frozenset()
    left: int = 0
    clean_looks: int = 0
    """Two in a row are the proof: one may miss a child whose parent was just ending."""
    next_blow_ns: int = 0
    is_patient: bool = False
    """fence_budget is used up."""


class Watch:
    """One group's deadline `state` and fencing progress."""

    def __init__(self, target: Target) -> None:
        self.state = GroupState(target)
        self.fence: Fence | None = None
        self.last = Fenced(0, 0)
        self.fences = 0
        self.last_fence_ms = 0.0
        self.next_look_ns = 0
        self.next_scan_ns = 0
        self.refused = ""
        """Why the kernel last kept an address; said once."""
        self.end: Moment | None = None
        """Of the time that was handed over last. It stands until the service is proven fenced, whatever became of the deadline."""
        self.is_on_trial = False
        """It ran before anybody guarded it, and has had its first deadline alone: its lease may yet be refused."""
        self.span_ns = 0
        """The longest time that was handed over in this epoch."""


def longest_ns(watch: Watch) -> int:
    """The longest time in this epoch from a hand-over to the end of lease and fence_budget."""
    return watch.span_ns + _budget_ns(watch)


def why_not_feed(group: str, watch: Watch, now: Moment, timeout_ns: int) -> str:
    """Why a device that waits so long is not to be fed now, as a sentence; empty: it is.

    Fed now it resets at now + timeout: that has to be before lease and fence_budget are over. One whose time is too long for any lease of
    this epoch cannot do that: it is fed until a fence fails.
    """
    if watch.fence is not None and now.raw_ns - watch.fence.began.raw_ns > _budget_ns(watch):
        return f"fencing of {group} has exceeded fence_budget"
    if watch.end is None or timeout_ns > longest_ns(watch):
        return ""
    left_ns = min(watch.end.boot_ns - now.boot_ns, watch.end.raw_ns - now.raw_ns)
    return f"the lease of {group} has not been renewed" if left_ns + _budget_ns(watch) < timeout_ns else ""


def _budget_ns(watch: Watch) -> int:
    return int(watch.state.target.fence_budget_s * NANOSECONDS)
