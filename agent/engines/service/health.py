"""Derive a service's health from the checks that its group names. Pure: statuses and times go in, and one message comes out.

If the service runs only on the leader, its checks are meaningless elsewhere. They then count only while it is active, and only after it has
been healthy once or `settle_s` has passed. A node that was unhealthy is ineligible for `rest_s`, doubled on each repetition, until it has
been healthy for that long. Otherwise the lease would flap between two members that are both unhealthy for an external reason.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.base import Status

YOUNG_S = 2.0
"""How long failing checks are ignored after a start. The service may not have read its configuration, and no check may have run since."""

FEW = 3
"""After this many consecutive failed starts, each further one doubles the hold-down time."""
MOST_DOUBLINGS = 6


@dataclass(slots=True)
class Health:
    """The health of one service. `only_active` means that its checks are meaningful only while it is active."""

    checks: tuple[str, ...]
    only_active: bool = False
    settle_s: float = 0.0
    rest_s: float = 0.0
    failover_after_s: float = 0.0
    """The active instance counts as healthy until its checks have failed for this long."""
    _unhealthy_since: Instant | None = None
    _unhealthy: dict[str, str] = field(default_factory=dict)
    _healthy: set[str] = field(default_factory=set)
    _started: Instant | None = None
    _active_since: Instant | None = None
    _was_well: bool = False
    _rests: tuple[Instant, str] | None = None
    _bouts: int = 0
    """How many times in a row it became unhealthy while it was active."""
    _is_ill: bool = False
    _well_since: Instant | None = None
    _failed: tuple[Instant, str] | None = None
    _failures: int = 0

    def hear(self, check: str, status: Status, sentence: str) -> bool:
        """Record the status of a check. Return False if the check does not concern this service. UNKNOWN never counts as down."""
        if check not in self.checks:
            return False
        self._unhealthy.pop(check, None)
        self._healthy.discard(check)
        if status is Status.UNHEALTHY:
            self._unhealthy[check] = sentence
        elif status is not Status.UNKNOWN:
            self._healthy.add(check)
        return True

    def started(self, now: Instant) -> None:
        """Record that the service was just started."""
        self._started = now

    def failed(self, now: Instant, sentence: str) -> None:
        """Record a failed start for a promotion. The node is then ineligible for `rest_s`, and for longer after repeated failures."""
        self._failed = (now, sentence)
        self._failures += 1

    def unwell(self, now: Instant, *, is_active: bool) -> str:
        """Return why another member should lead, or ""."""
        is_young = self._started is not None and observer_elapsed_s(self._started, now) < YOUNG_S
        said = "" if is_young else "; ".join(f"{name}: {self._unhealthy[name]}" for name in self.checks if name in self._unhealthy)
        self._unhealthy_since = (self._unhealthy_since or now) if said and (is_active or not self.only_active) else None
        if is_active and self._unhealthy_since is not None and observer_elapsed_s(self._unhealthy_since, now) < self.failover_after_s:
            said = ""
        if not self.only_active:
            return said
        if is_active:
            return self._unwell_where_it_runs(said, now)
        self._active_since = None
        self._was_well = False
        self._is_ill = False
        self._well_since = None
        if self._failed is not None:
            rest_s = self.rest_s * 2 ** min(max(0, self._failures - FEW), MOST_DOUBLINGS)
            if observer_elapsed_s(self._failed[0], now) < rest_s:
                return f"the service keeps failing to start: {self._failed[1]}"
        if self._rests is not None and observer_elapsed_s(self._rests[0], now) < self.rest_s * 2 ** min(self._bouts - 1, MOST_DOUBLINGS):
            return f"the service was unhealthy when it was last active here ({self._rests[1]})"
        return ""

    def _unwell_where_it_runs(self, said: str, now: Instant) -> str:
        self._active_since = self._active_since or now
        if observer_elapsed_s(self._active_since, now) >= YOUNG_S:
            self._failed = None
            self._failures = 0
        self._was_well = self._was_well or self._healthy.issuperset(self.checks)
        if not said or (not self._was_well and observer_elapsed_s(self._active_since, now) < self.settle_s):
            self._is_ill = False
            self._well_since = self._well_since or now
            if self._was_well and not said and observer_elapsed_s(self._well_since, now) >= self.rest_s:
                self._bouts = 0
            return ""
        self._bouts += not self._is_ill
        self._is_ill = True
        self._well_since = None
        self._rests = (now, said)
        return said
