"""What a rollout records, and how it is described. The text claims only what was observed."""

from __future__ import annotations

from dataclasses import dataclass

from agent.policies.canary import Comparison, Counts, Margins
from agent.policies.rollout import StepRules
from agent.policies.traffic import ALL_PERCENT
from agent.toolkit.text import enumeration, pluralise
from agent.toolkit.units import format_duration, format_elapsed


@dataclass(frozen=True, slots=True)
class StepResult:
    """The result of one step. `counts` is None if nothing was counted."""

    percent: int
    has_passed: bool
    counts: Comparison | None
    duration_s: float = 0.0


@dataclass(frozen=True, slots=True)
class RolloutResults:
    """The settings at the start, and the results of the steps so far. `serial` identifies the traffic record that the plan was based on."""

    new: str
    old: str
    serial: int
    percents: tuple[int, ...]
    hold_s: float
    patience_s: float
    drain_s: float
    margins: Margins | None
    steps: tuple[StepResult, ...] = ()
    unobserved: tuple[str, ...] = ()
    """The failures that the proxies could not count."""
    open_requests: int | None = None
    """The number of requests still open on the old side after the drain, or None if it is unknown."""
    max_silence_s: float = 30.0
    counts_delay_s: float = 0.0
    """How long Prometheus may need to count the first requests of a step."""
    without: tuple[str, ...] = ()
    """The nodes whose proxies need not confirm the weights."""


def success_text(results: RolloutResults) -> str:
    if results.open_requests is None:
        old = f"has had no new requests for {format_elapsed(results.drain_s)}, but the proxy does not report whether any are still open"
    elif results.open_requests:
        old = f"still has {pluralise(results.open_requests, 'open request')}, which stopping it would interrupt"
    else:
        old = "is drained and may be stopped"
    return f"{results.new} has all traffic; {results.old} {old}"


def limitations(results: RolloutResults) -> tuple[str, ...]:
    margins = results.margins
    unobserved = list(results.unobserved)
    if margins is None:
        unobserved.append("errors, latency, and whether clients reach the split at all; only health checks are used (counts: none)")
    if margins is not None and margins.client_errors is None:
        unobserved.append("4xx responses; that needs the proxy's counters or counts.client_errors")
    if margins is not None and margins.slow is None:
        unobserved.append("latency; that needs Traefik's counters, nginx's access_log or counts.slow")
    if unknown := sum(step.counts.new.unknown for step in results.steps if step.counts is not None):
        unobserved.append(f"the status of {pluralise(unknown, 'gRPC call')}, which the proxy did not record; `counts` can query Prometheus")
    last = next((step.counts for step in reversed(results.steps) if step.counts is not None), None)
    if last is not None and last.slow_s is None and last.old.latencies is not None and last.old.latencies.requests:
        unobserved.append(f"latency, because many requests to {results.old} exceed the largest bucket of the proxy's histogram")
    if results.without:
        unobserved.append(f"the proxy on {enumeration(results.without)}, which keeps its weights until its agent is back")
    return tuple(f"not observed: {text}" for text in unobserved)


def counts_text(rules: StepRules, counts: Comparison | None) -> str:
    if counts is None or rules.margins is None:
        return "no requests counted"
    old = f"{rules.old} {_side_text(counts.old, rules.margins, counts.slow_s)}"
    if rules.percent == ALL_PERCENT:
        old += " at its last step"
    return f"{rules.new} {_side_text(counts.new, rules.margins, counts.slow_s)}; {old}" if rules.percent else old


def _side_text(counts: Counts, margins: Margins, slow_s: float | None) -> str:
    if not counts.requests:
        return "no requests"
    parts = [pluralise(counts.errors, "error")] if counts.errors or not counts.unknown else []
    if counts.client_errors:
        parts.append(pluralise(counts.client_errors, "client error"))
    if counts.unknown:
        parts.append(f"{counts.unknown:,} of unknown status")
    if margins.slow is not None:
        parts.append(f"{counts.slow:,} {'slow' if slow_s is None else f'over {format_duration(slow_s)}'}")
    return f"{', '.join(parts)} in {counts.requests:,}"
