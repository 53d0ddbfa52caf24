"""How a status document looks in a terminal: one screen, what is wrong first in each group."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from agent.coordination.history import LED_ANEW, PAUSES, HistoryEntry
from agent.decision.group import FenceLayer
from agent.decision.view import VipState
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
    StatusDocument,
    SyncWaitStatus,
    WatchdogStatus,
    lasting,
)
from agent.reporting.verdict import error_line
from agent.toolkit.words import size_text

COLOURS = {"healthy": "green", "degraded": "yellow", "unhealthy": "red", "unknown": "yellow"}
GATE_COLOURS = {"open": "green", "closed": "red", "unknown": "yellow"}
LEVEL_COLOURS = {Level.GOOD: "bold green", Level.FAIR: "bold yellow", Level.BAD: "bold red", Level.UNKNOWN: "bold yellow"}
NONE = "-"
IN_TRANSIT_BYTES = 64 << 10
READABLE = 30
"""Columns that a sentence needs: a table that has no room for it goes without what matters less."""


def render(document: StatusDocument, only: str | None = None, *, columns: int = 200, details: bool = False) -> RenderableType:
    """The whole document, or one group of it, for a screen so wide. `details`: also what only explains how quorate got there."""
    parts: list[RenderableType] = []
    if details:
        parts += [_headline(document), *([] if document.watchdog is None else [_watchdog(document.watchdog)])]
    parts += [Text(f"! {problem}", "red") for problem in _node_problems(document, details=details)]
    for group in (group for group in document.groups if only in (None, group.name)):
        parts += [*([Text("")] if parts else []), *_group(group, columns, details=details)]
    if only is None and document.gates:
        parts += [*([Text("")] if parts else []), _gates(document)]
    if only is None and document.ha is not None:
        parts += [Text(line) for line in _cloudspaces(document.ha)]
    if only is None and document.checks:
        parts += [*([Text("")] if parts else []), *_checks(document.checks, columns, details=details)]
    if only is None:
        parts += [*_others(document.others), *_remediations(document.remediations, document.wall_s)]
    return Group(*(parts or [Text(f"{document.node} is in no group and runs no check")]))


def _node_problems(document: StatusDocument, *, details: bool) -> Iterator[str]:
    """What is wrong with this very node."""
    if not details and not document.coordination.up:
        yield f"{document.node} does not hear the coordinator: {document.coordination.description}"
    if not details and document.watchdog is not None and not document.watchdog.alive:
        yield SILENT_WATCHDOG
    yield from document.state_problems


def _headline(document: StatusDocument) -> Text:
    coordination = document.coordination
    line = Text(f"node {document.node}, quorate {document.version}, coordination ")
    line.append("answers" if coordination.up else "DOES NOT ANSWER", "green" if coordination.up else "bold red")
    return line.append(f": {coordination.description}")


SILENT_WATCHDOG = "the watchdog does not answer: nothing here may take writes"


def _watchdog(watchdog: WatchdogStatus) -> Text:
    """What it has for its own protection, and what it was refused."""
    if not watchdog.alive:
        return Text(SILENT_WATCHDOG, "bold red")
    told = {
        "memory locked": watchdog.memory_locked,
        "real-time": watchdog.real_time,
        "spared by the OOM killer": watchdog.oom_protected,
        "device": watchdog.device,
    }
    return Text(f"watchdog {watchdog.pid}: " + "; ".join(_protection(name, answer) for name, answer in told.items() if answer))


def _protection(name: str, answer: str) -> str:
    if answer == "yes":
        return name
    return f"{name}: {answer.removeprefix('yes, ')}" if answer.startswith("yes") else f"not {name}: {answer}"


def _group(group: GroupStatus, columns: int, *, details: bool) -> Iterator[RenderableType]:
    yield from _verdict(group)
    said = "" if group.verdict is None else group.verdict.why
    for problem in _problems(group):
        if details or problem.partition(": ")[2] not in said:
            yield Text(f"  ! {problem}", "red")
    if details:
        yield Text(f"  {group.situation.replace('_', ' ')}: {group.sentence}")
        yield Text("  " + ", ".join(_facts(group)))
    yield _members(group.members, columns)
    for member in group.members:
        if member.last_error and (line := error_line(member.name, member.last_error)) not in said:
            yield Text(f"  {line}", "red")
        for stranger in member.strangers:
            yield Text(f"  {member.name} also sends to {stranger}: no member, nobody waits for it")
    yield from (Text(f"  warning: {warning}", "yellow") for warning in group.warnings)
    for intent in group.intents:
        target = f" to {intent.node}" if intent.node else ""
        yield Text(f"  wanted: {intent.kind}{target} by {intent.who} for {intent.age_s:.0f} s: {intent.why or 'no reason given'}")


def _verdict(group: GroupStatus) -> Iterator[RenderableType]:
    """The one thing that somebody who was just woken has to know, and what to do."""
    verdict = group.verdict
    if verdict is None:  # an agent of an older version tells
        yield Text(f"{group.name}: {group.situation.replace('_', ' ')}: {group.sentence}", "bold")
        return
    yield Text(verdict.sentence, LEVEL_COLOURS[verdict.level])
    if verdict.why:
        yield Text(f"  {verdict.why}")
    if verdict.step.words:
        yield Text(f"  {verdict.step.words}").append(f": {verdict.step.command}" if verdict.step.command else "", "bold")


def _problems(group: GroupStatus) -> Iterator[str]:
    if group.paused:
        yield "paused: nobody takes over"
    yield from (f"no failover now: {reason}" for reason in group.blocking if not (group.paused and reason == "the group is paused"))
    if group.sync_wait is not None:
        yield _sync_wait(group.sync_wait)
    missing = sorted(set(group.fences.required) - set(group.fences.standing))
    if missing:
        yield f"fences that must stand and do not: {', '.join(missing)}"
    for member in group.members:
        yield from (f"{member.name}: {route.sentence}" for route in member.routes if route.state is VipState.CONFLICT)
        yield from (f"{member.name}: {signpost.name}: {signpost.sentence}" for signpost in member.signposts if signpost.sentence)
    if group.fences.refused:
        yield f"the watchdog refused: {group.fences.refused}"
    if group.fences.kernel_problem and FenceLayer.KERNEL in group.fences.required:
        yield f"the port is not leased to the kernel: {group.fences.kernel_problem}"


def _sync_wait(wait: SyncWaitStatus) -> str:
    end = f"in {wait.left_s:.1f} s" if wait.left_s else "as soon as the coordinator commits that"
    return f"commits wait for {', '.join(wait.standbys)}, silent for {wait.silent_s:.1f} s: the set shrinks {end}"


def _facts(group: GroupStatus) -> Iterator[str]:
    yield f"leader {group.leader or 'nobody'}"
    yield f"epoch {NONE if group.epoch is None else group.epoch}"
    if group.sentinels:
        yield from (_sentinel(sentinel) for sentinel in group.sentinels)
        return
    yield _lease(group)
    down = sum(vote.counts for vote in group.votes)
    yield f"votes down {down} of {NONE if group.votes_needed is None else group.votes_needed} needed"
    absence = f" (no kernel lease: {group.fences.kernel_problem})" if group.fences.kernel_problem else ""
    yield f"fences {'+'.join(group.fences.standing) or 'none'}{absence}"
    if group.failsafe.absence:
        yield f"no failsafe: {group.failsafe.absence}"
    if group.failsafe.promised_epoch is not None:
        yield f"promised not to take over epoch {group.failsafe.promised_epoch}"
    yield group.durability if group.sync_set is None else f"{group.durability} ({', '.join(group.sync_set) or 'nobody'})"


def _sentinel(sentinel: SentinelStatus) -> str:
    tilt = " in TILT" if sentinel.tilted else ""
    return f"sentinel {sentinel.name}{tilt} {f'names {sentinel.master}' if sentinel.answers else 'does not answer'}"


def _lease(group: GroupStatus) -> str:
    if group.lease_remaining_s is not None:
        promises = f" by {group.failsafe.promises} promises of {group.failsafe.needed} needed" if group.failsafe.active else ""
        return f"lease {group.lease_remaining_s:.1f} s left{promises}"
    return "no lease seen" if group.lease_moved_s is None else f"lease moved {group.lease_moved_s:.1f} s ago"


def _members(members: Iterable[MemberStatus], columns: int) -> Table:
    """Who they are and how they are; beside that whatever there is room for, in this order."""
    rows = tuple(members)
    more: dict[str, tuple[str, ...]] = {
        "behind": tuple(_behind(member) for member in rows),
        "to replay": tuple(_to_replay(member) for member in rows),
        "points here": tuple(", ".join(_pointing(member)) for member in rows),
        "receives from": tuple(member.upstream if member.receiving and member.upstream else "" for member in rows),
        "heard": tuple("never" if member.heartbeat_age_s is None else f"{member.heartbeat_age_s:.1f} s ago" for member in rows),
        "position": tuple(member.position_text or "" for member in rows),
    }
    names = 2 + max((len(member.name) for member in rows), default=0)
    shown = _fitting(more, columns - names - len("  standby  ") - READABLE)
    table = Table("  node", "role", "health", *shown, box=None, pad_edge=False)
    for place, member in enumerate(rows):
        health = Text("healthy", "green") if member.healthy else Text(member.problem, "red")
        role = Text(member.role.value, "bold" if member.role is Role.LEADER else "")
        table.add_row(f"  {member.name}", role, health, *(more[title][place] or NONE for title in shown))
    return table


def _fitting(more: Mapping[str, Sequence[str]], left: int) -> list[str]:
    """The columns for which there is room, in their order. One that says nothing needs none."""
    shown = []
    for title, texts in more.items():
        wide = 2 + max(len(text) for text in (title, *texts))
        if any(texts) and wide <= left:
            shown.append(title)
            left -= wide
    return shown


def _behind(member: MemberStatus) -> str:
    """Nothing for one that has everything: no zero needs a look."""
    if not member.lag_bytes:
        return ""
    late = f", {member.lag_s:.0f} s" if member.lag_s is not None and member.lag_s >= 1 else ""
    return f"{member.lag_bytes} B{late}"


def _to_replay(member: MemberStatus) -> str:
    """Nothing for the few bytes that are always in transit."""
    return size_text(member.replay_lag_bytes) if member.replay_lag_bytes and member.replay_lag_bytes > IN_TRANSIT_BYTES else ""


def _pointing(member: MemberStatus) -> Iterator[str]:
    """What points to the node."""
    yield from (route.name for route in member.routes if route.present)
    yield from (signpost.name for signpost in member.signposts if signpost.here)


def _gates(document: StatusDocument) -> Table:
    table = Table("gate", "state", "for", "says", box=None, pad_edge=False)
    for gate in document.gates:
        lasts = lasting(document.wall_s - gate.since_wall_s)
        table.add_row(gate.name, Text(gate.state, GATE_COLOURS.get(gate.state, "")), lasts, Text(gate.sentence))
    return table


def _cloudspaces(ha: HaStatus) -> Iterator[str]:
    """The two of `ha`, and what they should have alike."""
    places = [place for place in (ha.primary, ha.secondary) if place is not None]
    where = " and ".join(f"{place.cloudspace_name or 'a cloudspace not seen yet'} ({place.region or 'region unknown'})" for place in places)
    nodes = "an unknown number of" if ha.effective_nodes_per_cloudspace is None else ha.effective_nodes_per_cloudspace
    yield f"ha {'on' if ha.enabled else 'off'}: {where}, {nodes} nodes{' each' if ha.enabled else ''}"
    yield from (f"  ! {difference}" for difference in ha.differences)


def _checks(checks: Iterable[CheckStatus], columns: int, *, details: bool) -> Iterator[RenderableType]:
    """Those that need a look, and how many do not; with details all of them."""
    every = tuple(checks)
    told = tuple(check for check in every if details or check.status != "healthy")
    well = len(every) - len(told)
    if told:
        is_wide = columns >= 120
        table = Table("check", "status", *(("kind", "level", "ms") if is_wide else ()), "says", box=None, pad_edge=False)
        for check in told:
            more = (check.kind, check.level, NONE if check.latency_s is None else f"{check.latency_s * 1000:.1f}") if is_wide else ()
            table.add_row(check.name, Text(check.status, COLOURS.get(check.status, "")), *more, Text(check.sentence))
        yield table
    if well:
        yield Text(f"{well} {'other ' if told else ''}{'check is' if well == 1 else 'checks are'} healthy", "green")


def _others(nodes: Iterable[OtherNode]) -> Iterator[RenderableType]:
    """What needs a look on other nodes."""
    for node in nodes:
        for check in node.checks:
            yield Text(
                f"! {check.name} on {node.name} is {check.status} for {lasting(check.for_s)}: {check.sentence}",
                COLOURS.get(check.status, ""),
            )


def _remediations(told: RemediationsStatus | None, wall_s: float) -> Iterable[RenderableType]:
    """What is being done about alerts, and what waits for a person."""
    if told is None:
        return
    if told.paused:
        yield Text(f"! remediations are paused by {told.paused}: quorate remediation resume", "yellow")
    for run in told.open:
        todo = f": quorate remediation approve {run.identity}" if run.state == "asks" else ""
        since = lasting(max(0.0, wall_s - run.arrived_wall_s))
        yield Text(f"! {run.alert} on {run.node} for {since}: {run.remediation}: {run.sentence or run.state}{todo}", "yellow")


# ------------------------------------------------------------------ history


def history(entries: Mapping[str, Sequence[HistoryEntry]], columns: int) -> Table:
    """Every change of leader and every pause, the newest last; what matters least goes first where the screen is small."""
    rows = [(group, entry) for group, of_group in entries.items() for entry in of_group]
    more: dict[str, tuple[str, ...]] = {
        "group": tuple(group if len(entries) > 1 else "" for group, _ in rows),
        "before": tuple(entry.previous_leader or NONE for _, entry in rows),
        "lost": tuple(_lost(entry) for _, entry in rows),
        "epoch": tuple(str(entry.epoch) for _, entry in rows),
        "timeline": tuple(NONE if entry.timeline is None else str(entry.timeline) for _, entry in rows),
    }
    leaders = max((len(entry.leader) for _, entry in rows), default=0)
    shown = _fitting(more, columns - leaders - len("  2026-12-24 08:28:17  switchover  no writes  ") - READABLE)
    table = Table("ended (UTC)", "leader", "why", "no writes", *shown, "says", box=None, pad_edge=False)
    for place, (_, entry) in enumerate(rows):
        ended = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(entry.ended_wall_s))
        without = NONE if entry.reason in PAUSES else f"{entry.duration_s:.2f} s"
        cells = (ended, entry.leader, entry.reason.value, without, *(more[title][place] for title in shown))
        table.add_row(*cells, Text(entry.sentence))
    return table


def _lost(entry: HistoryEntry) -> str:
    if entry.reason not in LED_ANEW and not entry.lost_bytes:
        return NONE
    return "unknown" if entry.lost_bytes is None else f"{entry.lost_bytes} B"
