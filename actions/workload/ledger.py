"""The record of a client's acknowledged writes, and the figures that follow from it. Pure."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from itertools import pairwise


@dataclass(slots=True)
class Ledger:
    """The number of each acknowledged write and its time, in seconds of CLOCK_BOOTTIME. Oldest first."""

    acknowledged: dict[int, float] = field(default_factory=dict)
    failures: int = 0
    last_error: str = ""

    @property
    def last_s(self) -> float:
        """The time of the newest acknowledgement."""
        return next(reversed(self.acknowledged.values()), float("-inf"))

    def outage_s(self, after_s: float) -> float:
        """Return the longest gap between two consecutive acknowledged writes, among the gaps that end at or after `after_s`."""
        gaps = [late - early for early, late in pairwise(self.acknowledged.values()) if late >= after_s]
        return max(gaps, default=float("inf"))

    def is_steady(self, from_s: float, to_s: float, longest_gap_s: float) -> bool:
        """Return whether writes were acknowledged from `from_s` to `to_s` without a gap longer than `longest_gap_s`.

        `to_s` must not be earlier than the newest acknowledgement.
        """
        later_s = to_s
        for at_s in reversed(self.acknowledged.values()):
            if later_s - at_s > longest_gap_s:
                return False
            if at_s <= from_s:
                return True
            later_s = at_s
        return False

    def span_s(self, numbers: Collection[int]) -> float:
        """Return the time from the first to the last of these acknowledged writes."""
        times = [self.acknowledged[number] for number in numbers]
        return max(times, default=0.0) - min(times, default=0.0)
