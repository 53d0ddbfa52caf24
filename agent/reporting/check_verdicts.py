"""Summarises all verdicts but those of groups, for `quorate status --check`, the web UI's banner and notifications."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from agent.decision.findings import Finding
from agent.decision.preconditions import ALERTMANAGER_ACCESS, CHANNEL_DELIVERY
from agent.decision.severity import SKIPPED, Severity, severity_of
from agent.reporting.backup_status import BackupStatus
from agent.reporting.remedies import filled, remedies
from agent.reporting.status import CheckStatus, GateStatus, Level, OtherCheck, OtherNode, StatusDocument, Step, Verdict, urgency
from agent.reporting.traffic_verdict import traffic_verdict
from agent.toolkit.text import enumeration, pluralise
from agent.toolkit.units import format_elapsed
from checks.base import Status

MAX_NODES_NAMED = 5
_WORST_FIRST = (Status.UNHEALTHY, Status.DEGRADED, Status.UNKNOWN)
"""When results differ between nodes, a problem that one node has found outranks another node's failure to probe."""


@dataclass(frozen=True, slots=True)
class CheckProblem:
    """A check that is not healthy on at least one node, with its worst status."""

    status: Status
    severity: Severity
    verdict: Verdict
    is_silenced: bool = False


def check_verdicts(document: StatusDocument) -> tuple[Verdict, ...]:
    """Return one verdict per problem, the most urgent first.

    Without problems, return one verdict that counts the healthy checks, or none if there are no checks.
    """
    problems = (
        *(problem.verdict for problem in check_problems(document).values()),
        *filter(None, map(backup_verdict, document.backups)),
        *filter(None, map(gate_verdict, document.gates)),
        *filter(None, map(traffic_verdict, document.traffic)),
        *filter(None, (unreported_verdict(node, in_container=document.in_container) for node in document.others)),
        *agent_verdicts(document),
    )
    return tuple(sorted(problems, key=lambda verdict: urgency(verdict.level))) or tuple(_without_problems(document))


def healthy_checks(document: StatusDocument) -> int:
    """Return the number of healthy checks on all nodes that report."""
    reporting = (node for node in document.others if node.silent_s is None)
    return sum(check.status == Status.HEALTHY for check in document.checks) + sum(node.healthy_checks for node in reporting)


def _without_problems(document: StatusDocument) -> Iterator[Verdict]:
    healthy = healthy_checks(document)
    not_run = sum(check.last_run_wall_s is None for check in document.checks)
    if healthy:
        headline = f"{pluralise(healthy, 'check')} {'is' if healthy == 1 else 'are'} healthy"
        yield Verdict(Level.GOOD, headline, f"{not_run} not run yet" if not_run else "")
    elif not_run and not document.groups:
        yield Verdict(Level.UNKNOWN, "no check has run yet")


def check_problems(document: StatusDocument) -> Mapping[str, CheckProblem]:
    """Return the problems by check name, ignoring nodes that no longer report and checks that were skipped because of `requires`."""
    results_by_check: dict[str, dict[str, CheckStatus | OtherCheck]] = {}
    for check in document.checks:
        if check.status != Status.HEALTHY and check.last_run_wall_s is not None and SKIPPED not in check.causes:
            results_by_check[check.name] = {document.node: check}
    for node in document.others:
        for other in node.checks if node.silent_s is None else ():
            if SKIPPED not in other.causes:
                results_by_check.setdefault(other.name, {})[node.name] = other
    clusters = {check.name: check.status for check in document.checks if check.kind == "cloudspace"}
    all_down = clusters.keys() if len(clusters) > 1 and set(clusters.values()) == {Status.UNHEALTHY} else ()
    problems = {name: _problem(document, name, results, is_critical=name in all_down) for name, results in sorted(results_by_check.items())}
    for silence in document.silences:
        if (problem := problems.get(silence.check)) is not None:
            verdict = replace(problem.verdict, level=Level.GOOD, sentence=f"{problem.verdict.sentence}, but silenced")
            problems[silence.check] = replace(problem, verdict=verdict, is_silenced=True)
    return problems


