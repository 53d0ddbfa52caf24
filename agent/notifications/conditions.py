"""Derives the conditions and events to notify from the status document and the event log. Pure.

Lasting conditions come from the current state rather than from events, so a restarted agent and all nodes of a group reach the same result.
While a condition is unknown (None), neither its start nor its resolution is reported.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase

from agent.configuration.model import Configuration
from agent.decision.blocker import Blocker
from agent.decision.event_kind import ConditionKind, EventKind
from agent.decision.findings import Finding, FindingState
from agent.decision.severity import Severity
from agent.notifications.notices import OUTAGES, Notice, Stage
from agent.policies.remediation import Verdict as Outcome
from agent.reporting.backup_status import backup_check_name
from agent.reporting.check_verdicts import (
    backup_verdict,
    channel_result,
    channel_verdict,
    check_problems,
    gate_verdict,
    remediations_verdict,
    unreported_verdict,
)
from agent.reporting.events import Event
from agent.reporting.findings import alike, as_one
from agent.reporting.status import GroupStatus, Level, StatusDocument, Step, Verdict
from agent.reporting.traffic_verdict import outage_verdict, traffic_verdict
from agent.reporting.verdict import step_for
from agent.toolkit.units import format_elapsed
from checks.base import Status

STATE_EVENTS = frozenset({EventKind.CHECK_CHANGED, EventKind.GATE_CHANGED, EventKind.PRECONDITION_CHANGED})
"""Events that are not notified, because the state that they change is polled instead."""
LEVELS = {Severity.CRITICAL: Level.BAD, Severity.WARNING: Level.FAIR, Severity.INFO: Level.GOOD}
MAX_PENDING_S = 60.0
"""A finding that stays unknown for this long after a failure puts its group at risk."""
NO_STEP = Step()
NO_LABELS: Mapping[str, Mapping[str, str]] = {}
REPLACES = {ConditionKind.SITE_LOST: ConditionKind.NO_WRITES, ConditionKind.TRAFFIC_OUTAGE: ConditionKind.TRAFFIC}


@dataclass(frozen=True, slots=True)
class AlertCondition:
    """The state of one condition. `sentence`, `why` and `step` describe the problem; `resolved_text` announces its resolution."""

    event: ConditionKind
    subject: str
    is_failing: bool | None
    resolved_text: str
    level: Level = Level.FAIR
    sentence: str = ""
    why: str = ""
    step: Step = NO_STEP
    for_s: float = 0.0
    """How long the condition has been failing, if its source knows. That may have begun before this node observed it."""
    is_down: bool = True
    """False for a check that is only degraded or unknown. It is notified again when it becomes unhealthy."""
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    has_verdict: bool = True
    """False for a check that is unknown, as a failing one is for a few runs after a restart."""
    finding: str = ""
    """The key of one finding of a group at risk. The condition without one stands for the group as a whole."""
    is_complete: bool = False
    """Whether every node of a group at risk has reported its tests, so that a finding which is not listed has passed."""
    recorded_s: float | None = None
    """The length of a write outage that is over, according to the group's history. None if that has not been read."""

    @property
    def is_urgent(self) -> bool:
        return self.event in OUTAGES or (self.event is ConditionKind.CHECK and self.level is Level.BAD)

    def is_selected_by(self, patterns: tuple[str, ...]) -> bool:
        """Return whether a channel with these event patterns is notified of this condition.

        Some conditions replace a less severe one (see REPLACES). They are also selected by a pattern that matches the replaced condition.
        """
        names = (self.event, REPLACES.get(self.event, self.event))
        return any(is_wanted(name.value, patterns) for name in names)

    def limited_to(self, lowest: Severity) -> AlertCondition:
        """Return the condition as a channel with this lowest severity sees it. Below that severity it counts as resolved."""
        if not self.is_failing or reaches(self.level, lowest):
            return self
        if not self.has_verdict:
            return replace(self, is_failing=None, sentence="")
        return replace(self, is_failing=False, resolved_text=f"{self.subject} is no longer {lowest}, although not yet healthy,")

    @property
    def key(self) -> str:
        """The condition's ID, which is the same on every node."""
        return "/".join(filter(None, (self.event.value, self.subject, self.finding)))

    def notice(self, stage: Stage, wall_s: float, duration_s: float) -> Notice:
        """Return the notice for this condition at the given stage."""
        if stage is Stage.OVER and self.finding:  # a receiver would take `over` for the end of the group's problem
            sentence = f"{self.subject}: [{self.finding}] is resolved after {format_elapsed(duration_s)}, but the group is still at risk"
            return replace(self.notice(Stage.LASTS, wall_s, 0.0), sentence=sentence)
        if stage is Stage.OVER:
            sentence = f"{self.resolved_text} after {format_elapsed(duration_s)}"
            if self.event is ConditionKind.NO_WRITES:
                sentence = f"{self.resolved_text}{self._downtime_text(duration_s)}"
            return Notice(self.event.value, self.subject, stage, Level.GOOD, sentence, wall_s, labels=self.labels)
        reminder = ""
        if stage is Stage.LASTS:
            reminder = " (reminder)" if self.for_s and self.is_urgent else f" (reminder, unresolved for {format_elapsed(duration_s)})"
        details = (f"{self.sentence}{reminder}", wall_s - duration_s, self.why, self.step.words, self.step.command)
        return Notice(self.event.value, self.subject, stage, self.level, *details, self.labels, self.finding)

    def _downtime_text(self, observed_s: float) -> str:
        if self.recorded_s == 0:
            return f"; it was reported as down for {format_elapsed(observed_s)}, which its history does not confirm"
        return f" after {format_elapsed(observed_s if self.recorded_s is None else self.recorded_s)} of downtime"


