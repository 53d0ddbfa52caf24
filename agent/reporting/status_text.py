"""The parts of the status document as text, for the command line and the web UI alike. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.decision.blocker import Blocker
from agent.decision.findings import Source
from agent.decision.forecast import PAUSED
from agent.decision.group import FenceLayer
from agent.decision.view import ServiceState
from agent.reporting.findings import merged, problem_lines
from agent.reporting.orders import progress_text
from agent.reporting.remedies import remedies
from agent.reporting.status import (
    GroupStatus,
    HaStatus,
    Level,
    MemberStatus,
    Role,
    SentinelStatus,
    SiteStatus,
    StatusDocument,
    SyncWaitStatus,
)
from agent.reporting.traffic_status import SideStatus, TrafficStatus
from agent.reporting.verdict import error_line
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed

NO_VALUE = "-"
IN_TRANSIT_BYTES = 64 << 10

Line = tuple[str, str]
"""A text and its `Level`, or an empty string if it is neutral."""


def node_problems(document: StatusDocument, *, details: bool = False) -> Iterator[str]:
    """Yield the problems of the reporting node itself. With `details`, the coordinator and the watchdog have their own lines."""
    if not details and not document.coordination.up:
        yield f"{document.node} cannot reach the coordinator ({document.coordination.description})"
    if not details and document.watchdog is not None and not document.watchdog.alive:
        yield watchdog_down_text(document)
    yield from document.state_problems
    if not document.groups:
        yield from (result.line for result in document.preconditions if result.defeats_failover or result.is_warning)


def watchdog_down_text(document: StatusDocument) -> str:
    remedy = remedies(in_container=document.in_container).watchdog_down_here.format(node=document.node)
    return f"the watchdog is not responding, so this node cannot be the primary. {remedy}"


def problems(group: GroupStatus, verdict_text: str) -> Iterator[str]:
    """Yield all problems except those that `verdict_text` already names."""
    if group.paused and (group.verdict is None or (group.verdict.level is not Level.FAIR and PAUSED not in verdict_text)):
        yield f"{PAUSED}, so automatic failover is off"
    if group.lost_site is not None:  # all other problems are consequences of the lost site
        return
    repeated = _repeated_reasons(group)
    blocking = group.current_blocking
    for reason in blocking[:1] if Blocker.WENT_BACK in group.blockers else blocking:  # the others rest on outdated data
        if reason not in verdict_text and reason not in repeated:
            yield f"failover is not possible; {reason}"
    yield from group.problems if verdict_text else problem_lines(group.findings, None)
    for subject, fault in _faults(group):
        if fault not in verdict_text:
            yield f"{subject}: {fault}" if subject else fault


def _repeated_reasons(group: GroupStatus) -> set[str]:
    """Return the reasons against a failover that need not be printed, because another line already states them.

    These are the pause, and the reasons about individual members that the "no failover candidate" line already summarises.
    """
    summarised = {member for reason in group.reasons if reason.blocker == Blocker.NO_HEIR for member in reason.members}
    return {
        reason.sentence
        for reason in group.reasons
        if reason.blocker == Blocker.PAUSED or (reason.blocker != Blocker.NO_HEIR and summarised.intersection(reason.members))
    }


def _faults(group: GroupStatus) -> Iterator[tuple[str, str]]:
    """Yield this node's problems with replication and fencing, as a subject and a message."""
    if group.sync_wait is not None:
        yield "", _sync_wait(group.sync_wait)
    missing = sorted(set(group.fences.required) - set(group.fences.standing))
    if missing and not group.paused:  # a pause removes the fences on purpose
        yield "required fencing is not in place", ", ".join(missing)
    if group.fences.refused:
        yield "the watchdog could not be armed", group.fences.refused
    if group.fences.kernel_problem and FenceLayer.KERNEL in group.fences.required:
        yield "the kernel fence is not armed", group.fences.kernel_problem


