"""Adds the results of all nodes' preconditions to a group's status. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace

from agent.decision.election.quorum import is_fresh
from agent.decision.findings import Finding
from agent.decision.view import View
from agent.reporting.status import GroupStatus
from agent.toolkit.instant import Instant


def with_findings(group: GroupStatus, local: Iterable[Finding], view: View | None, now: Instant) -> GroupStatus:
    """Return the status with the findings of this node and of the reachable ones. A Sentinel group has no view, and only the former."""
    results = [*local, *(() if view is None else _findings_of_other_nodes(view, now))]
    findings = sorted(
        (result for result in results if result.is_listed),
        key=lambda result: (not result.defeats_failover, not result.is_warning, result.node),
    )
    warnings = dict.fromkeys(finding.line for finding in findings if finding.is_warning)
    return replace(group, findings=tuple(findings), warnings=(*group.warnings, *warnings))


def _findings_of_other_nodes(view: View, now: Instant) -> Iterator[Finding]:
    for name, member in sorted(view.members.items()):
        if name != view.node and member.preconditions is not None and is_fresh(member, view.group.renew_s, now):
            yield from member.preconditions.findings
