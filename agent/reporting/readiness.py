"""Says what the tests have shown to work: the application's route now, and the next failover. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.decision.findings import MAX_PUBLISHED, Finding, FindingState, Source, fault
from agent.decision.preconditions import CLIENT_CONNECTION, CLIENT_ROUTE, PreconditionReport
from agent.decision.routing.client_route import client_reports, is_route_confirmed, running_leader
from agent.decision.severity import Severity
from agent.decision.view import View
from agent.reporting.status import GroupStatus, ReadinessStatus
from agent.toolkit.instant import Instant
from agent.toolkit.text import pluralise
from agent.toolkit.units import format_elapsed


def with_client_route(group: GroupStatus, view: View, now: Instant) -> GroupStatus:
    """Add whether the application's connection reaches this primary. Until it does, a finding keeps the group from being healthy."""
    reports = client_reports(view, now)
    tried = {name: report for name, report in reports.items() if report is not None}
    leader = running_leader(view, now)
    if leader is not None and is_route_confirmed(view, reports):
        return replace(group, client_reaches_primary=True)
    findings = [finding for finding in group.findings if finding.name == CLIENT_ROUTE]
    if not any(report.is_required for report in tried.values()) or any(entry.state == FindingState.ACCEPTED for entry in findings):
        return group
    group = replace(group, client_reaches_primary=False)
    if leader is None or any(finding.degrades or finding.is_pending for finding in findings):
        return group
    problems = (report.sentence(name, leader) for name, report in tried.items() if report.problem and report.epoch == group.epoch)
    sentence = next(problems, f"the application's connection has not reached {leader} yet")
    pending = fault(Source.PRECONDITION, CLIENT_ROUTE, sentence, node=view.node).as_unknown(is_pending=True)
    return replace(group, findings=(*group.findings, replace(pending, group=group.name)))


def readiness_of(group: GroupStatus, view: View, wall_s: float) -> ReadinessStatus:
    """Return whether the tests of a failover to the first candidate have passed. `group` must have all its findings."""
    if not (group.failover_possible and group.heirs and group.writes and group.writes.taken):
        return ReadinessStatus()
    candidate = group.heirs[0]
    if any(_counts_against(finding, candidate) for finding in group.findings):
        return ReadinessStatus(candidate=candidate)
    if missing := _missing_standbys(group, view, candidate):
        sentence = f"Failover to {candidate} is possible, but it would accept no writes until it has {pluralise(missing, 'more standby')}"
        return ReadinessStatus(candidate=candidate, sentence=sentence)
    nodes = (member.name for member in group.members if member.is_reachable and member.name in view.members)
    reports = {name: view.members[name].preconditions or PreconditionReport() for name in nodes}
    times = [report.tested_wall_s for report in reports.values() if report.tested_wall_s is not None]
    untested = [name for name, report in reports.items() if not _is_complete(report, group.epoch)]
    gaps = [
        *(f"the test {name}" for name in dict.fromkeys(_not_passed(group, candidate))),
        *([f"the tests on {', '.join(untested)}"] if untested else []),
    ]
    if gaps or candidate not in reports:
        sentence = f"Failover to {candidate} is possible, but has yet to pass {', '.join(gaps) or 'its tests'} (see quorate doctor)"
        return ReadinessStatus(candidate=candidate, sentence=sentence)
    includes_client = any(report.client is not None and candidate in report.client.works_on for report in reports.values())
    age = format_elapsed(max(0.0, wall_s - min(times)))
    scope = "with" if includes_client else "without"
    sentence = f"Failover to {candidate} is ready (tested {age} ago, {scope} the application's connection)"
    return ReadinessStatus(is_ready=True, candidate=candidate, tested_wall_s=min(times), includes_client=includes_client, sentence=sentence)


def _is_complete(report: PreconditionReport, epoch: int | None) -> bool:
    return report.tested_wall_s is not None and report.tested_epoch == epoch and len(report.findings) < MAX_PUBLISHED


def _counts_against(finding: Finding, candidate: str) -> bool:
    is_own_fault = finding.source == Source.SERVER and finding.degrades and finding.node == candidate
    return is_own_fault or (finding.defeats_failover and finding.member in ("", candidate))


def _missing_standbys(group: GroupStatus, view: View, candidate: str) -> int:
    """Return how many standbys the candidate would lack without the leader's host, in strict mode or for min-replicas-to-write."""
    inventory = view.members[candidate].inventory if candidate in view.members else None
    needed = max(int(group.is_strict), 0 if inventory is None else inventory.min_replicas)
    others = [member for member in group.members if member.name != candidate and member.is_reachable and member.receiving]
    return max(0, needed - len(others))


def _not_passed(group: GroupStatus, candidate: str) -> Iterator[str]:
    """Yield the critical tests on or of the candidate that are unknown or accepted. Not every node can act as the application."""
    others = {member.name for member in group.members} - {candidate}
    for finding in group.findings:
        is_optional = finding.name in (CLIENT_CONNECTION, CLIENT_ROUTE) and not (finding.is_pending or finding.member)
        is_own = finding.node == candidate and others.isdisjoint((finding.subject, finding.member))
        is_test = finding.source == Source.PRECONDITION and finding.severity == Severity.CRITICAL
        if is_test and not is_optional and (is_own or candidate in (finding.subject, finding.member)):
            yield finding.name
