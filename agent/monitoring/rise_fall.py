"""Derive a check's status from its results: `rise` consecutive passes to recover, and `fall` consecutive failures to go down.

Pure. UNKNOWN never counts as down: it resets both counts and is shown while it lasts. The very first pass counts at once, but the first
failure does not: nothing is declared down on fewer than `fall` results. Each component of a check, such as a node pool of a cluster, has
its own status, with the check's rise and fall.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from agent.toolkit.instant import Instant
from checks.base import Result, Status


@dataclass(frozen=True, slots=True)
class RiseFall:
    """The rise and fall state of a check. `status` is the effective status; `is_down` is None until the first verdict."""

    rise: int
    fall: int
    status: Status = Status.UNKNOWN
    is_down: bool | None = None
    passes: int = 0
    """Consecutive passing results (healthy or degraded)."""
    failures: int = 0
    """Consecutive unhealthy results."""
    last_passing_status: Status = Status.UNKNOWN
    """The status that is shown while there are fewer than `fall` failures."""

    @property
    def pending(self) -> str:
        """A description of the progress towards a change of status, or "" if the latest results agree with the current one."""
        if self.is_down and self.passes:
            return f"recovering, {self.passes} of {self.rise} required passes"
        return f"{self.failures} of {self.fall} consecutive failures before it is unhealthy" if self.failures and not self.is_down else ""

    def step(self, status: Status) -> RiseFall:
        """Return the state after one more result."""
        if status is Status.UNKNOWN:
            return replace(self, status=Status.UNKNOWN, passes=0, failures=0)
        if status is Status.UNHEALTHY:
            return self._after_failure()
        return self._after_pass(status)

    def _after_failure(self) -> RiseFall:
        failures = min(self.failures + 1, self.fall)
        if self.is_down or failures >= self.fall:
            return replace(self, status=Status.UNHEALTHY, is_down=True, passes=0, failures=failures)
        return replace(self, status=self.last_passing_status, passes=0, failures=failures)

    def _after_pass(self, status: Status) -> RiseFall:
        if status is self.status and self.passes == self.rise:
            return self
        passes = min(self.passes + 1, self.rise)
        if self.is_down and passes < self.rise:
            return replace(self, passes=passes, failures=0)
        return RiseFall(self.rise, self.fall, status, is_down=False, passes=passes, failures=0, last_passing_status=status)


@dataclass(frozen=True, slots=True)
class ComponentState:
    """The state of one component. `since` is when its status last changed; `missed` counts consecutive runs without facts."""

    verdict: RiseFall
    since: Instant
    missed: int = 0

    @property
    def status(self) -> Status:
        return self.verdict.status


def step_parts(before: Mapping[str, ComponentState], result: Result, rise: int, fall: int, now: Instant) -> Mapping[str, ComponentState]:
    """Return the states of a check's components after one more run, dropping any component that the run's facts do not list.

    A run without facts gives no information about the components. Like the check itself, they keep their status until there have been
    `fall` such runs in a row, and then become unknown. If such a run has an unknown or alert-only result, they become unknown at once.
    """
    if result.facts is not None:
        if not result.facts.parts:
            return {}
        return {name: step_component(before.get(name), status, rise, fall, now) for name, status in result.facts.parts.items()}
    is_unknown = gate_status_of(result) is Status.UNKNOWN
    return {
        name: _step(part, Status.UNKNOWN, now) if is_unknown or part.missed + 1 >= fall else replace(part, missed=part.missed + 1)
        for name, part in before.items()
    }


def step_component(before: ComponentState | None, status: Status, rise: int, fall: int, now: Instant) -> ComponentState:
    """Return a state after one more run. `before` is None for the first."""
    return _step(before or ComponentState(RiseFall(rise, fall), now), status, now)


def gate_status_of(result: Result) -> Status:
    """Return the status of a run as gates see it. An alert-only result does not count towards `fall`."""
    return Status.UNKNOWN if result.is_alert_only else result.status


def _step(before: ComponentState, status: Status, now: Instant) -> ComponentState:
    verdict = before.verdict.step(status)
    if verdict is before.verdict and not before.missed:
        return before
    return ComponentState(verdict, before.since if verdict.status is before.status else now)