def whole_of(key: str) -> str:
    """Return the key of the group's condition if this is the key of one of its findings, and otherwise the key itself."""
    parts = key.split("/")
    return "/".join(parts[:2]) if parts[0] == ConditionKind.AT_RISK else key


def reaches(level: Level, lowest: Severity) -> bool:
    """Return whether a notice of this level has at least that severity."""
    return level is Level.BAD or lowest is Severity.INFO or (lowest is Severity.WARNING and level is not Level.GOOD)


def alert_conditions(
    document: StatusDocument, check_nodes: Mapping[str, frozenset[str]], check_labels: Mapping[str, Mapping[str, str]] = NO_LABELS
) -> tuple[AlertCondition, ...]:
    """Return every condition that can be notified. `check_nodes` has the nodes that run each check."""
    groups = (condition for group in document.groups for condition in _group_conditions(group, document.node, document.wall_s))
    checks = _check_conditions(document, check_nodes)
    return (
        *groups,
        *(replace(check, labels=labels) if (labels := check_labels.get(check.subject)) else check for check in checks),
        *_backup_conditions(document),
        *_gate_conditions(document),
        *_traffic_conditions(document),
        *_remediation_conditions(document),
    )


def _group_conditions(group: GroupStatus, node: str, wall_s: float) -> Iterator[AlertCondition]:
    verdict = group.verdict
    writes = group.writes
    if verdict is None or writes is None:
        return
    serves = "accepts writes" if group.engine != "service" else "is serving"
    has_outage = None if writes.taken is None or writes.is_awaited else not writes.taken
    on_node = f" on {writes.node}" if writes.node else ""
    details = (verdict.level, verdict.sentence, verdict.why, verdict.step)
    if (lost := group.lost_site) is not None:  # a lost site replaces the other two conditions
        yield AlertCondition(ConditionKind.SITE_LOST, group.name, True, "", *details, lost.lost_s or 0.0)  # noqa: FBT003
        return
    if group.sites:
        site = next((member.site for member in group.members if member.name == writes.node), "")
        yield AlertCondition(
            ConditionKind.SITE_LOST, group.name, False if writes.taken else None, f"{group.name} {serves}{on_node} in site {site}"
        )
    yield AlertCondition(ConditionKind.NO_WRITES, group.name, has_outage, f"{group.name} {serves} again{on_node}", *details, writes.for_s)
    age_s = _age_s((finding for finding in group.findings if finding.degrades), wall_s)
    at_risk = AlertCondition(
        ConditionKind.AT_RISK, group.name, verdict.level is not Level.GOOD, f"{group.name} is healthy again", *details, age_s
    )
    pending = [finding for finding in group.findings if finding.is_pending]
    is_being_tested = verdict.level is Level.UNKNOWN and writes.taken and _age_s(pending, wall_s) < MAX_PENDING_S
    if verdict.level is Level.BAD or is_being_tested:  # an outage is a condition of its own, which must last for its own delay
        yield replace(at_risk, is_failing=None, sentence="")
    elif verdict.level is Level.FAIR and Blocker.BLIND not in group.blockers:
        yield replace(at_risk, is_complete=not pending and all(member.is_reachable for member in group.members))
        yield from _finding_conditions(at_risk, group, node, wall_s)
    else:
        yield at_risk


