"""The conditions under which a failover drill may interrupt a group. A condition that is unknown does not hold. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from agent.coordination.history import LEADER_CHANGES, HistoryEntry, HistoryReason
from agent.reporting.client_access import routing_problem, writes_problem
from agent.reporting.status import GroupStatus, Role, StatusDocument
from agent.toolkit.text import size_text
from agent.toolkit.units import format_elapsed

MIN_STABLE_LEADER_S = 3600.0


@dataclass(frozen=True, slots=True)
class Guard:
    """One condition. It holds if `problem` is empty."""

    name: str
    problem: str

    @property
    def line(self) -> str:
        return f"{self.name:<14}{f'FAILED: {self.problem}' if self.problem else 'ok'}"


@dataclass(frozen=True, slots=True)
class GuardOptions:
    """The options from the request and the configuration that affect the guards."""

    gate: str | None = None
    has_backups: bool = False
    ignores_recent_change: bool = False
    is_kill: bool = False
    allows_data_loss: bool = False
    move_refusal: str | None = None
    """Set only for a site drill: why the group cannot move, or empty if it can. It replaces the guard for failover within the site."""


def evaluate(
    document: StatusDocument, group: GroupStatus, history: Sequence[HistoryEntry] | None, options: GuardOptions
) -> tuple[Guard, ...]:
    """Evaluate every guard that applies. `history` is None if it could not be read."""
    problems = {
        "coordinator": "" if document.coordination.up and history is not None else "the coordinator is unreachable",
        "writes": writes_problem(group),
        "not paused": f"the group is paused. Run: quorate resume {group.name}" if group.paused else "",
        **({"failover": _failover_problem(group)} if options.move_refusal is None else {"site": options.move_refusal}),
        "members": members_problem(group),
        "lag": "; ".join(_lag_problems(group)),
        "routing": routing_problem(group),
        "versions": _versions_problem(group),
        "other work": "; ".join(_other_work(document, group, is_site_drill=options.move_refusal is not None)),
    }
    if not options.ignores_recent_change:
        problems["stable leader"] = _recent_change(history, document.wall_s)
    if options.gate is not None:
        gate = next((entry for entry in document.gates if entry.name == options.gate), None)
        problems["gate"] = "" if gate and gate.is_open else f"gate {options.gate} is {gate.state if gate else 'unknown'}"
    if options.has_backups:
        problems["backups"] = _backups_problem(document, group.name)
    if options.is_kill and group.engine != "service":
        is_accepted = options.allows_data_loss or (group.durability == "sync" and bool(group.sync_set))
        loss = "replication is asynchronous, so the kill can lose real writes. To accept that, pass --allow-data-loss"
        problems["data loss"] = "" if is_accepted else loss
    return tuple(Guard(name, problem) for name, problem in problems.items())


def refusal(guards: Sequence[Guard]) -> str:
    """Return one message for all guards that do not hold, or an empty string if all hold."""
    return "; ".join(f'guard "{guard.name}" failed: {guard.problem}' for guard in guards if guard.problem)


def _failover_problem(group: GroupStatus) -> str:
    if not group.failover_possible:
        return "; ".join(group.blocking) or "no failover is possible"
    heir = next(iter(group.heirs), "")
    failures = (finding.line for finding in group.findings if finding.defeats_failover and finding.member in ("", heir))
    return next(failures, "") or group.switchover_loss


def members_problem(group: GroupStatus) -> str:
    return "; ".join(f"{member.name}: {member.problem}" for member in group.members if not member.healthy)


def _lag_problems(group: GroupStatus) -> Iterator[str]:
    if group.max_lag_bytes is None:
        return
    for member in group.members:
        if member.role is not Role.STANDBY:
            continue
        if member.lag_bytes is None:
            yield f"the lag of {member.name} is unknown"
        elif member.lag_bytes > group.max_lag_bytes:
            yield f"{member.name} is {size_text(member.lag_bytes)} behind (max_lag: {size_text(group.max_lag_bytes)})"


def _versions_problem(group: GroupStatus) -> str:
    """Return a message if the agents' versions differ or are unknown.

    The agents of a Sentinel group need not share a coordinator, and then do not know each other's versions.
    """
    versions = {member.name: member.agent_version for member in group.members if member.agent_version or group.engine != "sentinel"}
    if len(set(versions.values())) <= 1 and all(versions.values()):
        return ""
    listed = ", ".join(f"{name}: {version or 'unknown'}" for name, version in versions.items())
    return f"the agents must have the same version ({listed})"


def _other_work(document: StatusDocument, group: GroupStatus, *, is_site_drill: bool) -> Iterator[str]:
    """Yield a description of each running job, remediation and operator request that conflicts with the drill.

    Conflicts between site drills and the other failover drills are detected here. Site drills do not take the mutual exclusion key that the
    others use, because the site drills of several groups must run at the same time.
    """
    conflicting_kinds = ("switchover-drill", "kill-drill") if is_site_drill else ("site-drill",)
    yield from (f"the {job.kind} {job.identity} of {job.subject} is running" for job in document.jobs.open if job.kind in conflicting_kinds)
    for run in document.remediations.open if document.remediations else ():
        yield f"remediation {run.remediation} is open for {run.node}"
    yield from (f"{intent.who} has requested a {intent.kind}" for intent in group.intents)
    yield from (f"{order.who} is running `{order.command}`" for order in group.orders)


def _recent_change(history: Sequence[HistoryEntry] | None, wall_s: float) -> str:
    if history is None:
        return "the history cannot be read"
    changes = [entry.ended_wall_s for entry in history if entry.reason in LEADER_CHANGES and entry.reason is not HistoryReason.FORMED]
    if not changes or wall_s - changes[-1] >= MIN_STABLE_LEADER_S:
        return ""
    return f"the leader changed {format_elapsed(max(0.0, wall_s - changes[-1]))} ago. Wait until an hour has passed, or pass --now"


def _backups_problem(document: StatusDocument, group: str) -> str:
    backups = next((entry for entry in document.backups if entry.group == group), None)
    if backups is None:
        return "the state of the backups is unknown"
    return "" if backups.status == "healthy" else f"the backups are {backups.status}: {backups.sentence}"
