"""Renders the status document and the history for a terminal. Each group's problems come first."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from agent.cli.views.traffic_view import traffic_lines
from agent.coordination.history import LEADER_CHANGES, PAUSES, WITHOUT_DOWNTIME, HistoryEntry, HistoryReason
from agent.decision.blocker import Blocker
from agent.decision.findings import Source
from agent.decision.forecast import PAUSED
from agent.decision.group import FenceLayer
from agent.decision.situation import Situation
from agent.decision.view import ServiceState
from agent.reporting.backup_status import BackupStatus
from agent.reporting.findings import merged, problem_lines
from agent.reporting.job_status import JobOutcome, JobsStatus
from agent.reporting.orders import progress_text
from agent.reporting.remedies import remedies
from agent.reporting.status import (
    CheckStatus,
    GroupStatus,
    HaStatus,
    Level,
    MemberStatus,
    OtherNode,
    RemediationsStatus,
    Role,
    SentinelStatus,
    SiteStatus,
    StatusDocument,
    SyncWaitStatus,
    WatchdogStatus,
)
from agent.reporting.verdict import error_line
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed

COLOURS = {"healthy": "green", "degraded": "yellow", "unhealthy": "red", "unknown": "yellow"}
GATE_COLOURS = {"open": "green", "closed": "red", "unknown": "yellow"}
LEVEL_COLOURS = {Level.GOOD: "bold green", Level.FAIR: "bold yellow", Level.BAD: "bold red", Level.UNKNOWN: "bold yellow"}
NO_VALUE = "-"
IN_TRANSIT_BYTES = 64 << 10
STALE_REPORT_S = 30.0
"""The age from which another node's check results are marked as old. The web UI uses the same value."""
MIN_MESSAGE_WIDTH = 30
"""The width reserved for a message column. Less important columns are dropped to keep it free."""


def render(
    document: StatusDocument,
    selected_group: str | None = None,
    *,
    columns: int = 200,
    details: bool = False,
    histories: Mapping[str, Sequence[HistoryEntry]] | None = None,
) -> RenderableType:
    """Render the whole document, or one group of it.

    `details` adds the lease, votes and fencing. `histories` is used to show who paused a group.
    """
    parts: list[RenderableType] = []
    if details:
        parts.append(_headline(document))
        if document.watchdog is not None:
            parts.append(_watchdog(document, document.watchdog))
    parts += [Text(f"! {problem}", "red") for problem in _node_problems(document, details=details)]
    for group in (group for group in document.groups if selected_group in (None, group.name)):
        pause = _pause_text((histories or {}).get(group.name, ()), document.wall_s) if group.paused else ""
        _start_section(parts)
        parts += _group(group, columns, pause, details=details)
        parts += _backups(document.backups, group.name)
        parts += _jobs(document.jobs, group.name, document.wall_s)
    for split in document.traffic if selected_group is None else ():
        _start_section(parts)
        parts += [Text(line, "red" if is_problem else "") for line, is_problem in traffic_lines(split)]
        parts += _jobs(document.jobs, split.name, document.wall_s)
    if selected_group is None and document.gates:
        _start_section(parts)
        parts.append(_gates(document))
    if selected_group is None and document.ha is not None:
        parts += [Text(line) for line in _cloudspaces(document.ha)]
    silenced = {silence.check for silence in document.silences}
    if selected_group is None and document.checks:
        _start_section(parts)
        parts += _checks(document.checks, silenced, columns, document.node if document.others else "", details=details)
    if selected_group is None:
        parts += _other_node_checks(document.others, silenced)
        parts += [Text(f"{silence.check} is {silence.describe(document.wall_s)}", "yellow") for silence in document.silences]
        parts += _remediations(document.remediations, document.wall_s)
    return Group(*(parts or [Text(f"{document.node} has no groups and no checks")]))


def _start_section(parts: list[RenderableType]) -> None:
    """Append a blank line, unless this is the first section."""
    if parts:
        parts.append(Text(""))