def _finding_conditions(at_risk: AlertCondition, group: GroupStatus, node: str, wall_s: float) -> Iterator[AlertCondition]:
    """Yield a condition for each critical finding. The most urgent one has the words of the verdict."""
    for rank, findings in enumerate(alike(finding for finding in group.findings if finding.degrades)):
        shown = as_one(findings)
        condition = at_risk if rank == 0 else replace(at_risk, why=shown.problem, step=step_for(shown, group, node))
        yield from (replace(condition, finding=finding.key, for_s=_age_s((finding,), wall_s)) for finding in findings)


def _age_s(findings: Iterable[Finding], wall_s: float) -> float:
    return max([0.0, *(wall_s - finding.since_wall_s for finding in findings if finding.since_wall_s)])


def _check_conditions(document: StatusDocument, check_nodes: Mapping[str, frozenset[str]]) -> Iterator[AlertCondition]:
    """Yield one condition per check, however many nodes run it. Other nodes report only the checks that are not healthy."""
    others = (
        replace(node, checks=tuple(check for check in node.checks if node.name in check_nodes.get(check.name, ())))
        for node in document.others
    )
    problems = check_problems(replace(document, others=tuple(others)))  # another node may have a different configuration
    reporting = {node.name for node in document.others if node.heard_s is not None and node.silent_s is None}
    listed = {(node.name, check.name) for node in document.others for check in node.checks}
    healthy = {check.name for check in document.checks if check.status == Status.HEALTHY}
    for name, nodes in check_nodes.items():
        resolved_text = f"{name} is healthy again"
        problem = problems.get(name)
        if problem is not None and problem.is_silenced:
            yield AlertCondition(ConditionKind.CHECK, name, None, resolved_text)
        elif problem is not None:
            verdict = replace(problem.verdict, level=LEVELS[problem.severity])
            condition = _condition(ConditionKind.CHECK, name, resolved_text, verdict, is_down=problem.status is Status.UNHEALTHY)
            yield replace(condition, has_verdict=problem.status is not Status.UNKNOWN)
        else:
            is_healthy = name in healthy or any((node, name) not in listed for node in nodes & reporting)
            yield AlertCondition(ConditionKind.CHECK, name, False if is_healthy else None, resolved_text)
    for node in document.others:
        unreported = unreported_verdict(node, in_container=document.in_container)
        unreachable = _condition(ConditionKind.CHECK, f"checks on {node.name}", f"{node.name} reports its checks again", unreported)
        if node.configured_checks:
            yield unreachable if unreachable.is_failing or node.heard_s is not None else replace(unreachable, is_failing=None)


def _backup_conditions(document: StatusDocument) -> Iterator[AlertCondition]:
    """An unknown status is a problem of its own, unless the state of the group explains it and is notified instead."""
    writable = {group.name for group in document.groups if group.writes is not None and group.writes.taken}
    for backups in document.backups:
        name = backups.check_name
        is_down = backups.status == Status.UNHEALTHY
        condition = _condition(ConditionKind.CHECK, name, f"{name} is healthy again", backup_verdict(backups), is_down=is_down)
        if backups.status == Status.UNKNOWN:
            condition = replace(condition, is_failing=True if backups.group in writable else None, level=Level.FAIR, has_verdict=False)
        yield condition


def configured_conditions(configuration: Configuration) -> Iterator[AlertCondition]:
    """Yield an unknown condition for everything configured that a node may have no status of, so that none of it counts as removed."""
    subjects = {
        (ConditionKind.NO_WRITES, ConditionKind.AT_RISK, ConditionKind.SITE_LOST): [*configuration.groups],
        (ConditionKind.TRAFFIC, ConditionKind.TRAFFIC_OUTAGE): [*configuration.traffic],
        (ConditionKind.GATE,): [subject for gate in configuration.gates for subject in (gate, f"results for {gate}")],
        (ConditionKind.CHANNEL,): [f"{channel} on {node}" for channel in configuration.notifications for node in configuration.nodes],
        (ConditionKind.CHECK,): [backup_check_name(name) for name, group in configuration.groups.items() if group.backups is not None],
    }
    return (AlertCondition(kind, name, None, "") for kinds, names in subjects.items() for kind in kinds for name in names)


def withdrawn_conditions(notified: Iterable[str], selected: Mapping[str, AlertCondition]) -> Iterator[AlertCondition]:
    """Yield a condition for each notified key that is gone: a group's finding, or a subject that was removed or is no longer selected."""
    for key in (key for key in notified if key not in selected):
        event, _, subject = key.partition("/")
        if (whole := selected.get(whole_of(key))) is not None:
            gone = replace(whole, finding=key.removeprefix(f"{whole.key}/"), is_failing=False)
            yield gone if whole.is_complete else replace(gone, is_failing=None, sentence="")
        elif key == whole_of(key) and event in set(ConditionKind):
            yield AlertCondition(ConditionKind(event), subject, False, f"{subject} may still be failing, but was removed from this channel")  # noqa: FBT003


