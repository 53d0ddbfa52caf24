"""What replication does not copy, compared between the members, and what would delay a promotion."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from dataclasses import replace

from agent.decision.election.candidate import exclusion_by_settings, has_replay_backlog
from agent.decision.election.quorum import is_fresh
from agent.decision.severity import Severity
from agent.decision.sites import view_for_display
from agent.decision.view import Inventory, MemberView, RedisAccess, View
from agent.preconditions.comparison import Comparison, observation_of
from agent.preconditions.definition import Context, Observation, Precondition, ResultName, Scope, Test, failed, precondition
from agent.reporting.differences import Pair, differences
from agent.reporting.group_status import leadership
from agent.reporting.inventories import inventories, restart_reason
from agent.toolkit.text import size_text

_HARM = "A [harmful difference](#comparison-of-the-members) is critical."


def _comparison(needs: Callable[[Context], object], *engines: str, consequence: str, remedy: str) -> Callable[[Test], Precondition]:
    """`needs` returns what is compared. While that is empty, the comparison has no result."""
    return precondition(
        Scope.COMPARISON,
        Severity.WARNING,
        consequence=consequence,
        remedy=remedy,
        applies=lambda context: context.group.engine in engines,
        runs_while=needs,
        needs_agent=True,
        every_s=5.0,
        topic="status_warning",
    )


def _view(context: Context) -> View | None:
    return None if context.view is None else view_for_display(context.view, context.clock.now())


def _inventories(context: Context) -> Mapping[str, Inventory]:
    view = _view(context)
    return {} if view is None else inventories(view, context.clock.now())


def _roles(context: Context) -> tuple[MemberView | None, dict[str, MemberView]]:
    """Return the leader, and the standbys that are reachable and may be promoted."""
    view = _view(context)
    if view is None:
        return None, {}
    now = context.clock.now()
    leader, _ = leadership(view, now)
    return view.members.get(leader or ""), {
        name: member
        for name, member in sorted(view.members.items())
        if name != leader and name in view.group.members and is_fresh(member, view.group.renew_s, now)
        if not exclusion_by_settings(name, view.group, view.lease.record, member)
    }


def _compared(context: Context) -> tuple[str, Inventory, dict[str, Inventory]]:
    """Return the leader, its inventory and those of the standbys. They are empty if the leader has reported none."""
    primary, standbys = _roles(context)
    if primary is None or primary.inventory is None:
        return "", Inventory(), {}
    return primary.name, primary.inventory, {name: member.inventory for name, member in standbys.items() if member.inventory is not None}


def _standbys(context: Context) -> Mapping[str, MemberView]:
    return _roles(context)[1]


# ------------------------------------------------------------------ Postgres


@_comparison(_standbys, "postgres", consequence="its promotion would be delayed", remedy="End the query that blocks its replay, or wait")
def replay_backlog(context: Context) -> Iterator[Observation]:
    """No candidate has more than 16 MiB of WAL to replay."""
    for name, member in _standbys(context).items():
        if has_replay_backlog(member):
            yield failed(name, f"{name} has {size_text(member.replay_lag_bytes or 0)} of WAL to replay")


@_comparison(_inventories, "postgres", consequence="", remedy="")
def settings_applied(context: Context) -> Iterator[Observation]:
    """Every member has [applied](operations.md#change-a-setting) `postgres.parameters` and `postgres.pg_hba`."""
    for node, inventory in _inventories(context).items():
        if inventory.settings_warning:
            yield failed(node, f"{node} {inventory.settings_warning}")


# ------------------------------------------------------------------ Postgres and Redis


@_comparison(_inventories, "postgres", "redis", consequence="the change is not in effect", remedy="Run `quorate restart GROUP --pending`")
def pending_restart(context: Context) -> Iterator[Observation]:
    """No member needs a restart to apply a setting or a newly installed version."""
    reasons = {node: restart_reason(inventory) for node, inventory in _inventories(context).items() if inventory.needs_restart}
    for reason in dict.fromkeys(reasons.values()):
        nodes = [node for node in reasons if reasons[node] == reason]
        sentence = f"{', '.join(nodes)} {'needs' if len(nodes) == 1 else 'need'} a restart to apply {reason}"
        yield failed(reason, sentence, remedy=f"Run `quorate restart {context.group_name} --pending`")


# ------------------------------------------------------------------ the comparison of the members


def _access(context: Context) -> Mapping[str, RedisAccess]:
    """Return the users and modules of the primary and then of each candidate, or nothing if there is nothing to compare."""
    assert context.agent is not None
    if (sentinel := context.agent.parts.sentinel_groups.get(context.group_name)) is not None:
        access = sentinel.access()
    else:
        leader, primary, others = _compared(context)
        members = {} if primary.redis is None else {leader: primary, **others}
        access = {name: inventory.redis for name, inventory in members.items() if inventory.redis is not None}
    return access if len(access) > 1 else {}


def _incomparable_users(members: Mapping[str, RedisAccess]) -> Iterator[Observation]:
    if unread := [name for name, access in members.items() if access.problem]:
        first = members[unread[0]]
        subject = "ACL users and modules" if first.modules is None else "ACL users"
        remedy = "Grant +info and `ACL LIST` to quorate's login on Redis"
        yield failed("users", f"cannot compare the {subject} of {', '.join(unread)} ({first.problem})", remedy=remedy)
    keys = {access.key_id for access in members.values() if access.key_id is not None}
    if "" in keys or len(keys) > 1:
        remedy = "Set api.peer_key_file to the same key on every member"
        yield failed("passwords", "cannot compare the passwords of ACL users", remedy=remedy)


def _aspect(name: str, description: str, *engines: str) -> ResultName:
    def applies(context: Context) -> bool:
        return context.group.engine in engines and len(_inventories(context) or _access(context)) > 1

    return ResultName(name, description, applies, Severity.WARNING, "status_warning")


def _is_compared(context: Context) -> bool:
    return context.group.engine == "sentinel" or (context.group.engine != "service" and context.node in context.group.members)


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="a failover would change the server's behaviour",
    remedy="",
    applies=_is_compared,
    runs_while=lambda context: context.view or _access(context),
    rules_out_successor=True,
    compares_members=True,
    needs_agent=True,
    every_s=5.0,
    names=(
        _aspect(
            "same_settings", f"Each member has the primary's settings, Redis commands, CAs and user name maps. {_HARM}", "postgres", "redis"
        ),
        _aspect("same_version", f"No member has an older server than the primary. {_HARM}", "postgres", "redis"),
        _aspect("same_pg_hba", f"Each candidate has the primary's rules in pg_hba.conf. {_HARM}", "postgres"),
        _aspect("same_users", f"Each candidate has the primary's ACL users, which Redis does not replicate. {_HARM}", "redis", "sentinel"),
        _aspect("same_modules", f"Each candidate has the primary's Redis modules, in the same versions. {_HARM}", "redis", "sentinel"),
        _aspect(
            "comparable_users",
            "The ACL users can be read through `redis.admin` or `sentinel.redis`, and their passwords can be compared.",
            "redis",
            "sentinel",
        ),
        ResultName(
            "postgres_writable",
            "A candidate does not have `default_transaction_read_only = on`.",
            lambda context: context.group.engine == "postgres" and context.is_standby and context.node in _inventories(context),
        ),
    ),
)
async def same_members(context: Context) -> AsyncIterator[Observation]:
    """The members agree in what replication does not copy."""
    access = _access(context)
    for observation in _incomparable_users(access):
        yield replace(observation, name="comparable_users", member="", consequence="a difference would go unnoticed")
    if context.group.engine == "sentinel":
        servers = [(name, Inventory(redis=server)) for name, server in access.items()]
        for name, replica in servers[1:]:
            for entry in differences(Pair(*servers[0], name, replica)):
                yield replace(observation_of(entry, name), severity=Severity.WARNING, member="")
        return
    if "comparison" not in context.memory:
        context.memory["comparison"] = Comparison(context)
    for observation in await context.memory["comparison"].run():
        yield observation
