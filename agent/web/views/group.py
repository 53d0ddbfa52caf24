"""The view of one group: its verdict, its members by site, and the requests that an operator can make."""

from __future__ import annotations

from collections.abc import Iterator

from agent.reporting import status_text
from agent.reporting.seen import group_state
from agent.reporting.status import GroupStatus, Level, MemberStatus, Role, SiteStatus, StatusDocument, Verdict
from agent.web.views.jobs import open_job, protection
from agent.web.views.parts import View, line, value

POSITION_NAMES = {"TL": "timeline", "Offset": "offset"}


def verdict_of(group: GroupStatus) -> Verdict:
    return group.verdict or Verdict(Level.UNKNOWN, group.name, group.sentence)


def group_view(group: GroupStatus, document: StatusDocument, *, is_in_banner: bool) -> View:
    verdict = verdict_of(group)
    steps = [step for step in (verdict.step, verdict.alternative) if step.words]
    is_shown = not is_in_banner and verdict.level is not Level.GOOD
    return {
        "name": group.name,
        "level": verdict.level,
        "subtitle": _subtitle(group),
        "verdict": {"sentence": verdict.sentence, "why": verdict.why, "steps": steps} if is_shown else None,
        "sites": [_site(site, group) for site in group.sites]
        or [{"name": "", "members": [_member(member, group) for member in group.members]}],
        "lines": [*_lines(group, verdict)],
        "details": [f"{group.sentence} (state: {group.situation})", *status_text.detail_items(group)],
        "job": open_job(document, group.name),
        "protection": protection(document, group.name),
        "requests": [*_requests(group)],
        "seen": group_state(group),
    }


def _subtitle(group: GroupStatus) -> str:
    if group.engine == "service":
        return group.engine
    return f"{group.engine} · {group.durability} {'durability' if (group.engine, group.durability) == ('redis', 'sync') else 'replication'}"


def _lines(group: GroupStatus, verdict: Verdict) -> Iterator[View]:
    if group.failover_possible and group.heirs:
        first, *rest = group.heirs
        readiness = "" if group.readiness is None else group.readiness.sentence
        yield line(f"{readiness or f'Failover candidate: {first}'}.", f" Next in line: {', '.join(rest)}." if rest else "")
    problems = ((problem, Level.BAD) for problem in status_text.problems(group, verdict.why))
    yield from (line(f"{text}.", style=style) for text, style in (*problems, *status_text.remarks(group, verdict.why)))


def _requests(group: GroupStatus) -> Iterator[View]:
    if not group.paused and (not group.sentinels or group.failover_possible):
        # The members of a standby site with its own coordinator can be promoted only with `quorate switchover --site`.
        excluded = {node for site in group.sites if site.coordinator_up is not None and not site.is_active for node in site.nodes}
        targets = [member.name for member in group.members if member.role is Role.STANDBY and member.name not in excluded]
        yield {"kind": "switchover", "targets": [] if group.sentinels else targets, "warnings": group.warnings}
    if not group.sentinels:
        yield {"kind": "resume" if group.paused else "pause", "targets": [], "warnings": []}


def _site(site: SiteStatus, group: GroupStatus) -> View:
    members = [_member(member, group) for member in group.members if member.site == site.name]
    return {
        "name": site.name,
        "is_active": site.is_active,
        "is_reachable": site.is_reachable,
        "lag": status_text.site_lag(site),
        "members": members,
    }


def _member(member: MemberStatus, group: GroupStatus) -> View:
    replicates = status_text.is_running(member) and member.is_reachable and group.engine != "service" and member.role is not Role.WITNESS
    link = "independent" if group.engine == "service" else "unlinked"
    if replicates and member.receiving and member.upstream == group.leader:
        link = "sync" if member.name in (group.sync_set or ()) else "async"
    problem = member.summary or member.problem
    if member.healthy and group.writes is not None and group.writes.taken is False and group.writes.node == member.name:
        problem = group.writes.sentence  # the member's own agent may not yet have reported what the others see
    routing = [value("serves", name) for name in status_text.routing_names(member)]
    return {
        "name": member.name,
        "role": member.role,
        "title": status_text.role_of(group, member),
        "level": Level.BAD if problem else Level.GOOD,
        "problem": problem,
        "link": link,
        "values": [*(_replication(member, group.engine) if replicates else ()), *routing],
        "host": " · ".join(filter(None, (member.address, member.agent_version and f"quorate {member.agent_version}"))),
    }


def _replication(member: MemberStatus, engine: str) -> Iterator[View]:
    if member.role is Role.STANDBY:
        yield value("lag", status_text.lag_text(member) or ("unknown" if member.lag_bytes is None else "0 B"))
    if replay_lag := status_text.replay_lag_text(member):
        yield value("replay lag", replay_lag)
    yield from (value(POSITION_NAMES.get(name, name), text) for name, text in status_text.position_of(member, engine).items() if text)
