"""Checks that clients can use a group: its primary accepts writes, client routing points to it, and its `client` reaches it.

The functions do no I/O. Each `*_problem` function returns a message, or an empty string if there is no problem.
"""

from __future__ import annotations

from agent.decision.preconditions import CLIENT_ROUTE
from agent.decision.view import RefusalCause, VipState
from agent.reporting.status import GroupStatus, Role
from agent.reporting.verdict import no_standby_step, serving_phrase

VERIFY_TIMEOUT_S = 60.0
"""How long a command waits, after its own steps, until clients can use the group."""


def client_problem(group: GroupStatus, former_leader: str | None = None) -> str:
    """Return why clients cannot use the group, or "" if they can.

    If `former_leader` is given, it is also a problem if that member is the leader. This can happen after a switchover, because the former
    leader is promoted again if no other member can be.
    """
    if former_leader is not None and group.leader == former_leader:
        return f"{former_leader} is still the leader"
    if _reports_no_standby(group):
        return _strict_mode_problem(group)
    if problem := writes_problem(group) or _sync_problem(group):
        return problem
    problem = routing_problem(group) or _connection_problem(group)
    return problem and f"{problem}, although {group.leader} {serving_phrase(group)}"


def _connection_problem(group: GroupStatus) -> str:
    if group.client_reaches_primary is not False:
        return ""
    sentences = (finding.sentence for finding in group.findings if finding.name == CLIENT_ROUTE)
    return next(sentences, "the application's connection has not been tried yet")


def needs_operator(group: GroupStatus) -> bool:
    """Return whether commits wait in strict mode while every standby is unreachable or diverged, so that waiting is pointless."""
    standbys = (member for member in group.members if member.role is Role.STANDBY)
    return _reports_no_standby(group) and all(member.diverged is not None or not member.is_reachable for member in standbys)


def _reports_no_standby(group: GroupStatus) -> bool:
    return group.writes is not None and group.writes.node == group.leader and group.writes.cause == RefusalCause.NO_STANDBY


def _strict_mode_problem(group: GroupStatus) -> str:
    step = no_standby_step(group, str(group.leader))
    remedy = ": ".join(filter(None, (step.words, step.command)))
    return f"commits wait for a synchronous standby, because sync_timeout is never (strict mode). {remedy}"


def _sync_problem(group: GroupStatus) -> str:
    """Return a message if commits are waiting for a synchronous standby, or "" if they are not.

    This is derived from which standbys are streaming, because just after a promotion commits already wait before the leader reports it.
    """
    streaming = {member.name for member in group.members if member.receiving and member.upstream == group.leader}
    if streaming.intersection(group.sync_set or ()):
        return ""
    if group.is_strict:
        return _strict_mode_problem(group)
    return f"commits wait for a synchronous standby ({', '.join(group.sync_set)})" if group.sync_set else ""


def writes_problem(group: GroupStatus) -> str:
    writes = group.writes
    if writes is not None and writes.taken and group.leader is not None and writes.node == group.leader:
        return ""
    return f"the leader is not known to accept writes{f' ({writes.sentence})' if writes and writes.sentence else ''}"


def routing_problem(group: GroupStatus) -> str:
    """Describe the VIPs, DNS records and proxies that are not known to point to the leader."""
    leader = next((member for member in group.members if member.name == group.leader), None)
    if leader is None:
        return "the group has no leader"
    problems = [f"{vip.name} does not point to {leader.name}" for vip in leader.routes if vip.state is not VipState.PRESENT]
    problems += [endpoint.as_fault(leader.name).sentence for endpoint in leader.signposts if not endpoint.here]
    return "; ".join(problems)
