"""Logs a persistent problem when it begins and then once a minute, instead of at every attempt."""

from __future__ import annotations

import structlog

from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

log = structlog.get_logger()

REPEAT_INTERVAL_S = 60.0


class RepeatedWarning:
    """A rate-limited warning for one event of one group."""

    def __init__(self, event: str, group: str, clock: Clock) -> None:
        self._event = event
        self._group = group
        self._clock = clock
        self._logged_at: Instant | None = None

    def warn(self, reason: str) -> None:
        """Log the problem, unless it was logged within REPEAT_INTERVAL_S."""
        now = self._clock.now()
        if self._logged_at is None or observer_elapsed_s(self._logged_at, now) >= REPEAT_INTERVAL_S:
            log.warning(self._event, group=self._group, reason=reason)
            self._logged_at = now

    def clear(self) -> None:
        """Note that the problem is resolved, so that its next occurrence is logged immediately."""
        self._logged_at = None
