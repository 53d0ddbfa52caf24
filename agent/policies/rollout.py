"""Evaluates one step of a rollout: pass, wait, roll back, or give up for lack of evidence. Pure.

Each step uses only its own counts. If the steps were pooled, an outage that both sides shared would count against the new side, whose
share has grown in between.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto

from agent.policies.canary import (
    SHORTFALL_DOUBT,
    SHORTFALL_SIGNIFICANCE,
    Comparison,
    Margins,
    is_below_share,
    is_proven,
    is_significantly_below_share,
    regression,
    requests_for_proof,
    suggests_more_client_errors,
)
from agent.policies.traffic import ALL_PERCENT

MIN_REQUESTS = 20
RECENT_S = 60.0
"""A long step is also evaluated on its most recent period of this length, so that a late failure is not diluted."""
UNCONFIRMED_TIMEOUT_S = 30.0
MIN_SILENCE_S = 5.0
MIN_MISSED = 10
"""Chance explains the absence of this many expected responses with a probability below 0.01 %."""


class Outcome(Enum):
    """The outcome of evaluating a step."""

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
    max_silence_s: float = 30.0
    counts_delay_s: float = 0.0
    """How long it may take until a response is counted."""


@dataclass(frozen=True, slots=True)
class Silence:
    """The time since the new side's last response or, unless it `has_answered`, since the step began."""

    duration_s: float = 0.0
    expected_per_s: float = 0.0
    """The rate of responses that the traffic so far predicts."""
    has_answered: bool = True
    waiting: int = 0
    """The number of requests that are known to have reached it meanwhile."""
    new_connections: int = 0
    """The increase of the proxies' client connections, which may be for other applications."""
    is_idle: bool = False
    """Whether every proxy reports that no client is waiting."""

    def is_suspicious(self, duration_s: float) -> bool:
        """Return whether a silence of this length is not explained by a lack of traffic."""
        return not self.is_idle and max(self.waiting, self.expected_per_s * duration_s) >= MIN_MISSED


@dataclass(frozen=True, slots=True)
class StepView:
    """The current state of the step. A side's health is None if it is unknown."""

    elapsed_s: float
    held_s: float
    """The time since all proxies first confirmed the weights."""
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
    """The nodes that have abandoned the rollout and gone back to the old side."""
    new_down: str = ""
    """Why a proxy has no server for the new side."""
    silence: Silence = Silence()
    blind_s: float = 0.0
    """For how long the counts or the new side's health have been unavailable."""
    open_requests: int | None = None
    """The old side's requests in progress, or None unless every proxy reports them."""
    unobserved: tuple[str, ...] = ()
    """The failures that `counts` does not include."""


@dataclass(frozen=True, slots=True)
class StepVerdict:
    """The outcome with its reason, or with what the step is waiting for."""

    outcome: Outcome
    reason: str = ""


def evaluate_step(rules: StepRules, view: StepView) -> StepVerdict:
    if view.fallen_back:
        return StepVerdict(Outcome.ROLL_BACK, f"{', '.join(view.fallen_back)} lost contact with the rollout and fell back to {rules.old}")
    has_timed_out = view.elapsed_s >= rules.patience_s
    if (verdict := _reason_to_stop(rules, view)) is not None:
        if view.is_old_healthy is False and not has_timed_out:
            return StepVerdict(Outcome.WAIT, f"{verdict.reason}, but the weights stay because {rules.old} is unhealthy")
        return verdict
    if obstacle := _obstacle(rules, view):
        return StepVerdict(Outcome.UNDECIDED if has_timed_out else Outcome.WAIT, obstacle)
    return StepVerdict(Outcome.PASS if view.held_s >= rules.hold_s else Outcome.WAIT)


def evaluate_drain(rules: StepRules, view: StepView, drain_s: float) -> StepVerdict:
    """Return whether a rollout may finish, must wait for the old side's open requests, or must roll back.

    Unlike a normal step, this needs no number of requests. But the new side must be seen to answer, unless it has too little traffic.
    """
    if view.fallen_back or _reason_to_stop(rules, view) is not None:
        return evaluate_step(rules, view)
    obstacle = _unconfirmed(view) or _blindness(rules, view) or _pause(rules, view)
    if not obstacle and rules.margins is not None and not view.silence.has_answered and view.silence.is_suspicious(rules.max_silence_s):
        obstacle = f"waiting for a response from {rules.new}"
    if obstacle:
        return StepVerdict(Outcome.UNDECIDED if view.elapsed_s > rules.patience_s + drain_s else Outcome.WAIT, obstacle)
    return StepVerdict(Outcome.PASS if view.open_requests == 0 or view.held_s >= drain_s else Outcome.WAIT)


def _reason_to_stop(rules: StepRules, view: StepView) -> StepVerdict | None:
    """Return the verdict if the new side is worse, or if clients depend on it while it cannot be observed."""
    if failure := _failure(rules, view):
        return StepVerdict(Outcome.ROLL_BACK, failure)
    if not rules.percent:
        return None
    if blindness := _blindness(rules, view):
        reason = f"{rules.new} could not be observed for {view.blind_s:.0f} s: {blindness}"
        return StepVerdict(Outcome.UNDECIDED, reason) if view.blind_s >= rules.max_silence_s else None
    silence = view.silence
    if silence.duration_s < max(rules.max_silence_s, rules.counts_delay_s) or not (pause := _pause(rules, view)):
        return None
    if max(silence.waiting, silence.new_connections) >= MIN_MISSED:
        return StepVerdict(Outcome.ROLL_BACK, f"{pause}, although clients are sending requests")
    return StepVerdict(Outcome.UNDECIDED, f"{pause}. Either it does not answer, or its clients have stopped")


