"""The one list of what is wrong with a group, and the sentences that are made from it. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from agent.decision.findings import WRONG_ROUTE, Finding, Source, caution_of, fault, warning
from agent.decision.severity import Severity
from agent.decision.view import VipState
from agent.reporting.status import GroupStatus, MemberStatus

DIVERGED = "diverged, kept read-only"
_RANKS = {source.value: rank for rank, source in enumerate(Source)}

# ------------------------------------------------------------------ the list


def with_findings(group: GroupStatus) -> GroupStatus:
    """Complete the reported findings with what the status shows, and derive the health from them."""
    found = (*group.findings, *_derived(group))
    listed = [entry if entry.source == Source.PRECONDITION else replace(entry, group=group.name) for entry in found if entry.is_listed]
    rows = {member.name: row for row, member in enumerate(group.members)}
    findings = tuple(sorted(dict.fromkeys(listed), key=lambda finding: (_urgency(finding), rows.get(finding.node, 0))))
    return replace(
        group,
        findings=findings,
        members=tuple(_with_health(member, findings) for member in group.members),
        warnings=tuple(finding.line for finding in merged(findings) if finding.is_warning),
    )


def _urgency(finding: Finding) -> tuple[bool, bool, bool, int]:
    return not finding.degrades, not finding.is_pending, not finding.is_warning, _RANKS.get(finding.source, len(_RANKS))


def _derived(group: GroupStatus) -> Iterator[Finding]:
    if group.current_blocking:
        yield fault(Source.GROUP, "failover_blocked", group.blocking[0])
    overdue = {finding.subject for finding in group.findings if finding.name == WRONG_ROUTE}
    for member in group.members:
        if member.problem:
            yield fault(Source.MEMBER, "member_unhealthy", member.problem, member.name, member.name)
        for vip in member.routes:
            if vip.state is VipState.CONFLICT and vip.name != _missing_vip(member, group):
                yield fault(Source.ROUTE, "vip_conflict", vip.sentence, vip.name, member.name).as_unknown(is_pending=False)
        for route in member.signposts:
            if route.here and route.sentence:
                yield warning(Source.ROUTE, "route_warning", f"{route.name}: {route.sentence}", route.name, member.name)
            elif not route.here and member.name == group.leader and member.is_reachable and route.name not in overdue:
                yield route.as_fault(member.name).as_unknown(is_pending=True)


def _missing_vip(member: MemberStatus, group: GroupStatus) -> str | None:
    """Return the VIP whose state makes a leader unhealthy, and is therefore reported already."""
    if member.name != group.leader or member.healthy or group.writes is None or not group.writes.taken:
        return None
    return next((vip.name for vip in member.routes if vip.state is not VipState.PRESENT), None)


def _with_health(member: MemberStatus, findings: Iterable[Finding]) -> MemberStatus:
    if member.problem:
        return replace(member, summary=DIVERGED) if member.is_kept_read_only else member
    own = [finding for finding in findings if finding.node == member.name and finding.degrades and _is_about_its_node(finding)]
    labels = dict.fromkeys(finding.name.replace("_", " ") for finding in own)
    return replace(member, healthy=False, problem=caution_of(own), summary=", ".join(labels)) if own else member


# ------------------------------------------------------------------ as text


def alike(findings: Iterable[Finding]) -> list[list[Finding]]:
    """Group the findings that several nodes have in common. A precondition's sentence names its node, and its subject may."""
    groups: dict[tuple[str, ...], list[Finding]] = {}
    for finding in findings:
        topic = finding.subject.removesuffix(finding.node) if finding.source == Source.PRECONDITION else finding.sentence
        identity = finding.name, finding.group, topic, finding.state, finding.severity, finding.consequence, finding.remedy
        groups.setdefault(identity, []).append(finding)
    return list(groups.values())


def as_one(findings: Sequence[Finding]) -> Finding:
    """Return the first of these alike findings, with a sentence that names the nodes of all."""
    first = findings[0]
    if _is_about_its_node(first):
        return replace(first, sentence=f"{_nodes(findings)}: {first.sentence}")
    others = [finding for finding in findings if finding.sentence != first.sentence]
    return replace(first, sentence=f"{first.sentence} (also on {_nodes(others)})") if others else first


def merged(findings: Iterable[Finding]) -> list[Finding]:
    """Return the findings for display: each once, with the names of its nodes."""
    return list({(finding.group, finding.state, finding.line): finding for finding in map(as_one, alike(findings))}.values())


def problem_lines(findings: Iterable[Finding], cause: Finding | None) -> tuple[str, ...]:
    """Return the lines for the faults and wrong routes that the members' rows do not show, except the verdict's `cause`."""
    faults = (finding for finding in merged(findings) if finding.degrades or (finding.source == Source.ROUTE and not finding.is_warning))
    stated = None if cause is None else (cause.key, cause.node)
    return tuple(
        finding.line for finding in faults if finding.source not in (Source.GROUP, Source.MEMBER) and (finding.key, finding.node) != stated
    )


def _is_about_its_node(finding: Finding) -> bool:
    return finding.severity == Severity.CRITICAL and finding.source not in (Source.GROUP, Source.PRECONDITION, Source.SITE)


def _nodes(findings: Iterable[Finding]) -> str:
    return ", ".join(dict.fromkeys(finding.node for finding in findings))
