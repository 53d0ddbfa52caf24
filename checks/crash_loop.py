"""Recognises a crash loop: a container or unit that is restarted again and again, and so is running whenever it is probed. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping

from checks.base import Level
from checks.default_level import DefaultLevelOptions
from checks.findings import Cause, Finding, alert_only

RESTARTS = 3
WINDOW_S = 600


class RestartWatch:
    """Follows the counters of automatic restarts. Restarts before the first reading do not count, because their times are unknown."""

    def __init__(self, level: Level, options: DefaultLevelOptions) -> None:
        self.is_enabled = level is not Level.LIVENESS or options.has_default_level
        self._counts: dict[str, int] = {}
        self._times_s: dict[str, deque[float]] = {}

    def update(self, counts: Mapping[str, int], now_s: float) -> None:
        """Take a reading, by name. A counter that falls belongs to something that was recreated or started by hand, and begins again."""
        self._times_s = {name: times_s for name, times_s in self._times_s.items() if counts.get(name, -1) >= self._counts[name]}
        for name, count in counts.items():
            if (new := count - self._counts.get(name, count)) > 0:
                self._times_s.setdefault(name, deque(maxlen=RESTARTS)).extend([now_s] * min(new, RESTARTS))
        self._counts = dict(counts)

    def findings(self, now_s: float) -> Iterator[Finding]:
        """Yield a finding for each crash loop. It is alert-only, because it outlasts the last crash."""
        for name, times_s in self._times_s.items() if self.is_enabled else ():
            if len(times_s) == RESTARTS and now_s - times_s[0] <= WINDOW_S:
                sentence = (
                    f"{name} is in a crash loop: at least {RESTARTS} restarts in {WINDOW_S // 60} min, and {self._counts[name]} in all"
                )
                yield alert_only(Cause.CRASH_LOOP, sentence)