def _sync_wait(wait: SyncWaitStatus) -> str:
    if wait.is_indefinite:
        return f"commits have been waiting for {' or '.join(wait.standbys) or 'a synchronous standby'} for {wait.silent_s:.1f} s"
    removal_time = f"in {wait.left_s:.1f} s" if wait.left_s else "as soon as the coordinator commits the change"
    return (
        f"no response from synchronous standby {', '.join(wait.standbys)} for {wait.silent_s:.1f} s; it leaves the sync set {removal_time}"
    )


def detail_items(group: GroupStatus) -> Iterator[str]:
    yield f"leader {group.leader or 'none'}"
    yield f"epoch {NO_VALUE if group.epoch is None else group.epoch}"
    if group.sentinels:
        yield from (_sentinel(sentinel) for sentinel in group.sentinels)
        return
    yield _lease(group)
    vote_count = sum(vote.counts for vote in group.votes)
    yield f"failover votes {vote_count} of {NO_VALUE if group.votes_needed is None else group.votes_needed} required"
    kernel_fence_note = f" (no kernel fence: {group.fences.kernel_problem})" if group.fences.kernel_problem else ""
    yield f"fencing {'+'.join(group.fences.standing) or 'none'}{kernel_fence_note}"
    if group.failsafe.absence:
        yield f"failsafe mode unavailable ({group.failsafe.absence})"
    if group.failsafe.promised_epoch is not None:
        yield f"failsafe acknowledgement given for epoch {group.failsafe.promised_epoch}"
    sync_set = "" if group.sync_set is None else f"sync set: {', '.join(group.sync_set) or 'empty'}"
    notes = "; ".join(filter(None, (sync_set, group.durability_note)))
    yield f"{group.durability} ({notes})" if notes else group.durability


def _sentinel(sentinel: SentinelStatus) -> str:
    tilt = " in TILT" if sentinel.tilted else ""
    return f"Sentinel {sentinel.name}{tilt} {f'reports master {sentinel.master}' if sentinel.answers else 'is unreachable'}"


def _lease(group: GroupStatus) -> str:
    if group.lease_remaining_s is not None:
        failsafe_note = (
            f" in failsafe mode ({group.failsafe.promises} acknowledgements, {group.failsafe.needed} required)"
            if group.failsafe.active
            else ""
        )
        return f"lease expires in {group.lease_remaining_s:.1f} s{failsafe_note}"
    return "no lease seen" if group.lease_moved_s is None else f"lease renewed {group.lease_moved_s:.1f} s ago"


def lag_text(member: MemberStatus) -> str:
    """Return the replication lag, or "" if there is none or the member's current position is unknown."""
    if not member.lag_bytes or not is_running(member) or not member.is_reachable:
        return ""
    delay = f", {member.lag_s:.0f} s" if member.lag_s is not None and member.lag_s >= 1 else ""
    return f"{size_text(member.lag_bytes)}{delay}"


def replay_lag_text(member: MemberStatus) -> str:
    """Return the replay lag, or "" for the small amount that is always in transit."""
    return size_text(member.replay_lag_bytes) if member.replay_lag_bytes and member.replay_lag_bytes > IN_TRANSIT_BYTES else ""


def routing_names(member: MemberStatus) -> Iterator[str]:
    """Yield the names of the VIPs and endpoints that point to the member."""
    yield from (route.name for route in member.routes if route.present)
    yield from (endpoint.name for endpoint in member.signposts if endpoint.here)