def _node_problems(document: StatusDocument, *, details: bool) -> Iterator[str]:
    """Yield the problems of the reporting node itself."""
    if not details and not document.coordination.up:
        yield f"{document.node} cannot reach the coordinator ({document.coordination.description})"
    if not details and document.watchdog is not None and not document.watchdog.alive:
        yield _watchdog_down_text(document)
    yield from document.state_problems
    if not document.groups:
        yield from (result.line for result in document.preconditions if result.defeats_failover or result.is_warning)


def _headline(document: StatusDocument) -> Text:
    coordination = document.coordination
    line = Text(f"node {document.node}, quorate {document.version}, coordinator ")
    line.append("reachable" if coordination.up else "UNREACHABLE", "green" if coordination.up else "bold red")
    return line.append(f" ({coordination.description})")


def _watchdog_down_text(document: StatusDocument) -> str:
    remedy = remedies(in_container=document.in_container).watchdog_down_here.format(node=document.node)
    return f"the watchdog is not responding, so this node cannot be the primary. {remedy}"


def _watchdog(document: StatusDocument, watchdog: WatchdogStatus) -> Text:
    """Render which protections the watchdog process has, and which it was denied."""
    if not watchdog.alive:
        return Text(_watchdog_down_text(document), "bold red")
    return Text(f"watchdog (PID {watchdog.pid}): " + "; ".join(_protection(name, state) for name, state in watchdog.protections.items()))


def _protection(name: str, state: str) -> str:
    if state == "yes":
        return name
    return f"{name} ({state.removeprefix('yes, ')})" if state.startswith("yes") else f"no {name} ({state})"


def _pause_text(entries: Sequence[HistoryEntry], wall_s: float) -> str:
    """Return who paused the group, when and why, or "" if the history does not record it."""
    last = next((entry for entry in reversed(entries) if entry.reason in PAUSES), None)
    if last is None or last.reason is not HistoryReason.PAUSED:
        return ""
    return f"paused {format_elapsed(max(0.0, wall_s - last.ended_wall_s))} ago by {last.sentence}"


def _group(group: GroupStatus, columns: int, pause: str, *, details: bool) -> Iterator[RenderableType]:
    yield from _verdict(group, pause)
    if details or group.situation != Situation.NOT_ADMITTED:  # such an agent knows nothing about the group
        yield from _group_body(group, columns, details=details)


def _group_body(group: GroupStatus, columns: int, *, details: bool) -> Iterator[RenderableType]:
    verdict_text = "" if group.verdict is None else group.verdict.why
    yield from (Text(f"  ! {problem}", "red") for problem in _problems(group, "" if details else verdict_text))
    if details:
        yield Text(f"  {group.sentence} (state: {group.situation})")
        yield Text("  " + ", ".join(_detail_items(group)))
    yield _members(group, columns)
    yield from _sites(group.sites)
    yield from _readiness(group)
    for member in group.members:
        if member.last_error and (line := error_line(member.name, member.last_error)) not in verdict_text:
            yield Text(f"  {line}", "red")
        if member.is_kept_read_only and (line := f"{member.name}: {member.problem}") not in verdict_text:
            yield Text(f"  {line}", "red")
        if member.rebuild is not None:
            yield Text(f"  {member.name} is being rebuilt: {progress_text(member.rebuild)}")
        for client in member.strangers:
            yield Text(f"  {member.name} also replicates to {client}, which is not a member and never synchronous")
    yield from (Text(f"  warning: {warning}", "yellow") for warning in group.warnings)
    yield from (
        Text(f"  {finding.note}") for finding in merged(group.findings) if details and finding.note and finding.source != Source.ROUTE
    )
    for name in group.left_out:
        yield Text(f"  {name} was assumed down in a recovery, and does not vote until its agent is back", "yellow")
    for order in group.orders:
        yield Text(f"  in progress: {order.command}, ordered by {order.who}: {order.why or 'no reason given'}")
    for intent in group.intents:
        target = f" to {intent.node}" if intent.node else ""
        yield Text(
            f"  pending {intent.kind}{target}, requested by {intent.who} {intent.age_s:.0f} s ago: {intent.why or 'no reason given'}"
        )


