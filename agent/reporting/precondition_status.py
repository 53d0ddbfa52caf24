"""Adds the results of all nodes' preconditions to a group's status. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from agent.decision.election.quorum import is_fresh
from agent.decision.preconditions import PreconditionResult, PreconditionState
from agent.decision.severity import Severity
from agent.decision.view import View
from agent.reporting.status import GroupStatus
from agent.toolkit.instant import Instant


def with_findings(group: GroupStatus, local: Iterable[PreconditionResult], view: View | None, now: Instant) -> GroupStatus:
    """Return the status with the findings of this node and of the reachable ones. A Sentinel group has no view, and only the former."""
    results = list(local)
    for name, member in () if view is None else sorted(view.members.items()):
        if view is not None and name != view.node and member.preconditions is not None and is_fresh(member, view.group.renew_s, now):
            results += member.preconditions.findings
    findings = sorted(
        (result for result in results if result.state != PreconditionState.PASSED and result.severity != Severity.INFO),
        key=lambda result: (not result.defeats_failover, not result.is_warning, result.node),
    )
    warnings = dict.fromkeys(finding.line for finding in findings if finding.is_warning)
    return replace(group, findings=tuple(findings), warnings=(*group.warnings, *warnings))
