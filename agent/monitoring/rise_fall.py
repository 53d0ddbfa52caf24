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
    good: int = 0
    """Consecutive passing results (healthy or degraded)."""
    bad: int = 0
    """Consecutive unhealthy results."""
    last_good: Status = Status.UNKNOWN
    """The status that is shown while there are fewer than `fall` failures."""

    @property
    def pending(self) -> str:
        """A description of the progress towards a change of status, or "" if the latest results agree with the current one."""
        if self.is_down and self.good:
            return f"recovering, {self.good} of {self.rise} required passes"
        return f"{self.bad} of {self.fall} consecutive failures before it is unhealthy" if self.bad and not self.is_down else ""

    def step(self, result: Result) -> RiseFall:
        """Return the state after one more result."""
        if result.status is Status.UNKNOWN:
            return replace(self, status=Status.UNKNOWN, good=0, bad=0)
        if result.status is Status.UNHEALTHY:
            return self._worse()
        return self._better(result.status)

    def _worse(self) -> RiseFall:
        bad = min(self.bad + 1, self.fall)
        if self.is_down or bad >= self.fall:
            return replace(self, status=Status.UNHEALTHY, is_down=True, good=0, bad=bad)
        return replace(self, status=self.last_good, good=0, bad=bad)

    def _better(self, status: Status) -> RiseFall:
        good = min(self.good + 1, self.rise)
        if self.is_down and good < self.rise:
            return replace(self, status=Status.UNHEALTHY, good=good, bad=0)
        return RiseFall(self.rise, self.fall, status, is_down=False, good=good, bad=0, last_good=status)


@dataclass(frozen=True, slots=True)
class Part:
    """The state of one component. `since` is when its status last changed; `missed` counts consecutive runs without facts."""

    verdict: RiseFall
    since: Instant
    missed: int = 0

    @property
    def status(self) -> Status:
        return self.verdict.status


def step_parts(before: Mapping[str, Part], result: Result, rise: int, fall: int, now: Instant) -> Mapping[str, Part]:
    """Return the components' states after one more run. A component that the new facts do not list is dropped.

    A run without facts gives no information about the components. Like the check itself, they keep their status until that has happened
    `fall` times in a row, and then become unknown. After an unknown or alert-only result, they become unknown at once.
    """
    if result.facts is not None:
        if not result.facts.parts:
            return {}
        new = Part(RiseFall(rise, fall), now)
        return {name: _step(before.get(name, new), status, now) for name, status in result.facts.parts.items()}
    is_lost = _status_for_actions(result) is Status.UNKNOWN
    return {
        name: _step(part, Status.UNKNOWN, now) if is_lost or part.missed + 1 >= fall else replace(part, missed=part.missed + 1)
        for name, part in before.items()
    }


def step_for_actions(before: Part | None, result: Result, rise: int, fall: int, now: Instant) -> Part:
    """Return the check's state after one more run, as automatic actions see it. An alert-only result does not count towards `fall`."""
    return _step(before or Part(RiseFall(rise, fall), now), _status_for_actions(result), now)


def _status_for_actions(result: Result) -> Status:
    return Status.UNKNOWN if result.is_alert_only else result.status


def _step(before: Part, status: Status, now: Instant) -> Part:
    verdict = before.verdict.step(Result(status, ""))
    return Part(verdict, before.since if verdict.status is before.status else now)
