"""Computes replication lag in seconds, for any engine and without queries: the time since the primary was at a standby's position.

It records when the primary published each position. A standby that has caught up therefore has no lag, however long the primary is idle.
"""

from __future__ import annotations

from collections import deque

from agent.decision.lease import Position
from agent.toolkit.instant import Instant, observer_elapsed_s

MAX_SAMPLES = 600
"""How many positions of the primary are kept. For a standby that is behind all of them, the lag is a lower bound."""
MIN_SAMPLE_INTERVAL_S = 0.5


class LagWatch:
    """The recent positions of one group's primary."""

    def __init__(self) -> None:
        self._timeline = 0
        self._samples: deque[tuple[Instant, int]] = deque(maxlen=MAX_SAMPLES)
        """Pairs of a time and the primary's LSN at that time. Both increase."""

    def note(self, leader: Position | None, at: Instant) -> None:
        """Record the position that the leader has published."""
        if leader is None:
            return
        if leader.timeline != self._timeline:
            self._timeline = leader.timeline
            self._samples.clear()
        if not self._samples or (
            leader.lsn > self._samples[-1][1] and observer_elapsed_s(self._samples[-1][0], at) >= MIN_SAMPLE_INTERVAL_S
        ):
            self._samples.append((at, leader.lsn))

    def lag_s(self, standby: Position | None, now: Instant) -> float | None:
        """Return the standby's lag in seconds, or None if it is unknown.

        It is unknown if the positions cannot be compared, or if the standby fell behind before this agent first saw the leader.
        """
        if standby is None or standby.timeline != self._timeline or not self._samples:
            return None
        if standby.lsn < self._samples[0][1] and len(self._samples) < MAX_SAMPLES:
            return None
        first_missing_at = next((at for at, lsn in self._samples if lsn > standby.lsn), None)
        return 0.0 if first_missing_at is None else max(0.0, observer_elapsed_s(first_missing_at, now))