def _readiness(group: GroupStatus) -> Iterator[Text]:
    if group.readiness is not None and group.readiness.sentence:
        yield Text(f"  {group.readiness.sentence}", "green" if group.readiness.is_ready else "")


def _verdict(group: GroupStatus, pause: str) -> Iterator[RenderableType]:
    """Yield the headline that an operator who was just paged must see first, and what to do."""
    verdict = group.verdict
    if verdict is None:  # the status comes from an older agent
        yield Text(f"{group.name}: {group.sentence} (state: {group.situation})", "bold")
        return
    yield Text(verdict.sentence, LEVEL_COLOURS[verdict.level])
    why_lines = verdict.why_lines or (verdict.why,)
    yield from (Text(f"  {line}") for line in (*why_lines, pause) if line)
    for step in (verdict.step, verdict.alternative):
        if step.words:
            separator = ":\n    " if step.note else ": "  # an override is long, and must not be wrapped
            yield Text(f"  {step.words}").append(f"{separator}{step.command}" if step.command else "", "bold")
        if step.note:
            yield Text(f"  {step.note}", "yellow")


def _problems(group: GroupStatus, verdict_text: str) -> Iterator[str]:
    """Yield all problems except those that `verdict_text` already names."""
    if group.paused and (group.verdict is None or (group.verdict.level is not Level.FAIR and PAUSED not in verdict_text)):
        yield f"{PAUSED}, so automatic failover is off"
    if group.lost_site is not None:  # all other problems are consequences of the lost site
        return
    repeated = _repeated_reasons(group)
    for reason in group.blocking[:1] if Blocker.WENT_BACK in group.blockers else group.blocking:  # the others rest on outdated data
        if reason not in verdict_text and reason not in repeated:
            yield f"failover is blocked; {reason}"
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


def _detail_items(group: GroupStatus) -> Iterator[str]:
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


def _members(group: GroupStatus, columns: int) -> Table:
    """Return a table with each member's name, role and health, followed by as many optional columns as fit."""
    site_order = {site.name: index for index, site in enumerate(group.sites)}
    group = replace(group, members=tuple(sorted(group.members, key=lambda member: site_order.get(member.site, 0))))
    rows = group.members
    optional_columns: dict[str, tuple[str, ...]] = {
        "Lag": tuple(_lag_text(member) for member in rows),
        "Replay lag": tuple(_replay_lag_text(member) for member in rows),
        "Routing": tuple(", ".join(_routing_names(member)) for member in rows),
        "Upstream": tuple(member.upstream if member.receiving and member.upstream else "" for member in rows),
        "Last seen": tuple("never" if member.heartbeat_age_s is None else f"{member.heartbeat_age_s:.1f} s ago" for member in rows),
        **_positions(group),
    }
    roles = [_role(group, member) for member in rows]
    titles, *names = _name_columns(rows)
    names_width = sum(2 + max(map(len, column)) for column in zip(titles, *names, strict=True))
    shown_titles = _fitting_columns(optional_columns, columns - names_width - 4 - max(map(len, roles), default=0) - MIN_MESSAGE_WIDTH)
    table = Table(f"  {titles[0]}", *titles[1:], "Role", "Health", *shown_titles, box=None, pad_edge=False)
    for index, member in enumerate(rows):
        health = Text("healthy", "green") if member.healthy else Text(member.summary or member.problem, "red")
        role = Text(roles[index], "bold" if member.role is Role.LEADER else "")
        table.add_row(
            f"  {names[index][0]}", *names[index][1:], role, health, *(optional_columns[title][index] or NO_VALUE for title in shown_titles)
        )
    return table


