"""Derive a service's health from the checks that its group names. Pure: statuses and times go in, and one message comes out.

If the service runs only on the leader, its checks are meaningless elsewhere. They then count only while it is active, and only after it has
been healthy once or `settle_s` has passed. A node that was unhealthy is ineligible for `rest_s`, doubled on each repetition, until it has
been healthy for that long. Otherwise the lease would flap between two members that are both unhealthy for an external reason.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.base import Status

STARTUP_GRACE_S = 2.0
"""How long failing checks are ignored after a start. The service may not have read its configuration, and no check may have run since."""

FAILURES_BEFORE_BACKOFF = 3
"""After this many consecutive failed starts, each further one doubles the hold-down time."""
MAX_DOUBLINGS = 6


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
    _started_at: Instant | None = None
    _active_since: Instant | None = None
    _was_healthy: bool = False
    _last_unhealthy: tuple[Instant, str] | None = None
    _unhealthy_episodes: int = 0
    """How many times in a row it became unhealthy while it was active."""
    _is_unhealthy: bool = False
    _healthy_since: Instant | None = None
    _last_start_failure: tuple[Instant, str] | None = None
    _start_failures: int = 0

    def on_check_result(self, check: str, status: Status, sentence: str) -> bool:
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

    def record_start(self, now: Instant) -> None:
        """Record that the service was just started."""
        self._started_at = now

    def record_start_failure(self, now: Instant, sentence: str) -> None:
        """Record a failed start for a promotion. The node is then ineligible for `rest_s`, and for longer after repeated failures."""
        self._last_start_failure = (now, sentence)
        self._start_failures += 1

    def problem(self, now: Instant, *, is_active: bool) -> str:
        """Return why another member should lead, or ""."""
        has_just_started = self._started_at is not None and observer_elapsed_s(self._started_at, now) < STARTUP_GRACE_S
        problem = (
            "" if has_just_started else "; ".join(f"{name}: {self._unhealthy[name]}" for name in self.checks if name in self._unhealthy)
        )
        self._unhealthy_since = (self._unhealthy_since or now) if problem and (is_active or not self.only_active) else None
        if is_active and self._unhealthy_since is not None and observer_elapsed_s(self._unhealthy_since, now) < self.failover_after_s:
            problem = ""
        if not self.only_active:
            return problem
        if is_active:
            return self._problem_while_active(problem, now)
        self._active_since = None
        self._was_healthy = False
        self._is_unhealthy = False
        self._healthy_since = None
        if self._last_start_failure is not None:
            rest_s = self.rest_s * 2 ** min(max(0, self._start_failures - FAILURES_BEFORE_BACKOFF), MAX_DOUBLINGS)
            if observer_elapsed_s(self._last_start_failure[0], now) < rest_s:
                return f"the service keeps failing to start: {self._last_start_failure[1]}"
        if self._last_unhealthy is not None and observer_elapsed_s(self._last_unhealthy[0], now) < self.rest_s * 2 ** min(
            self._unhealthy_episodes - 1, MAX_DOUBLINGS
        ):
            return f"the service was unhealthy when it was last active here ({self._last_unhealthy[1]})"
        return ""

    def _problem_while_active(self, problem: str, now: Instant) -> str:
        self._active_since = self._active_since or now
        if observer_elapsed_s(self._active_since, now) >= STARTUP_GRACE_S:
            self._last_start_failure = None
            self._start_failures = 0
        self._was_healthy = self._was_healthy or self._healthy.issuperset(self.checks)
        if not problem or (not self._was_healthy and observer_elapsed_s(self._active_since, now) < self.settle_s):
            self._is_unhealthy = False
            self._healthy_since = self._healthy_since or now
            if self._was_healthy and not problem and observer_elapsed_s(self._healthy_since, now) >= self.rest_s:
                self._unhealthy_episodes = 0
            return ""
        self._unhealthy_episodes += not self._is_unhealthy
        self._is_unhealthy = True
        self._healthy_since = None
        self._last_unhealthy = (now, problem)
        return problem
