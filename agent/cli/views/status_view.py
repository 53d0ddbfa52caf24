"""Renders the status document and the history for a terminal. Each group's problems come first."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from agent.cli.views.traffic_view import traffic_lines
from agent.coordination.history import LEADER_CHANGES, HistoryEntry, HistoryReason
from agent.decision.situation import Situation
from agent.reporting import status_text
from agent.reporting.backup_status import BackupStatus
from agent.reporting.history_text import downtime_text, event_of, open_pause
from agent.reporting.job_status import JobOutcome, JobsStatus
from agent.reporting.status import (
    CheckStatus,
    GroupStatus,
    Level,
    MemberStatus,
    OtherNode,
    RemediationsStatus,
    Role,
    SiteStatus,
    StatusDocument,
    WatchdogStatus,
)
from agent.reporting.status_text import NO_VALUE
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed

COLOURS = {"healthy": "green", "degraded": "yellow", "unhealthy": "red", "unknown": "yellow"}
GATE_COLOURS = {"open": "green", "closed": "red", "unknown": "yellow"}
LEVEL_COLOURS = {Level.GOOD: "bold green", Level.FAIR: "bold yellow", Level.BAD: "bold red", Level.UNKNOWN: "bold yellow"}
STYLES = {"": "", Level.FAIR: "yellow", Level.BAD: "red"}
STALE_REPORT_S = 30.0
"""The age from which another node's check results are marked as old."""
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
    parts += [Text(f"! {problem}", "red") for problem in status_text.node_problems(document, details=details)]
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
        parts += [Text(f"  ! {line}" if style else line) for line, style in status_text.cloudspace_lines(document.ha)]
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


def _headline(document: StatusDocument) -> Text:
    coordination = document.coordination
    line = Text(f"node {document.node}, quorate {document.version}, coordinator ")
    line.append("reachable" if coordination.up else "UNREACHABLE", "green" if coordination.up else "bold red")
    return line.append(f" ({coordination.description})")


def _watchdog(document: StatusDocument, watchdog: WatchdogStatus) -> Text:
    """Render which protections the watchdog process has, and which it was denied."""
    if not watchdog.alive:
        return Text(status_text.watchdog_down_text(document), "bold red")
    return Text(f"watchdog (PID {watchdog.pid}): " + "; ".join(_protection(name, state) for name, state in watchdog.protections.items()))


def _protection(name: str, state: str) -> str:
    if state == "yes":
        return name
    return f"{name} ({state.removeprefix('yes, ')})" if state.startswith("yes") else f"no {name} ({state})"


def _pause_text(entries: Sequence[HistoryEntry], wall_s: float) -> str:
    pause = open_pause(entries)
    return "" if pause is None else f"paused {format_elapsed(max(0.0, wall_s - pause.ended_wall_s))} ago by {pause.sentence}"


def _group(group: GroupStatus, columns: int, pause: str, *, details: bool) -> Iterator[RenderableType]:
    yield from _verdict(group, pause)
    if details or group.situation != Situation.NOT_ADMITTED:  # such an agent knows nothing about the group
        yield from _group_body(group, columns, details=details)


def _group_body(group: GroupStatus, columns: int, *, details: bool) -> Iterator[RenderableType]:
    verdict_text = "" if group.verdict is None else group.verdict.why
    yield from (Text(f"  ! {problem}", "red") for problem in status_text.problems(group, "" if details else verdict_text))
    if details:
        yield Text(f"  {group.sentence} (state: {group.situation})")
        yield Text("  " + ", ".join(status_text.detail_items(group)))
    yield _members(group, columns)
    yield from _sites(group.sites)
    yield from _readiness(group)
    yield from (Text(f"  {text}", STYLES[style]) for text, style in status_text.remarks(group, verdict_text, details=details))


def _readiness(group: GroupStatus) -> Iterator[Text]:
    if group.readiness is not None and group.readiness.sentence:
        yield Text(f"  {group.readiness.sentence}", "green" if group.readiness.is_ready else "")


def _verdict(group: GroupStatus, pause: str) -> Iterator[RenderableType]:
    """Yield the headline that an operator who was just paged must see first, and what to do."""
    verdict = group.verdict
    assert verdict is not None
    yield Text(verdict.sentence, LEVEL_COLOURS[verdict.level])
    why_lines = verdict.why_lines or (verdict.why,)
    yield from (Text(f"  {line}") for line in (*why_lines, pause) if line)
    for step in (verdict.step, verdict.alternative):
        if step.words:
            separator = ":\n    " if step.note else ": "  # an override is long, and must not be wrapped
            yield Text(f"  {step.words}").append(f"{separator}{step.command}" if step.command else "", "bold")
        if step.note:
            yield Text(f"  {step.note}", "yellow")


def _members(group: GroupStatus, columns: int) -> Table:
    """Return a table with each member's name, role and health, followed by as many optional columns as fit."""
    site_order = {site.name: index for index, site in enumerate(group.sites)}
    group = replace(group, members=tuple(sorted(group.members, key=lambda member: site_order.get(member.site, 0))))
    rows = group.members
    optional_columns: dict[str, tuple[str, ...]] = {
        "Lag": tuple(status_text.lag_text(member) for member in rows),
        "Replay lag": tuple(status_text.replay_lag_text(member) for member in rows),
        "Routing": tuple(", ".join(status_text.routing_names(member)) for member in rows),
        "Upstream": tuple(member.upstream if member.receiving and member.upstream else "" for member in rows),
        "Last seen": tuple("never" if member.heartbeat_age_s is None else f"{member.heartbeat_age_s:.1f} s ago" for member in rows),
        **_positions(group),
    }
    roles = [status_text.role_of(group, member) for member in rows]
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
    labels = ("active" * site.is_active, "unreachable" * (not site.is_reachable), status_text.site_lag(site))
    return ", ".join(filter(None, labels)) or "reachable"


def _positions(group: GroupStatus) -> dict[str, tuple[str, ...]]:
    positions = [status_text.position_of(member, group.engine) for member in group.members]
    return {title: tuple(position[title] for position in positions) for title in next(iter(positions), ())}


def _fitting_columns(optional_columns: Mapping[str, Sequence[str]], remaining_width: int) -> list[str]:
    """Return the titles of the columns that fit into the remaining width, in order. Empty columns are left out."""
    titles = []
    for title, texts in optional_columns.items():
        width = 2 + max(len(text) for text in (title, *texts))
        if any(texts) and width <= remaining_width:
            titles.append(title)
            remaining_width -= width
    return titles


def _gates(document: StatusDocument) -> Table:
    table = Table("Gate", "State", "For", "Message", box=None, pad_edge=False)
    for gate in document.gates:
        duration = format_elapsed(document.wall_s - gate.since_wall_s)
        table.add_row(gate.name, Text(gate.state, GATE_COLOURS.get(gate.state, "")), duration, Text(gate.sentence))
    return table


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
        downtime = downtime_text(entry) or NO_VALUE
        cells = (ended, entry.leader, event_of(entry), downtime, *(optional_columns[title][index] for title in shown_titles))
        table.add_row(*cells, Text(entry.sentence))
    return table


def _data_loss_text(entry: HistoryEntry) -> str:
    if entry.reason not in (*LEADER_CHANGES, HistoryReason.REINIT) and not entry.lost_bytes:
        return NO_VALUE
    return "unknown" if entry.lost_bytes is None else size_text(entry.lost_bytes)