def _name_columns(members: Sequence[MemberStatus]) -> list[tuple[str, ...]]:
    """Return the rows of the leading columns (site and member), starting with a row of titles."""
    if not any(member.site for member in members):
        return [("Member",), *((member.name,) for member in members)]
    return [("Site", "Member"), *((member.site, member.name) for member in members)]


def _sites(sites: Sequence[SiteStatus]) -> Iterator[Text]:
    if sites:
        yield Text(f"  Sites: {', '.join(f'{site.name} ({_site_state(site)})' for site in sites)}")


def _site_state(site: SiteStatus) -> str:
    """Describe the state of a site, in the same wording as the web UI."""
    labels = ["active"] * site.is_active + ["unreachable"] * (not site.is_reachable)
    if site.lag_s is not None and not site.is_active:
        lag = format_elapsed(site.lag_s)
        labels.append(f"up to {lag} behind" if site.lag_bytes is None else f"{lag} and {size_text(site.lag_bytes)} behind")
    return ", ".join(labels) or "reachable"


def _role(group: GroupStatus, member: MemberStatus) -> str:
    if member.role is not Role.STANDBY:
        return member.role.value
    role = "replica" if group.engine in {"redis", "sentinel"} else "standby"
    return f"sync {role}" if member.name in (group.sync_set or ()) else role


def _positions(group: GroupStatus) -> dict[str, tuple[str, ...]]:
    """Return columns with each member's position as the server itself prints it. `position_text` is `TIMELINE/HIGH/LOW`."""
    parts = [((member.position_text or "") if _is_running(member) else "").partition("/") for member in group.members]
    if group.engine == "redis":
        halves = [lsn.partition("/") for _, _, lsn in parts]
        return {"Offset": tuple(str(int(high, 16) << 32 | int(low, 16)) if low else "" for high, _, low in halves)}
    if group.engine == "postgres":
        return {"TL": tuple(timeline for timeline, _, _ in parts), "LSN": tuple(lsn for _, _, lsn in parts)}
    return {}


def _is_running(member: MemberStatus) -> bool:
    """Return whether the server runs. A stopped server may report only its last checkpoint, which would look like lost data."""
    return member.state is not ServiceState.DOWN


def _fitting_columns(optional_columns: Mapping[str, Sequence[str]], remaining_width: int) -> list[str]:
    """Return the titles of the columns that fit into the remaining width, in order. Empty columns are left out."""
    titles = []
    for title, texts in optional_columns.items():
        width = 2 + max(len(text) for text in (title, *texts))
        if any(texts) and width <= remaining_width:
            titles.append(title)
            remaining_width -= width
    return titles


def _lag_text(member: MemberStatus) -> str:
    """Return the replication lag, or "" if there is none or the member's current position is unknown."""
    if not member.lag_bytes or not _is_running(member) or not member.is_reachable:
        return ""
    delay = f", {member.lag_s:.0f} s" if member.lag_s is not None and member.lag_s >= 1 else ""
    return f"{size_text(member.lag_bytes)}{delay}"


def _replay_lag_text(member: MemberStatus) -> str:
    """Return the replay lag, or "" for the small amount that is always in transit."""
    return size_text(member.replay_lag_bytes) if member.replay_lag_bytes and member.replay_lag_bytes > IN_TRANSIT_BYTES else ""


def _routing_names(member: MemberStatus) -> Iterator[str]:
    """Yield the names of the VIPs and endpoints that point to the member."""
    yield from (route.name for route in member.routes if route.present)
    yield from (endpoint.name for endpoint in member.signposts if endpoint.here)


def _gates(document: StatusDocument) -> Table:
    table = Table("Gate", "State", "For", "Message", box=None, pad_edge=False)
    for gate in document.gates:
        duration = format_elapsed(document.wall_s - gate.since_wall_s)
        table.add_row(gate.name, Text(gate.state, GATE_COLOURS.get(gate.state, "")), duration, Text(gate.sentence))
    return table


