"""Measures for how long the new side has completed no response, and whether clients have been sending requests meanwhile. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from agent.jobs.rollouts.results import StepResult
from agent.policies.canary import Counts
from agent.policies.rollout import MIN_REQUESTS, Silence
from agent.policies.traffic import ALL_PERCENT


@dataclass(frozen=True, slots=True)
class Activity:
    """What the proxies have reported, `held_s` after they had the weights of the step. None means unknown."""

    held_s: float
    responses: int
    """Those of the new side."""
    old_responses: int
    """Those of the old side, as far as the requests are divided by weight."""
    open_requests: int | None = None
    """Those of the new side."""
    client_connections: int | None = None


class SilenceWatch:
    """Follows the activity in one step. `earlier` are the steps before it."""

    def __init__(self, percent: int, earlier: Sequence[StepResult]) -> None:
        self._odds = 0.0 if percent == ALL_PERCENT else percent / (ALL_PERCENT - percent)
        self._rate_per_s = _rate_per_s(earlier[-1], percent) if earlier else 0.0
        self._first: Activity | None = None
        self._baseline: Activity | None = None
        """The activity when the current silence began."""

    def observe(self, activity: Activity) -> Silence:
        first = self._first = self._first or activity
        last = self._baseline or first
        if activity.responses > last.responses:
            last = activity
        last = self._baseline = replace(  # a proxy may report for the first time after the silence has begun
            last,
            open_requests=activity.open_requests if last.open_requests is None else last.open_requests,
            client_connections=activity.client_connections if last.client_connections is None else last.client_connections,
        )
        own_rate_per_s = (last.responses - first.responses) / max(1.0, last.held_s - first.held_s)
        by_weight = round(self._odds * (activity.old_responses - last.old_responses))
        return Silence(
            duration_s=activity.held_s - last.held_s,
            expected_per_s=max(self._rate_per_s, own_rate_per_s if last.responses - first.responses >= MIN_REQUESTS else 0.0),
            has_answered=last.responses > first.responses,
            waiting=max(by_weight, _increase(last.open_requests, activity.open_requests)),
            new_connections=_increase(last.client_connections, activity.client_connections),
            is_idle=0 in (activity.open_requests, activity.client_connections),
        )


def _rate_per_s(step: StepResult, percent: int) -> float:
    """Return the rate of responses that an earlier step predicts. Below 100 %, sticky clients may not follow the weights."""
    if step.counts is None or not step.duration_s:
        return 0.0
    moved = step.counts.old if step.percent < percent == ALL_PERCENT else Counts()
    return (step.counts.new.requests + moved.requests) / step.duration_s


def _increase(before: int | None, after: int | None) -> int:
    return 0 if before is None or after is None else max(0, after - before)
