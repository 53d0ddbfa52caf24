"""Decides whether a remediation may take its next step now. Pure.

An alert is a hint, not evidence, so each step must be justified by current observations, and in doubt nothing is done. ROWS is evaluated in
order and the first matching row decides. The step starts only if no row matches.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from agent.policies.matchers import Matcher
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import single_line

TARGET_NODE = 0
"""As a value in `confirm`: the target node itself must find the check unhealthy."""
MAX_DOUBLINGS = 6
RESEND_S = 180.0
"""A restarted Alertmanager has no alerts until Prometheus sends them again, which by default takes up to two minutes."""


class Mode(StrEnum):
    """The degree of automation of a remediation."""

    DRY_RUN = "dry_run"
    """It only reports what it would do."""
    ASK = "ask"
    """It waits for an operator's approval."""
    ACT = "act"


@dataclass(frozen=True, slots=True)
class Budget:
    """The maximum number of runs within a period. Beyond it, an operator must intervene."""

    runs: int
    within_s: float


@dataclass(frozen=True, slots=True)
class RemediationSpec:
    """A remediation's configuration. `steps` is the number of its steps."""

    name: str
    matchers: tuple[Matcher, ...]
    steps: int
    confirm: Mapping[str, int] = field(default_factory=dict)
    """The checks that must be unhealthy now, each with the number of nodes that must find it so, or TARGET_NODE."""
    only_while: tuple[str, ...] = ()
    """The checks that must be healthy, because those services have to serve clients during the step."""
    mode: Mode = Mode.DRY_RUN
    settle_s: float = 60.0
    cooldown_s: float = 900.0
    budget: Budget = Budget(3, 86400.0)
    node: str = ""
    """The target node, or "{LABEL}" for the node that this label of the alert names."""


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits that apply to all remediations together."""

    valid_s: float = 600.0
    max_concurrent: int = 1
    max_nodes: int = 1
    budget: Budget = Budget(6, 86400.0)


@dataclass(frozen=True, slots=True)
class PastRun:
    """An earlier run that took a step. `began_at` is when this node first saw it, so a restart can only lengthen a cooldown."""

    name: str
    node: str
    began_at: Instant
    helped: bool | None


@dataclass(frozen=True, slots=True)
class Run:
    """One run of a remediation on one node, triggered by an alert."""

    node: str
    arrived_at: Instant
    next_step: int = 0
    step_ended_at: Instant | None = None
    """When the last step ended, or None if no step has been taken yet."""
    is_approved: bool = False
    delayed_at: Instant | None = None
    """When `delay_reason` last applied. The time limits count from then."""
    alert_missing_since: Instant | None = None
    """Since when the Alertmanagers have responded without the alert."""
    has_only_errors: bool = False
    """Whether every step so far has failed or was skipped, so that the run cannot be the cause of a recovery."""


@dataclass(frozen=True, slots=True)
class Evidence:
    """The current observations. None means unknown."""

    is_active: bool | None
    """Whether an Alertmanager reports the alert as firing."""
    is_suppressed: bool = False
    """Whether an Alertmanager reports the alert as silenced or inhibited."""
    silenced: frozenset[str] = frozenset()
    """The checks that an operator or a maintenance window has silenced."""
    unhealthy: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """For each check, the nodes that find it unhealthy now."""
    passing: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """For each check, the nodes that find it healthy or degraded. A node without a result is neither here nor in `unhealthy`."""
    healthy: frozenset[str] = frozenset()
    """The checks that are healthy on the nodes that run them."""
    alert_only: frozenset[str] = frozenset()
    """The checks that fail in a way that confirms nothing."""
    alerting_nodes: int = 1
    """The number of nodes that firing alerts name, across all remediations."""
    running_steps: int = 0
    """The number of other runs that are taking a step."""
    paused_by: str = ""
    """The operator who has paused all remediations, if any."""
    busy_reason: str = ""
    """Why a group of the target node must not be disturbed now, for example because it is paused or failing over."""
    past_runs: tuple[PastRun, ...] = ()
    unknown_reason: str = ""
    """Why `is_active` is unknown."""


class Verdict(StrEnum):
    """The decision about a run."""

    BEGIN = "begin"
    DRY_RUN = "tell"
    """The step would begin, but this is a dry run, so it is only reported."""
    ASK = "ask"
    WAIT = "wait"
    HELPED = "helped"
    OVER = "over"
    """The alert has resolved, or was never confirmed."""
    GIVE_UP = "give_up"
    """An operator must intervene."""


@dataclass(frozen=True, slots=True)
class RemediationInput:
    """The input to the decision table."""

    spec: RemediationSpec
    limits: Limits
    run: Run
    evidence: Evidence
    now: Instant

    @property
    def unconfirmed(self) -> tuple[str, ...]:
        """Return the confirming checks that too few nodes find unhealthy."""
        return tuple(check for check, required_nodes in self.spec.confirm.items() if not self._is_confirmed(check, required_nodes))

    def _is_confirmed(self, check: str, required_nodes: int) -> bool:
        nodes = self.evidence.unhealthy.get(check, frozenset())
        return self.run.node in nodes if required_nodes == TARGET_NODE else len(nodes) >= required_nodes

    @property
    def has_recovered(self) -> bool:
        """Return whether all confirming checks are seen to pass again. A mere absence of unhealthy results is not enough."""
        confirm = self.spec.confirm
        return bool(confirm) and all(self._has_recovered(check, required_nodes) for check, required_nodes in confirm.items())

    @property
    def has_resolved(self) -> bool:
        """Return whether the alert is gone, and that is not merely because Alertmanager has restarted."""
        since = self.run.alert_missing_since
        is_overdue = since is not None and observer_elapsed_s(since, self.now) >= RESEND_S
        return self.evidence.is_active is False and (is_overdue or self.has_recovered)

    def _has_recovered(self, check: str, required_nodes: int) -> bool:
        passing_nodes = self.evidence.passing.get(check, frozenset())
        return (
            self.run.node in passing_nodes
            if required_nodes == TARGET_NODE
            else bool(passing_nodes) and not self.evidence.unhealthy.get(check)
        )

    @property
    def silenced_checks(self) -> tuple[str, ...]:
        """Return the confirming checks that are silenced."""
        return tuple(check for check in self.spec.confirm if check in self.evidence.silenced)

    @property
    def unmet_preconditions(self) -> tuple[str, ...]:
        """Return the `only_while` checks that are not healthy."""
        return tuple(check for check in self.spec.only_while if check not in self.evidence.healthy)

    def recent_runs(self, budget: Budget, *, only_this: bool) -> tuple[PastRun, ...]:
        """Return the past remediation runs that began within the budget's period.

        With `only_this`, return only the runs of this remediation on this node.
        """
        return tuple(
            past
            for past in self.evidence.past_runs
            if observer_elapsed_s(past.began_at, self.now) < budget.within_s
            and (not only_this or (past.name, past.node) == (self.spec.name, self.run.node))
        )

    @property
    def cooldown_remaining_s(self) -> float:
        """Return the remaining cooldown since the last run on this node. It doubles with each consecutive run that did not help."""
        runs = sorted(self.recent_runs(self.spec.budget, only_this=True), key=lambda past: past.began_at.boot_ns)
        if not runs:
            return 0.0
        failed_runs = next((count for count, past in enumerate(reversed(runs)) if past.helped), len(runs))
        cooldown_s = self.spec.cooldown_s * float(2 ** min(failed_runs, MAX_DOUBLINGS))
        return max(0.0, cooldown_s - observer_elapsed_s(runs[-1].began_at, self.now))


@dataclass(frozen=True, slots=True)
class Row:
    """One row of the decision table: if `matches` is true, then `verdict` applies and `sentence` explains it."""

    verdict: Verdict
    matches: Callable[[RemediationInput], bool]
    sentence: Callable[[RemediationInput], str]


def _is_first_step(case: RemediationInput) -> bool:
    return case.run.step_ended_at is None


def _has_expired(case: RemediationInput) -> bool:
    run = case.run
    waited_s = observer_elapsed_s(run.arrived_at, case.now) if _is_first_step(case) else _since_step_s(case) - case.spec.settle_s
    if run.delayed_at is not None:
        waited_s = min(waited_s, observer_elapsed_s(run.delayed_at, case.now))
    return waited_s >= case.limits.valid_s


def _is_settling(case: RemediationInput) -> bool:
    return not _is_first_step(case) and _since_step_s(case) < case.spec.settle_s


def _since_step_s(case: RemediationInput) -> float:
    return 0.0 if case.run.step_ended_at is None else observer_elapsed_s(case.run.step_ended_at, case.now)


def _silence(case: RemediationInput) -> str:
    if case.silenced_checks:
        return f"waiting for the silence of the check {case.silenced_checks[0]} to end"
    return "waiting while the alert is silenced or inhibited" if case.evidence.is_suppressed else ""


def spread_reason(case: RemediationInput) -> str:
    """Return why a run is held back if the alerts name too many nodes, or ""."""
    nodes = case.evidence.alerting_nodes
    return f"alerts are firing for {nodes} nodes, so the fault is not that of a single host" if nodes > case.limits.max_nodes else ""


def delay_reason(case: RemediationInput) -> str:
    """Return what holds back a run on purpose while its alert fires, or "". The run does not expire meanwhile."""
    if not case.evidence.is_active:
        return ""
    if silence := _silence(case):
        return silence
    if spread := spread_reason(case):
        return spread
    if case.evidence.paused_by:
        return f"remediations are paused by {case.evidence.paused_by}"
    if _is_first_step(case) and case.cooldown_remaining_s > 0:
        return f"the cooldown after the last run ends within {math.ceil(case.cooldown_remaining_s / 60)} min"
    return ""


def _obstacles(case: RemediationInput) -> Iterator[str]:
    """Yield what else keeps the next step from starting. The run expires if that lasts too long."""
    evidence = case.evidence
    if not evidence.is_active:
        yield f"no Alertmanager confirms that the alert is firing: {single_line(evidence.unknown_reason)}".removesuffix(": ")
    for check in case.unconfirmed:
        if check in evidence.alert_only:
            yield f"the failure of {check} confirms nothing, because it is alert-only or the check has no level"
        yield f"too few nodes confirm that {check} is unhealthy"
    for check in case.unmet_preconditions:
        yield f"{check} is not healthy, and is needed to serve clients during the step"
    if evidence.busy_reason:
        yield evidence.busy_reason
    if evidence.running_steps >= case.limits.max_concurrent:
        yield "another run is in progress"


def _obstacle(case: RemediationInput) -> str:
    return next(_obstacles(case), "")


ROWS: tuple[Row, ...] = (
    Row(Verdict.OVER, lambda c: _is_first_step(c) and c.has_resolved, lambda _: "the alert has resolved"),
    Row(
        Verdict.OVER,
        lambda c: c.run.has_only_errors and (c.has_recovered or (c.has_resolved and not c.spec.confirm)),
        lambda _: "the problem has ended, but no step succeeded",
    ),
    Row(Verdict.HELPED, lambda c: c.has_resolved and c.has_recovered, lambda _: "the alert has resolved"),
    # A restart can end an alert without repairing anything.
    Row(Verdict.HELPED, lambda c: c.has_resolved and not c.spec.confirm, lambda _: "the alert is gone, but no check confirms a repair"),
    Row(Verdict.WAIT, _is_settling, lambda _: "waiting for the last step to take effect"),
    Row(Verdict.HELPED, lambda c: not _is_first_step(c) and c.has_recovered, lambda c: f"{next(iter(c.spec.confirm))} is healthy again"),
    Row(Verdict.WAIT, lambda c: bool(c.evidence.is_active and _silence(c)), _silence),
    Row(
        Verdict.WAIT,
        lambda c: c.evidence.is_active is False and not c.has_resolved,
        lambda _: "the alert is gone; waiting to see whether Alertmanager has only restarted",
    ),
    # One failed query says nothing about the alert, which may have resolved or been silenced.
    Row(Verdict.WAIT, lambda c: c.evidence.is_active is None and not _has_expired(c), _obstacle),
    Row(
        Verdict.GIVE_UP,
        lambda c: c.run.next_step not in range(c.spec.steps) and c.evidence.is_active is not None,
        lambda _: "no step fixed the problem",
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: _is_first_step(c) and not c.has_recovered and len(c.recent_runs(c.spec.budget, only_this=True)) >= c.spec.budget.runs,
        lambda c: f"this remediation has used up its budget of {c.spec.budget.runs} runs",
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: (
            _is_first_step(c) and not c.has_recovered and len(c.recent_runs(c.limits.budget, only_this=False)) >= c.limits.budget.runs
        ),
        lambda c: f"the shared budget of {c.limits.budget.runs} runs for all remediations is used up",
    ),
    Row(Verdict.WAIT, lambda c: bool(delay_reason(c)), delay_reason),
    Row(Verdict.OVER, lambda c: _is_first_step(c) and bool(c.unconfirmed) and _has_expired(c), _obstacle),
    Row(
        Verdict.GIVE_UP,
        lambda c: _is_first_step(c) and _has_expired(c),
        lambda c: f"the run could not start within {c.limits.valid_s:g} s: {_obstacle(c)}".removesuffix(": "),
    ),
    Row(Verdict.GIVE_UP, _has_expired, lambda c: f"the last step was not seen to fix the problem; {_obstacle(c)}".removesuffix("; ")),
    Row(Verdict.WAIT, lambda c: bool(_obstacle(c)), _obstacle),
    Row(Verdict.DRY_RUN, lambda c: c.spec.mode is Mode.DRY_RUN, lambda _: "the step would start now"),
    Row(Verdict.ASK, lambda c: c.spec.mode is Mode.ASK and not c.run.is_approved, lambda _: "waiting for an operator's approval"),
)


def evaluate(case: RemediationInput) -> tuple[Verdict, str]:
    """Return what to do next in a remediation run, and a message that gives the reason."""
    row = next((row for row in ROWS if row.matches(case)), None)
    return (Verdict.BEGIN, _justification(case)) if row is None else (row.verdict, row.sentence(case))


def _justification(case: RemediationInput) -> str:
    """Return the evidence, other than the alert, that justifies the step."""
    nodes_by_check = {check: ", ".join(sorted(case.evidence.unhealthy.get(check, ()))) for check in case.spec.confirm}
    return (
        "; ".join(f"{check} is unhealthy as seen by {nodes}" for check, nodes in nodes_by_check.items())
        or "no confirming check is configured"
    )
