"""Derives from the published preconditions which members would fail as the leader. Pure.

An unfit member is still eligible, unless it would return wrong results. It is ranked after the others, and refused as the successor in a
planned change of leader. A member that merely differs from the leader is ranked after those with the same data.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.findings import Finding
from agent.decision.preconditions import COLLATIONS
from agent.decision.view import IntentKind, MemberView, View
from agent.toolkit.instant import Instant, observer_elapsed_s

TEST_WAIT_S = 12.0
"""How long a planned change of leader waits for the nodes to repeat their tests. It then relies on their last results."""
DIFFERENCES = frozenset({"same_settings", "same_pg_hba", "same_users", "same_modules", "same_version"})


def unfit_members(members: Mapping[str, MemberView], renew_s: float, now: Instant) -> Mapping[str, Finding]:
    """Return each member against which a reachable node reports a critical failure, with one such failure."""
    return {
        finding.member: finding
        for _, reporter in sorted(members.items(), reverse=True)
        if reporter.preconditions is not None and reporter.preconditions.findings and is_fresh(reporter, renew_s, now)
        for finding in reversed(reporter.preconditions.findings)
        if finding.member and finding.defeats_failover
    }


def planned_loss(view: View, leader: str, successor: str) -> Finding | None:
    """Return what a planned change between these members would lose, by their own reports."""
    reports = (view.members[name].preconditions for name in (leader, successor) if name in view.members)
    findings = (finding for report in reports if report is not None for finding in report.findings)
    return next((finding for finding in findings if finding.forbids_change(leader, successor)), None)


def switchover_loss(view: View, successor: str) -> Finding | None:
    """Return what this leader's switchover to `successor` would lose. A host's shutdown cannot be refused for that."""
    return None if view.shutdown_since is not None else planned_loss(view, view.node, successor)


def collation_mismatch(member: MemberView, leader: MemberView | None) -> str:
    """Return a message if the member has collation versions that the leader is not known to share, and otherwise an empty string.

    A failure counts before it is confirmed, because a member may have just booted into an upgraded system.
    """

    def mismatches(reporter: MemberView | None) -> list[Finding]:
        findings = () if reporter is None or reporter.preconditions is None else reporter.preconditions.findings
        return [finding for finding in findings if finding.name == COLLATIONS and finding.subject]

    shared = {finding.subject for finding in mismatches(leader)}
    is_apart = any((finding.degrades or finding.is_pending) and finding.subject not in shared for finding in mismatches(member))
    return "its collation versions differ from the last leader's, so queries could miss rows" if is_apart else ""


def differs(member: MemberView) -> bool:
    """Return whether the member reports a harmless difference from the leader that the configuration does not declare."""
    findings = () if member.preconditions is None else member.preconditions.findings
    return any(finding.name in DIFFERENCES and finding.is_warning and finding.member for finding in findings)


def has_vip_link(member: MemberView | None) -> bool | None:
    return None if member is None or member.preconditions is None else member.preconditions.has_vip_link


def planned_change(view: View) -> str:
    """Return an ID of the switchover or leader's shutdown that is pending, which is the same on every node, or an empty string."""
    if (switchover := view.intent(IntentKind.SWITCHOVER)) is not None:
        return switchover.identity
    leader = None if view.lease.record is None else view.members.get(view.lease.record.holder)
    return leader.incarnation if leader is not None and leader.is_shutting_down else ""


def awaits_tests(view: View, requested_at: Instant | None, now: Instant) -> bool:
    """Return whether a reachable node has yet to repeat its tests for the planned change."""
    return requested_at is not None and observer_elapsed_s(requested_at, now) < TEST_WAIT_S and bool(late_testers(view, now))


def late_testers(view: View, now: Instant) -> list[str]:
    """Return the reachable nodes whose results are from before the planned change."""
    change = planned_change(view)
    reports = {name: member.preconditions for name, member in view.members.items() if is_fresh(member, view.group.renew_s, now)}
    return sorted(
        name for name, report in reports.items() if name in view.group.nodes and report is not None and report.tested_for != change
    )