def _cloudspaces(ha: HaStatus) -> Iterator[str]:
    """Yield a line with the state of the Kubernetes clusters in `ha`, then a line for each unexpected difference between them."""
    cloudspaces = [cloudspace for cloudspace in (ha.primary, ha.secondary) if cloudspace is not None]
    clusters = []
    for cloudspace, role, count in zip(cloudspaces, ("primary", "secondary"), (*ha.available_nodes, None, None), strict=False):
        name = (cloudspace.cloudspace_name or f"{role} cluster") + (f" ({cloudspace.region})" if cloudspace.region else "")
        nodes = "node count unknown" if count is None else f"{count} node{'' if count == 1 else 's'} ready"
        clusters.append(f"{name}: {nodes}")
    yield f"HA {'enabled' if ha.enabled else 'disabled'}. {'. '.join(clusters)}"
    yield from (f"  ! {difference}" for difference in ha.differences)


def _checks(
    checks: Iterable[CheckStatus], silenced: Collection[str], columns: int, node: str, *, details: bool
) -> Iterator[RenderableType]:
    """Yield a table of this node's checks that are not healthy, and a line that counts the healthy checks.

    With `details`, the table lists all checks. If `node` is not empty, the line with the count includes the node's name.
    """
    all_checks = tuple(checks)
    listed = tuple(check for check in all_checks if details or check.status != "healthy")
    healthy_count = len(all_checks) - len(listed)
    if listed:
        is_wide = columns >= 120
        table = Table("Check", "Status", *(("Type", "Level", "ms") if is_wide else ()), "Message", box=None, pad_edge=False)
        for check in sorted(listed, key=lambda check: check.name in silenced):
            extra_cells = (
                (check.kind, check.level, NO_VALUE if check.latency_s is None else f"{check.latency_s * 1000:.1f}") if is_wide else ()
            )
            status = (
                Text(f"silenced ({check.status})", "dim") if check.name in silenced else Text(check.status, COLOURS.get(check.status, ""))
            )
            table.add_row(check.name, status, *extra_cells, Text(check.sentence))
        yield table
    if healthy_count:
        other = "other " if listed else ""
        subject = "check is" if healthy_count == 1 else "checks are"
        location = f" on {node}" if node else ""
        yield Text(f"{healthy_count} {other}{subject} healthy{location}", "green")


def _other_node_checks(nodes: Iterable[OtherNode], silenced: Collection[str]) -> Iterator[RenderableType]:
    """Yield the checks on other nodes that are not healthy."""
    for node in nodes:
        age = f" (last reported {format_elapsed(node.heard_s)} ago)" if node.heard_s is not None and node.heard_s > STALE_REPORT_S else ""
        for check in node.checks:
            line = f"{check.name} on {node.name} has been {check.status} for {format_elapsed(check.for_s)}: {check.sentence}{age}"
            yield Text(f"silenced: {line}", "dim") if check.name in silenced else Text(f"! {line}", COLOURS.get(check.status, ""))


def _backups(statuses: Iterable[BackupStatus], group: str) -> Iterable[RenderableType]:
    for backup in (backup for backup in statuses if backup.group == group):
        if backup.status == "healthy":
            yield Text(f"backups: {backup.sentence}")
        else:
            yield Text(f"! backups are {backup.status}: {backup.sentence}", "red" if backup.status == "unhealthy" else "yellow")


def _jobs(jobs: JobsStatus, group: str, wall_s: float) -> Iterable[RenderableType]:
    """Yield the group's running job, and the backups and drills that have failed or are overdue."""
    for job in (job for job in jobs.open if job.subject == group):
        elapsed = format_elapsed(max(0.0, wall_s - job.started_wall_s))
        yield Text(
            f"* {job.kind} running for {elapsed}: {job.activity}. See: quorate job show {job.identity}", "yellow" if job.question else ""
        )
    for job_kind in (job_kind for job_kind in jobs.kinds if job_kind.subject == group and job_kind.needs_attention):
        if job_kind.has_failed and job_kind.last is not None and job_kind.last.outcome is JobOutcome.FAILED:
            yield Text(
                f"! the last {job_kind.kind} failed: {job_kind.last.sentence}. See: quorate job show {job_kind.last.identity}", "yellow"
            )
        else:
            yield Text(f"! the {job_kind.kind} is not succeeding. See: quorate job list {group} --kind {job_kind.kind}", "yellow")