def _blindness(rules: StepRules, view: StepView) -> str:
    """Return which observation of the new side is missing, or an empty string."""
    if view.is_new_healthy is None:
        return f"the health of {rules.new} is unknown"
    if rules.margins is not None and (view.counts is None or view.counts_problem):
        return view.counts_problem or "there are no counts yet"
    return ""


def _pause(rules: StepRules, view: StepView) -> str:
    silence = view.silence
    if (
        rules.margins is None
        or silence.duration_s < min(MIN_SILENCE_S, rules.max_silence_s)
        or not silence.is_suspicious(silence.duration_s)
    ):
        return ""
    return f"{rules.new} has completed no response for {silence.duration_s:.0f} s"


def _failure(rules: StepRules, view: StepView) -> str:
    if view.is_new_healthy is False:
        return f"{rules.new} is unhealthy"
    if view.new_down and rules.percent:
        return view.new_down
    for counts, period_text in ((view.counts, ""), (view.recent, f" in the last {RECENT_S:.0f} s")):
        if counts is not None and rules.margins is not None and (symptom := regression(counts, rules.margins)):
            return f"{rules.new} has more {symptom} than {rules.old}{period_text}"
    if (shortfall := _shortfall(rules, view, SHORTFALL_SIGNIFICANCE)) is not None:
        total = shortfall.new.by_weight + shortfall.old.by_weight
        return f"{rules.new} completed only {shortfall.new.by_weight:,} of {total:,} responses, so some of its responses break off or hang"
    return _unconfirmed(view) if view.unconfirmed_s >= UNCONFIRMED_TIMEOUT_S else ""


def _shortfall(rules: StepRules, view: StepView, significance: float) -> Comparison | None:
    """Return the request counts if the new side completes significantly fewer requests than its weight predicts, or else None.

    Long requests that began before the step end on the old side, so a shortfall only at the start of a step means nothing.
    """
    share = rules.percent / ALL_PERCENT
    recent = view.recent
    if recent is not None and recent.old.by_weight and not is_below_share(recent.new.by_weight, recent.old.by_weight, share):
        return None
    for counts, after_s in ((view.counts, rules.hold_s), (recent, 2 * RECENT_S)):
        if counts is None or view.held_s < after_s:
            continue
        if is_significantly_below_share(counts.new.by_weight, counts.old.by_weight, share, significance):
            return counts
    return None


def _unconfirmed(view: StepView) -> str:
    return "; ".join(f"{node}: {reason}" for node, reason in sorted(view.unconfirmed.items()))


def _obstacle(rules: StepRules, view: StepView) -> str:
    if view.unconfirmed:
        return _unconfirmed(view)
    if blindness := _blindness(rules, view):
        return blindness
    if view.is_old_healthy is False and rules.percent < ALL_PERCENT:
        return f"{rules.old} is unhealthy, so there is nothing to compare with"
    if rules.margins is None or view.counts is None:
        return ""
    if missing := _missing_requests(rules, view.counts, rules.margins):
        return missing + _why_few_requests(rules, view.counts)
    return _reason_for_doubt(rules, view, view.counts, rules.margins) if rules.percent else ""


def _reason_for_doubt(rules: StepRules, view: StepView, counts: Comparison, margins: Margins) -> str:
    """Return why a step with enough requests cannot pass although the new side is not known to be worse, or an empty string."""
    new = counts.new
    if 2 * new.errors > new.requests or new.errors + new.client_errors >= new.requests:
        return f"most requests to {rules.new} fail"
    if suggests_more_client_errors(counts, margins):
        return f"{rules.new} may have more client errors (4xx) than {rules.old}"
    if _shortfall(rules, view, SHORTFALL_DOUBT) is not None:
        return f"{rules.new} completes fewer responses than its weight predicts, so some of them may break off or hang"
    return _pause(rules, view)


def _why_few_requests(rules: StepRules, counts: Comparison) -> str:
    total = counts.new.requests + counts.old.requests
    if not total:
        return ". None was counted on either side; check that the proxy routes clients to this split"
    if counts.old.by_weight or not is_significantly_below_share(counts.new.requests, counts.old.requests, rules.percent / ALL_PERCENT):
        return ""
    advice = f"If clients are sticky, their cookie keeps them on {rules.old}; --steps 100 moves them all"
    return f". It got {counts.new.requests:,} of {total:,}. {advice}"


def _missing_requests(rules: StepRules, counts: Comparison, margins: Margins) -> str:
    side = rules.new if rules.percent else rules.old
    requests = counts.new.requests if rules.percent else counts.old.requests
    needed: int | None = MIN_REQUESTS
    if rules.needs_proof and not is_proven(counts, margins):
        needed = requests_for_proof(counts, margins)
    if needed is None:
        return f"{side} may be worse than {rules.old} by more than the allowed margin"
    missing = max(needed, MIN_REQUESTS) - requests
    return f"{side} needs {'about ' * rules.needs_proof}{missing:,} more request{'s' * (missing != 1)}" if missing > 0 else ""
