"""Evaluates one step of a rollout: pass, wait, roll back, or give up for lack of evidence. Pure.

Each step uses only its own counts. If the steps were pooled, an outage that both sides shared would count against the new side, whose
share has grown in between.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from agent.decision.canary import Comparison, Margins, is_proven, regression, requests_for_proof
from agent.decision.traffic import ALL

MIN_REQUESTS = 20
RECENT_S = 60.0
"""A long step is also evaluated on this much of its end, so that a late failure is not diluted."""
UNCONFIRMED_S = 30.0


class Outcome(Enum):
    """What becomes of the step."""

    WAIT = auto()
    PASS = auto()
    ROLL_BACK = auto()
    UNDECIDED = auto()


@dataclass(frozen=True, slots=True)
class StepRules:
    """What the step requires. With `percent` 0 it only counts the old side. `margins` is None if nothing is counted."""

    new: str
    old: str
    percent: int
    hold_s: float
    patience_s: float
    margins: Margins | None
    needs_proof: bool = False


@dataclass(frozen=True, slots=True)
class StepView:
    """What is known of the step now. A side's health is None if it is unknown."""

    elapsed_s: float
    held_s: float
    """Since all proxies first confirmed the weights."""
    is_new_healthy: bool | None = True
    is_old_healthy: bool | None = True
    counts: Comparison | None = None
    recent: Comparison | None = None
    counts_problem: str = ""
    """Why `counts` is missing or incomplete."""
    unconfirmed: Mapping[str, str] = field(default_factory=dict)
    """For each node whose proxy is not known to have the weights, the reason."""
    unconfirmed_s: float = 0.0
    fallen_back: tuple[str, ...] = ()
    """The nodes that have given up on the rollout."""


@dataclass(frozen=True, slots=True)
class Judgement:
    """The outcome with its reason, or with what the step is waiting for."""

    outcome: Outcome
    reason: str = ""


def judge_step(rules: StepRules, view: StepView) -> Judgement:
    if view.fallen_back:
        return Judgement(Outcome.ROLL_BACK, f"{', '.join(view.fallen_back)} lost contact with the rollout and fell back to {rules.old}")
    is_late = view.elapsed_s >= rules.patience_s
    if failure := _failure(rules, view):
        if view.is_old_healthy is False and not is_late:
            return Judgement(Outcome.WAIT, f"{failure}, but the weights stay because {rules.old} is unhealthy")
        return Judgement(Outcome.ROLL_BACK, failure)
    if obstacle := _obstacle(rules, view):
        return Judgement(Outcome.UNDECIDED if is_late else Outcome.WAIT, obstacle)
    return Judgement(Outcome.PASS if view.held_s >= rules.hold_s else Outcome.WAIT)


def _failure(rules: StepRules, view: StepView) -> str:
    if view.is_new_healthy is False:
        return f"{rules.new} is unhealthy"
    for counts, when in ((view.counts, ""), (view.recent, f" in the last {RECENT_S:.0f} s")):
        if counts is not None and rules.margins is not None and (what := regression(counts, rules.margins)):
            return f"{rules.new} has more {what} than {rules.old}{when}"
    return _unconfirmed(view) if view.unconfirmed_s >= UNCONFIRMED_S else ""


def _unconfirmed(view: StepView) -> str:
    return "; ".join(f"{node}: {reason}" for node, reason in sorted(view.unconfirmed.items()))


def _obstacle(rules: StepRules, view: StepView) -> str:
    if view.unconfirmed:
        return _unconfirmed(view)
    if view.is_new_healthy is None:
        return f"the health of {rules.new} is unknown"
    if view.is_old_healthy is False and rules.percent < ALL:
        return f"{rules.old} is unhealthy, so there is nothing to compare with"
    if rules.margins is None:
        return ""
    if view.counts is None or view.counts_problem:
        return view.counts_problem or "there are no counts yet"
    return _missing_requests(rules, view.counts, rules.margins)


def _missing_requests(rules: StepRules, counts: Comparison, margins: Margins) -> str:
    side, requests = (rules.new, counts.new.requests) if rules.percent else (rules.old, counts.old.requests)
    needed: int | None = MIN_REQUESTS
    if rules.needs_proof and not is_proven(counts, margins):
        needed = requests_for_proof(counts, margins)
    if needed is None:
        return f"{side} may be worse than {rules.old} by more than the allowed margin"
    missing = max(needed, MIN_REQUESTS) - requests
    return f"{side} needs {'about ' * rules.needs_proof}{missing:,} more request{'s' * (missing != 1)}" if missing > 0 else ""