def remarks(group: GroupStatus, verdict_text: str, *, details: bool = False) -> Iterator[Line]:
    """Yield the members' errors that `verdict_text` does not name, the warnings, and what operators have requested."""
    for member in group.members:
        if member.last_error and (line := error_line(member.name, member.last_error)) not in verdict_text:
            yield line, Level.BAD
        if member.is_kept_read_only and (line := f"{member.name}: {member.problem}") not in verdict_text:
            yield line, Level.BAD
        if member.rebuild is not None:
            yield f"{member.name} is being rebuilt: {progress_text(member.rebuild)}", ""
        for client in member.strangers:
            yield f"{member.name} also replicates to {client}, which is not a member and never synchronous", ""
    yield from ((f"warning: {warning}", Level.FAIR) for warning in group.warnings)
    yield from ((finding.note, "") for finding in merged(group.findings) if details and finding.note and finding.source != Source.ROUTE)
    for name in group.left_out:
        yield f"{name} was assumed down in a recovery, and does not vote until its agent is back", Level.FAIR
    for order in group.orders:
        yield f"in progress: {order.command}, ordered by {order.who}: {order.why or 'no reason given'}", ""
    for intent in group.intents:
        target = f" to {intent.node}" if intent.node else ""
        yield f"pending {intent.kind}{target}, requested by {intent.who} {intent.age_s:.0f} s ago: {intent.why or 'no reason given'}", ""


def site_lag(site: SiteStatus) -> str:
    if site.lag_s is None or site.is_active:
        return ""
    lag = format_elapsed(site.lag_s)
    return f"up to {lag} behind" if site.lag_bytes is None else f"{lag} and {size_text(site.lag_bytes)} behind"


def role_of(group: GroupStatus, member: MemberStatus) -> str:
    if member.role is not Role.STANDBY:
        return member.role.value
    role = "replica" if group.engine in {"redis", "sentinel"} else "standby"
    return f"sync {role}" if member.name in (group.sync_set or ()) else role


def position_of(member: MemberStatus, engine: str) -> dict[str, str]:
    """Return the parts of the member's position as the server itself prints them. `position_text` is `TIMELINE/HIGH/LOW`."""
    timeline, _, lsn = ((member.position_text or "") if is_running(member) else "").partition("/")
    if engine in {"redis", "sentinel"}:
        high, _, low = lsn.partition("/")
        return {"Offset": str(int(high, 16) << 32 | int(low, 16)) if low else ""}
    return {"TL": timeline, "LSN": lsn} if engine == "postgres" else {}


def is_running(member: MemberStatus) -> bool:
    """Return whether the server runs. A stopped server may report only its last checkpoint, which would look like lost data."""
    return member.state is not ServiceState.DOWN


def cloudspace_lines(ha: HaStatus) -> Iterator[Line]:
    """Yield a line with the state of the Kubernetes clusters in `ha`, then a line for each unexpected difference between them."""
    cloudspaces = [cloudspace for cloudspace in (ha.primary, ha.secondary) if cloudspace is not None]
    clusters = []
    for cloudspace, role, count in zip(cloudspaces, ("primary", "secondary"), (*ha.available_nodes, None, None), strict=False):
        name = (cloudspace.cloudspace_name or f"{role} cluster") + (f" ({cloudspace.region})" if cloudspace.region else "")
        nodes = "node count unknown" if count is None else f"{count} node{'' if count == 1 else 's'} ready"
        clusters.append(f"{name}: {nodes}")
    yield f"HA {'enabled' if ha.enabled else 'disabled'}. {'. '.join(clusters)}", ""
    yield from ((difference, Level.FAIR) for difference in ha.differences)


def split_mode(split: TrafficStatus) -> str:
    if split.job:
        return f"rollout {split.job} is running"
    if split.is_balanced:
        return "balance is overridden" if split.is_overridden else "follows the checks"
    return f"{split.active} is active" if split.active else "the coordinator has not answered yet"


def side_text(side: SideStatus) -> str:
    """Return the side's health, and its last rollout."""
    health = "healthy again, returning in steps" if side.is_recovering else "healthy"
    if not side.is_healthy:
        health = f"{'unknown' if side.is_healthy is None and not side.is_unreachable else 'unhealthy'} ({side.sentence})"
    last = side.last_rollout
    return health if last is None else f"{health}; last rollout: {last.why or last.job}{f' ({last.outcome})' if last.outcome else ''}"