def _gate_conditions(document: StatusDocument) -> Iterator[AlertCondition]:
    """Missing results are a condition of their own, which does not outlast them by the gate's `hold`.

    A check that is itself unknown is notified as such, or has only just started.
    """
    for gate in document.gates:
        verdict = gate_verdict(gate)
        closed = _condition(ConditionKind.GATE, gate.name, f"gate {gate.name} is open again", verdict)
        yield replace(closed, is_failing=None) if gate.state == "unknown" or gate.opens_in_s is not None else closed
        lacks_results = gate.state == "unknown" and any(need.blocks and not need.suggests_rerun for need in gate.needs)
        resolved_text = f"gate {gate.name} has results again"
        missing = _condition(ConditionKind.GATE, f"results for {gate.name}", resolved_text, verdict if lacks_results else None)
        yield replace(missing, level=Level.FAIR)


def _remediation_conditions(document: StatusDocument) -> Iterator[AlertCondition]:
    if document.remediations is not None:
        yield _condition(ConditionKind.CHECK, "all remediations", "remediations can run again", remediations_verdict(document))


def _traffic_conditions(document: StatusDocument) -> Iterator[AlertCondition]:
    for split in document.traffic:
        name = split.name
        yield _condition(ConditionKind.TRAFFIC_OUTAGE, name, f"traffic {name} no longer reports an outage", outage_verdict(split))
        at_risk = _condition(ConditionKind.TRAFFIC, name, f"traffic {name} has the wanted weights again", traffic_verdict(split))
        yield replace(at_risk, is_failing=None, sentence="") if split.outage else at_risk


def _condition(event: ConditionKind, subject: str, resolved_text: str, verdict: Verdict | None, *, is_down: bool = True) -> AlertCondition:
    condition = AlertCondition(event, subject, verdict is not None, resolved_text, is_down=is_down)
    if verdict is None:
        return condition
    return replace(condition, level=verdict.level, sentence=verdict.sentence, why=verdict.why, step=verdict.step)


def channel_condition(document: StatusDocument, channel: str) -> AlertCondition:
    """Return the condition that this node cannot deliver to a channel."""
    result = channel_result(document, channel)
    verdict = channel_verdict(result) if result is not None and result.is_warning else None
    resolved_text = f"{document.node} delivers notifications to channel {channel} again"
    condition = _condition(ConditionKind.CHANNEL, f"{channel} on {document.node}", resolved_text, verdict)
    return replace(condition, is_failing=None) if result is None or result.state == FindingState.UNKNOWN else condition


# ------------------------------------------------------------------ one-off events


def event_notice(event: Event, node: str) -> Notice | None:
    """Return the notice for an event, or None if the event needs no notification or is already notified as an alert condition."""
    if event.kind in STATE_EVENTS or (event.fields.get("outcome") == Outcome.OVER.value and not event.fields.get("failed_steps")):
        return None
    subject = event.group or str(event.fields.get("remediation") or node)
    needs_operator = event.kind is EventKind.REMEDIATION_HELD or event.fields.get("outcome") == Outcome.GIVE_UP.value
    level = Level.BAD if needs_operator else Level.FAIR
    notice = Notice(event.kind.value, subject, Stage.HAPPENED, level, event.sentence, event.wall_s)
    if event.kind is EventKind.REMEDIATION_ASKS:
        return replace(notice, level=Level.BAD, todo="To approve", command=f"quorate remediation approve {event.fields.get('run')}")
    if event.kind is EventKind.JOB_FAILED:
        details = f"quorate job show {event.fields.get('job')}"
        return replace(notice, sentence=f"{subject}: {event.sentence}", todo="For details", command=details)
    if event.kind in (EventKind.LEADER_CHANGED, EventKind.OUTAGE_ENDED):
        return replace(notice, sentence=f"{subject}: {event.sentence}")
    origin = node if subject == node else f"{subject} on {node}"
    return notice if "remediation" in event.fields else replace(notice, sentence=f"{origin}: {event.sentence}")


def names_a_loss(event: Event) -> bool:
    return bool(event.fields.get("lost_bytes") or event.fields.get("is_loss_possible"))


def is_wanted(event: str, patterns: tuple[str, ...]) -> bool:
    """Return whether the event name matches one of the glob patterns."""
    return any(fnmatchcase(event, pattern) for pattern in patterns)