def _problem(document: StatusDocument, name: str, results: Mapping[str, CheckStatus | OtherCheck], *, is_critical: bool) -> CheckProblem:
    statuses = {result.status for result in results.values()}
    status = next((candidate for candidate in _WORST_FIRST if candidate in statuses), Status.UNKNOWN)
    nodes = sorted(node for node, result in results.items() if result.status == status) or sorted(results)
    reporting_node = document.node if document.node in nodes else nodes[0]
    severity = Severity.CRITICAL if is_critical else severity_of(status, results[reporting_node].severity) or Severity.WARNING
    observers = enumeration(nodes) if len(nodes) <= MAX_NODES_NAMED else f"{len(nodes)} nodes"
    seen_by = f" as seen by {observers}" if document.others else ""
    step = Step(f"To re-run the check{f', run on {reporting_node}' if document.others else ''}", f"quorate check {name}")
    return CheckProblem(
        status, severity, Verdict(_level(status, severity), f"{name} is {status}{seen_by}", results[reporting_node].sentence, step)
    )


def _level(status: Status, severity: Severity) -> Level:
    if severity is Severity.WARNING:
        return Level.UNKNOWN if status is Status.UNKNOWN else Level.FAIR
    return Level.BAD if severity is Severity.CRITICAL else Level.GOOD


def backup_verdict(backups: BackupStatus) -> Verdict | None:
    """Return the verdict for a group's backups, or None if the backup check is healthy."""
    if backups.status == Status.HEALTHY:
        return None
    level = {Status.UNHEALTHY.value: Level.BAD, Status.DEGRADED.value: Level.FAIR}.get(backups.status, Level.UNKNOWN)
    step = Step("To read the repositories, run on a member", f"quorate backup list {backups.group}")
    return Verdict(level, f"{backups.check_name} is {backups.status}", backups.sentence, step)


def gate_verdict(gate: GateStatus) -> Verdict | None:
    """Return the verdict for a gate, or None if it is open."""
    if gate.is_open:
        return None
    step = Step("To see what blocks it", f"quorate gate {gate.name}")
    return Verdict(Level.UNKNOWN if gate.state == "unknown" else Level.FAIR, f"gate {gate.name} is {gate.state}", gate.sentence, step)


def agent_verdicts(document: StatusDocument) -> tuple[Verdict, ...]:
    """Return what keeps the agent from notifying or remediating. The channels of other nodes are known only in a group."""
    findings = (*document.preconditions, *(finding for group in document.groups for finding in group.findings))
    channels = {(finding.node, finding.subject): finding for finding in findings if finding.name == CHANNEL_DELIVERY}
    broken = (channel_verdict(finding) for finding in channels.values() if finding.is_warning)
    return *broken, *filter(None, [remediations_verdict(document)])


def remediations_verdict(document: StatusDocument) -> Verdict | None:
    """Return a verdict if this node could not take any step, because it lacks the coordinator or every Alertmanager."""
    if document.remediations is None:
        return None
    sentence = f"remediations cannot run on {document.node}"
    step = Step("For details", "quorate doctor")
    if document.remediations.is_disconnected:
        return Verdict(Level.FAIR, sentence, "the coordinator is unavailable", step)
    results = [result for result in document.preconditions if result.name == ALERTMANAGER_ACCESS]
    if results and all(result.is_warning for result in results):
        return Verdict(Level.FAIR, sentence, results[0].sentence.removeprefix(f"on {document.node}, "), step)
    return None


def channel_result(document: StatusDocument, channel: str) -> Finding | None:
    """Return this node's result for a notification channel, or None if it has not been tested."""
    return next((result for result in document.preconditions if (result.name, result.subject) == (CHANNEL_DELIVERY, channel)), None)


def channel_verdict(finding: Finding) -> Verdict:
    """Return the verdict for a channel that cannot deliver."""
    sentence, _, why = finding.sentence.partition(": ")
    return Verdict(Level.FAIR, sentence, why, Step("To test the channel", f"quorate notify test {finding.subject}"))


def unreported_verdict(node: OtherNode, *, in_container: bool) -> Verdict | None:
    """Return a verdict if the node should run checks but does not report, and None otherwise."""
    if node.silent_s is None or not node.configured_checks:
        return None
    reason = f"no report for {format_elapsed(node.silent_s)}; its agent is down, or the coordinator is unreachable"
    step = filled(remedies(in_container=in_container).checks_unreported, node=node.name)
    return Verdict(Level.FAIR, f"{node.name} does not report its checks", reason, step)
