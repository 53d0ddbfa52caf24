"""Plans the switchover of one group to a site, from the group's status and the plan of a recovery there. No I/O is done."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.blocker import Blocker
from agent.decision.view import ServiceState
from agent.reporting.orders import PlanStatus
from agent.reporting.status import GroupStatus, MemberStatus
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed

MAX_LAG_S = 3.0


def running_primary(status: GroupStatus) -> str | None:
    """Return the leader if it is known to run the primary under a valid lease, and None otherwise."""
    if {Blocker.BLIND, Blocker.WENT_BACK, Blocker.NO_LEASE} & {*status.blockers}:
        return None
    running = {member.name for member in status.members if member.state is ServiceState.PRIMARY and member.is_reachable}
    return status.leader if status.leader in running else None


def switchover_plan(status: GroupStatus, recovery: PlanStatus, site_nodes: set[str], *, is_order: bool) -> PlanStatus:
    """Return the plan for a switchover to the site that consists of `site_nodes`.

    `recovery` is the plan for a recovery into that site. It names the site's best candidate, if there is one, even if the recovery itself
    would be refused.
    """
    if status.paused:
        return _refused(recovery, f"the group is paused. Run `quorate resume {status.name}` first")
    if running_primary(status) is None:
        return _refused(recovery, "no primary is reachable, and a switchover needs one. See: quorate status")
    if is_order and not recovery.refusal and recovery.loss is not None:
        return _refused(recovery, f"a switchover must lose nothing, but {recovery.loss.sentence}. See: quorate status")
    node = next((candidate for candidate in status.heirs if candidate in site_nodes and not is_order), recovery.node)
    for finding in status.findings if node else ():
        if (finding.defeats_failover and finding.member == node) or finding.forbids_change(status.leader, node):
            return _refused(recovery, finding.refusal)
    target = next((member for member in status.members if member.name == node), None)
    if target is not None and (obstacle := target.switchover_obstacle or _lag_obstacle(status, target)):
        return _refused(recovery, obstacle)
    if is_order or not recovery.node:
        return replace(recovery, warnings=(*recovery.warnings, *status.warnings))
    problem = next((member.problem for member in status.members if member.name == node and node not in status.heirs), "")
    steps = (f"Stop the primary on {status.leader} cleanly. Clients are disconnected.", f"Promote {node}.")
    refusal = problem and f"{node} cannot be promoted ({problem})"
    return PlanStatus(recovery.command, refusal, steps, status.warnings, None, needs_acceptance=False, token="", node=node)


def _lag_obstacle(status: GroupStatus, target: MemberStatus) -> str:
    """Return why the target may not catch up while the primary stops.

    The lag in bytes counts only if that in time is unknown, because the heartbeats of a busy group are always far apart.
    """
    if status.max_lag_bytes is None or target.state is not ServiceState.STANDBY:
        return ""
    if not target.receiving:
        return f"{target.name} is not replicating from the primary. See: quorate status {status.name}"
    if target.lag_s is not None:
        is_behind = target.lag_s - (target.heartbeat_age_s or 0.0) > MAX_LAG_S
    else:
        is_behind = (target.lag_bytes or 0) > status.max_lag_bytes
    if not is_behind:
        return ""
    size = size_text(target.lag_bytes or 0)
    lag = size if target.lag_s is None else f"{format_elapsed(target.lag_s)} and {size}"
    return f"{target.name} is {lag} behind, and clients would have to wait for it. Try again when it has caught up"


def _refused(plan: PlanStatus, refusal: str) -> PlanStatus:
    return replace(plan, refusal=refusal, retry_after_s=None, suggested=None)
