"""Computes replication lag in seconds, for any engine and without queries: the time since the primary was at a standby's position. Pure.

It records when the primary published each position. A standby that has caught up therefore has no lag, however long the primary is idle.
"""

from __future__ import annotations

from collections import deque

from agent.decision.lease import Position
from agent.toolkit.instant import Instant, observer_elapsed_s

KEPT = 600
"""Positions of the leader that are kept: the oldest go first, and what is behind all of them is at least that late."""
APART_S = 0.5


class LagWatch:
    """The recent positions of one group's primary."""

    def __init__(self) -> None:
        self._timeline = 0
        self._passed: deque[tuple[Instant, int]] = deque(maxlen=KEPT)
        """When the leader was seen to have so much; both grow."""

    def note(self, leader: Position | None, at: Instant) -> None:
        """The leader said how far it is."""
        if leader is None:
            return
        if leader.timeline != self._timeline:
            self._timeline = leader.timeline
            self._passed.clear()
        if not self._passed or (leader.lsn > self._passed[-1][1] and observer_elapsed_s(self._passed[-1][0], at) >= APART_S):
            self._passed.append((at, leader.lsn))

    def lag_s(self, standby: Position | None, now: Instant) -> float | None:
        """None: the two cannot be compared, or the standby fell behind before this agent first saw the leader."""
        if standby is None or standby.timeline != self._timeline or not self._passed:
            return None
        if standby.lsn < self._passed[0][1] and len(self._passed) < KEPT:
            return None
        missed = next((at for at, lsn in self._passed if lsn > standby.lsn), None)
        return 0.0 if missed is None else max(0.0, observer_elapsed_s(missed, now))
