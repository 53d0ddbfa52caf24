"""Decides when a connection is tried again, because a password login costs up to 20 ms of CPU time. Pure."""

from __future__ import annotations

from dataclasses import dataclass

from agent.toolkit.instant import Instant, observer_elapsed_s

INTERVAL_S = 60.0
FAILING_INTERVAL_S = 15.0
MIN_INTERVAL_S = 0.25
BACKOFF_SHARE = 0.25
"""The pause after a failure, as a share of the time for which that has lasted."""


@dataclass(slots=True)
class Pace:
    """A result holds for `interval_s`, unless it is a failure that counts, or its circumstances change."""

    interval_s: float = INTERVAL_S
    circumstances: object = None
    tried_at: Instant | None = None
    failing_since: Instant | None = None

    def is_due(self, circumstances: object, now: Instant) -> bool:
        return circumstances != self.circumstances or self.remaining_s(now) <= 0

    def remaining_s(self, now: Instant) -> float:
        if self.tried_at is None:
            return 0.0
        interval_s = self.interval_s
        if self.failing_since is not None:
            interval_s = min(FAILING_INTERVAL_S, BACKOFF_SHARE * observer_elapsed_s(self.failing_since, self.tried_at))
        return interval_s - observer_elapsed_s(self.tried_at, now)

    def note_attempt(self, circumstances: object, now: Instant) -> None:
        self.circumstances = circumstances
        self.tried_at = now

    def note_result(self, *, is_failing: bool) -> None:
        self.failing_since = (self.failing_since or self.tried_at) if is_failing else None
