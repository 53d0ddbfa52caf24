"""Combines what the nodes have seen of the application's route. Reported only; no rule reads it. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.lease import LeaseState
from agent.decision.preconditions import ClientReport
from agent.decision.view import ServiceState, View
from agent.toolkit.instant import Instant


def running_leader(view: View, now: Instant) -> str | None:
    """Return the holder of the lease, if it reports that it is the primary."""
    record = view.lease.record
    member = None if record is None or record.state is not LeaseState.HELD else view.members.get(record.holder)
    return member.name if member and member.state is ServiceState.PRIMARY and is_fresh(member, view.group.renew_s, now) else None


def client_reports(view: View, now: Instant) -> dict[str, ClientReport | None]:
    """Return the report of each reachable node, or None if it does not try the `client`."""
    return {
        name: None if member.preconditions is None else member.preconditions.client
        for name, member in view.members.items()
        if name in view.group.nodes and is_fresh(member, view.group.renew_s, now)
    }


def is_route_confirmed(view: View, reports: Mapping[str, ClientReport | None]) -> bool:
    """Return whether the application's connection has reached the primary of this epoch.

    One node is enough, because the others may not be admitted. But the leader reaches its own VIP without the network, so it is enough
    only if no standby in its site finds the route broken. A route that is only sometimes right is never confirmed.
    """
    record = view.lease.record
    if record is None or any(report and report.epoch == record.epoch and report.is_split for report in reports.values()):
        return False
    reached = {name for name, report in reports.items() if report and report.epoch == record.epoch and not report.problem}
    if reached != {record.holder}:
        return bool(reached)
    nearby = (reports.get(name) for name in view.group.members if view.group.site_of(name) == view.group.site_of(record.holder))
    return all(report is None or (report.epoch == record.epoch and not report.is_route_broken) for report in nearby)
