"""Decides whether a remediation may take its next step now. Pure.

An alert is a hint, not evidence, so each step must be justified by current observations, and in doubt nothing is done. ROWS is evaluated in
order and the first matching row decides. The step starts only if no row matches.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from agent.policies.matchers import Matcher
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import single_line

TARGET_NODE = 0
"""As a value in `confirm`: the target node itself must find the check unhealthy."""
MAX_DOUBLINGS = 6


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
    """The alert has resolved, was silenced, or was never confirmed."""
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
    def recovered_checks(self) -> tuple[str, ...]:
        """Return the confirming checks that are seen to pass again. A mere absence of unhealthy results is not enough."""
        return tuple(check for check, required_nodes in self.spec.confirm.items() if self._has_recovered(check, required_nodes))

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
    return observer_elapsed_s(case.run.arrived_at, case.now) >= case.limits.valid_s


def _since_step_s(case: RemediationInput) -> float:
    return 0.0 if case.run.step_ended_at is None else observer_elapsed_s(case.run.step_ended_at, case.now)


ROWS: tuple[Row, ...] = (
    Row(Verdict.OVER, lambda c: bool(c.silenced_checks), lambda c: f"the check {c.silenced_checks[0]} is silenced"),
    Row(Verdict.HELPED, lambda c: not _is_first_step(c) and c.evidence.is_active is False, lambda _: "the alert has resolved"),
    Row(Verdict.OVER, lambda c: c.evidence.is_active is False, lambda _: "the alert has resolved"),
    Row(Verdict.OVER, lambda c: c.evidence.is_suppressed, lambda _: "the alert is silenced or inhibited"),
    Row(
        Verdict.WAIT,
        lambda c: not _is_first_step(c) and _since_step_s(c) < c.spec.settle_s,
        lambda _: "waiting for the last step to take effect",
    ),
    Row(
        Verdict.HELPED, lambda c: not _is_first_step(c) and bool(c.recovered_checks), lambda c: f"{c.recovered_checks[0]} is healthy again"
    ),
    Row(Verdict.GIVE_UP, lambda c: c.run.next_step not in range(c.spec.steps), lambda _: "no step fixed the problem"),
    Row(
        Verdict.GIVE_UP,
        lambda c: c.evidence.alerting_nodes > c.limits.max_nodes,
        lambda c: f"alerts are firing for {c.evidence.alerting_nodes} nodes, so the fault is not that of a single host",
    ),
    Row(
        Verdict.OVER,
        lambda c: _is_first_step(c) and bool(c.unconfirmed) and _has_expired(c),
        lambda c: f"too few nodes confirmed that {c.unconfirmed[0]} is unhealthy",
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: _is_first_step(c) and _has_expired(c),
        lambda c: f"the run could not start within {c.limits.valid_s:g} s: {single_line(c.evidence.unknown_reason)}".removesuffix(": "),
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: _is_first_step(c) and len(c.recent_runs(c.spec.budget, only_this=True)) >= c.spec.budget.runs,
        lambda c: f"this remediation has used up its budget of {c.spec.budget.runs} runs",
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: _is_first_step(c) and len(c.recent_runs(c.limits.budget, only_this=False)) >= c.limits.budget.runs,
        lambda c: f"the shared budget of {c.limits.budget.runs} runs for all remediations is used up",
    ),
    Row(
        Verdict.GIVE_UP,
        lambda c: _since_step_s(c) >= c.spec.settle_s + c.limits.valid_s,
        lambda _: "cannot determine whether the last step fixed the problem",
    ),
    Row(Verdict.WAIT, lambda c: c.evidence.is_active is None, lambda _: "no Alertmanager confirms that the alert is firing"),
    Row(Verdict.WAIT, lambda c: bool(c.unconfirmed), lambda c: f"waiting for enough nodes to confirm that {c.unconfirmed[0]} is unhealthy"),
    Row(
        Verdict.WAIT,
        lambda c: bool(c.unmet_preconditions),
        lambda c: f"{c.unmet_preconditions[0]} is not healthy, and is needed to serve clients during the step",
    ),
    Row(Verdict.WAIT, lambda c: bool(c.evidence.paused_by), lambda c: f"remediations are paused by {c.evidence.paused_by}"),
    Row(Verdict.WAIT, lambda c: bool(c.evidence.busy_reason), lambda c: c.evidence.busy_reason),
    Row(
        Verdict.WAIT,
        lambda c: _is_first_step(c) and c.cooldown_remaining_s > 0,
        lambda c: f"the cooldown after the last run ends in {c.cooldown_remaining_s:.0f} s",
    ),
    Row(Verdict.WAIT, lambda c: c.evidence.running_steps >= c.limits.max_concurrent, lambda _: "another run is in progress"),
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