def _remediations(status: RemediationsStatus | None, wall_s: float) -> Iterable[RenderableType]:
    """Yield the remediations that are running or waiting for approval, and whether remediation is paused."""
    if status is None:
        return
    if status.paused:
        yield Text(f"! remediations were paused by {status.paused}. To resume: quorate remediation resume", "yellow")
    for run in status.open:
        approval_hint = f". To approve: quorate remediation approve {run.identity}" if run.state == "asks" else ""
        elapsed = format_elapsed(max(0.0, wall_s - run.arrived_wall_s))
        yield Text(
            (f"! {run.remediation} on {run.node} (alert {run.alert}, {elapsed} ago): {run.sentence or run.label}{approval_hint}"),
            "yellow",
        )


# ------------------------------------------------------------------ history


def history(entries: Mapping[str, Sequence[HistoryEntry]], columns: int) -> Table:
    """Return a table of leader changes and pauses, newest last. On a narrow screen the least important columns are dropped."""
    rows = [(group, entry) for group, group_entries in entries.items() for entry in group_entries]
    optional_columns: dict[str, tuple[str, ...]] = {
        "Group": tuple(group if len(entries) > 1 else "" for group, _ in rows),
        "Previous": tuple(entry.previous_leader or NO_VALUE for _, entry in rows),
        "Data lost": tuple(_data_loss_text(entry) for _, entry in rows),
        "Epoch": tuple(str(entry.epoch) for _, entry in rows),
        "TL": tuple(NO_VALUE if entry.timeline is None else str(entry.timeline) for _, entry in rows),
    }
    leader_width = max(len(name) for name in ("Leader", *(entry.leader for _, entry in rows)))
    shown_titles = _fitting_columns(
        optional_columns, columns - leader_width - len("  2026-12-24 08:28:17  write stall  Downtime  ") - MIN_MESSAGE_WIDTH
    )
    table = Table("Time (UTC)", "Leader", "Event", "Downtime", *shown_titles, "Details", box=None, pad_edge=False)
    for index, (_, entry) in enumerate(rows):
        ended = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(entry.ended_wall_s))
        downtime = NO_VALUE if entry.reason in WITHOUT_DOWNTIME else f"{entry.duration_s:.2f} s"
        cells = (ended, entry.leader, _event(entry), downtime, *(optional_columns[title][index] for title in shown_titles))
        table.add_row(*cells, Text(entry.sentence))
    return table


EVENTS = {
    HistoryReason.FORMED: "bootstrap",
    HistoryReason.SWITCHOVER: "switchover",
    HistoryReason.PAUSED: "paused",
    HistoryReason.UNPAUSED: "resumed",
    HistoryReason.BACK: "write stall",
    HistoryReason.FAILOVER: "forced failover",
    HistoryReason.RECOVERED: "recovery",
    HistoryReason.LEASE_REWRITTEN: "recovery",
    HistoryReason.REINIT: "reinit",
}


def _event(entry: HistoryEntry) -> str:
    """Return the conventional term for the entry's reason. The entry's message distinguishes the kinds of failover."""
    return EVENTS.get(entry.reason, "re-elected" if entry.leader == entry.previous_leader else "failover")


def _data_loss_text(entry: HistoryEntry) -> str:
    if entry.reason not in (*LEADER_CHANGES, HistoryReason.REINIT) and not entry.lost_bytes:
        return NO_VALUE
    return "unknown" if entry.lost_bytes is None else size_text(entry.lost_bytes)
