"""Adds the check results, versions and addresses of the other nodes to the status document, so that any node can show them all."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.coordination.health_report import ReceivedHealthReport
from agent.reporting.status import MemberStatus, OtherCheck, OtherNode, StatusDocument
from agent.toolkit.instant import Instant


def with_report(node: OtherNode, received: ReceivedHealthReport | None, now: Instant) -> OtherNode:
    """Return `node` with its latest health report, unless that was written before this agent started."""
    if received is None or received.received_at is None:
        return node
    report = received.report
    checks = tuple(OtherCheck(name, c.status.value, c.for_s, c.sentence, c.severity, c.causes) for name, c in sorted(report.ill.items()))
    return replace(node, heard_s=received.age_s(now), version=report.version, healthy_checks=report.healthy_checks, checks=checks)


def with_hosts(document: StatusDocument, addresses: Mapping[str, str]) -> StatusDocument:
    """Return `document` with the address and the agent's version of each member of its groups."""
    versions = {document.node: document.version} | {node.name: node.version for node in document.others}

    def with_host(member: MemberStatus) -> MemberStatus:
        return replace(member, address=addresses.get(member.name, ""), agent_version=versions.get(member.name, member.agent_version))

    return replace(document, groups=tuple(replace(group, members=tuple(map(with_host, group.members))) for group in document.groups))
