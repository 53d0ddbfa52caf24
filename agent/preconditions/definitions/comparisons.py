"""What replication does not copy, compared between the members, and what would delay a promotion. A difference may be intended."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from agent.decision.election.candidate import exclusion_by_settings, has_replay_backlog
from agent.decision.election.quorum import is_fresh
from agent.decision.settings import DIGEST_PREFIX
from agent.decision.severity import Severity
from agent.decision.sites import view_for_display
from agent.decision.view import Inventory, LogicalSlots, MemberView, RedisAccess, View
from agent.preconditions.definition import Context, Observation, Precondition, Scope, Test, failed, precondition, unknown
from agent.reporting.group_status import leadership
from agent.reporting.inventories import different_modules, different_users, differing_settings, inventories, restart_reason
from agent.toolkit.text import size_text

MAX_LISTED = 5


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


def _standby_inventories(context: Context) -> Mapping[str, Inventory]:
    return _compared(context)[2]


# ------------------------------------------------------------------ Postgres


@_comparison(_standbys, "postgres", consequence="its promotion would be delayed", remedy="End the query that blocks its replay, or wait")
def replay_backlog(context: Context) -> Iterator[Observation]:
    """No candidate has more than 16 MiB of WAL to replay."""
    for name, member in _standbys(context).items():
        if has_replay_backlog(member):
            yield failed(name, f"{name} has {size_text(member.replay_lag_bytes or 0)} of WAL to replay")


@_comparison(
    _standby_inventories,
    "postgres",
    consequence="its consumer would have to resynchronise",
    remedy="From Postgres 17, set `logical_slots: failover` and the slot's option `failover`",
)
def logical_slots(context: Context) -> Iterator[Observation]:
    """Each [logical slot](postgres.md#logical-replication) has a copy on every candidate, and its consumer cannot get ahead of them."""
    primary, members = _roles(context)
    _, inventory, others = _compared(context)
    if primary is None or context.view is None:
        yield unknown("", "the group has just lost its leader")
        return
    state = primary.logical_slots or LogicalSlots()
    record = context.view.lease.record
    sync_set = None if record is None else record.sync_set
    not_awaited = " or ".join(name for name in others if (sync_set is None or name in sync_set) and name not in state.awaited)
    for slot in inventory.logical_slots:
        if without_copy := " or ".join(name for name in others if slot not in (members[name].logical_slots or LogicalSlots()).failover):
            yield failed(slot, f"logical replication slot {slot} is lost if {without_copy} is promoted")
        elif not_awaited:
            yield failed(
                slot,
                f"synchronized_standby_slots does not hold back the consumer of logical replication slot {slot}",
                consequence=f"it can skip changes if {not_awaited} is promoted",
                remedy="Check max_replication_slots" if state.is_managed else "Set `logical_slots: failover`",
            )


@_comparison(
    _standby_inventories, "postgres", consequence="its consumer could miss WAL", remedy="Add it to keep_slots, or drop it if it is unused"
)
def physical_slots(context: Context) -> Iterator[Observation]:
    """Each physical slot of the primary exists on every candidate."""
    _, primary, others = _compared(context)
    for slot in primary.physical_slots:
        if without := " or ".join(name for name, other in others.items() if slot not in other.physical_slots):
            yield failed(slot, f"physical replication slot {slot} is lost if {without} is promoted")


@_comparison(
    _standby_inventories,
    "postgres",
    consequence="clients may be rejected after a failover",
    remedy="Copy the rules to every member, and reload Postgres",
)
def same_pg_hba(context: Context) -> Iterator[Observation]:
    """Every candidate has the primary's pg_hba.conf, apart from comments and rules for `replication` alone."""
    leader, primary, others = _compared(context)
    for name, other in others.items():
        primary_digests, digests = ([digest for _, digest in inventory.access_rules] for inventory in (primary, other))
        if primary_digests != digests:
            unique_lines = (
                (leader, [line for line, digest in primary.access_rules if digest not in digests]),
                (name, [line for line, digest in other.access_rules if digest not in primary_digests]),
            )
            differences = "; ".join(f"only on {node}: {_format_line_numbers(lines)}" for node, lines in unique_lines if lines)
            yield failed(name, f"pg_hba.conf differs between {leader} and {name} ({differences or 'the same rules in a different order'})")


def _format_line_numbers(numbers: Sequence[int]) -> str:
    more = f" and {len(numbers) - MAX_LISTED} more" if len(numbers) > MAX_LISTED else ""
    return f"line{'s' if len(numbers) > 1 else ''} {', '.join(map(str, numbers[:MAX_LISTED]))}{more}"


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


@_comparison(
    lambda context: len(_inventories(context)) > 1,
    "postgres",
    "redis",
    consequence="a failover would change the server's behaviour",
    remedy="Set the same value on every member",
)
def same_settings(context: Context) -> Iterator[Observation]:
    """The members have the same [settings](#compared-settings)."""
    members = _inventories(context)
    differing = differing_settings(members)
    names = list(differing)
    for name in names[:MAX_LISTED]:
        yield failed(name, f"{name} differs between members ({_format_values(differing[name])})")
    if names[MAX_LISTED:]:
        yield failed("more", f"more settings differ between members ({', '.join(names[MAX_LISTED:])})")
    digests = {node: DIGEST_PREFIX + inventory.settings_digest for node, inventory in members.items() if inventory.settings_digest}
    if not names and len(set(digests.values())) > 1:
        yield failed("", f"settings differ between members ({_format_values(digests)})")


def _format_values(by_node: Mapping[str, str]) -> str:
    """Format a setting's values like `pg1, pg2: 4MB; pg3: default`. Digests are shown as `value 1`, `value 2`."""
    nodes = {value: ", ".join(node for node in by_node if by_node[node] == value) for value in by_node.values()}
    hidden = [value for value in nodes if value.startswith(DIGEST_PREFIX)]
    return "; ".join(
        f"{node_names}: {f'value {hidden.index(value) + 1}' if value in hidden else value}" for value, node_names in nodes.items()
    )


# ------------------------------------------------------------------ Redis, also under Sentinel


@_comparison(lambda context: _compared(context)[0], "redis", consequence="", remedy="")
def quick_resynchronisation(context: Context) -> Iterator[Observation]:
    """The former primary would need no long resynchronisation after a switchover."""
    if warning := _compared(context)[1].switchover_warning:
        yield failed("", warning)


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


def _differences(context: Context, what: str, compare: Callable[[str, RedisAccess, str, RedisAccess], str]) -> Iterator[Observation]:
    members = list(_access(context).items())
    for name, replica in members[1:]:
        leader, primary = members[0]
        if differences := compare(leader, primary, name, replica):
            yield failed(name, f"{what} differ between {leader} and {name} ({differences})")


@_comparison(
    _access,
    "redis",
    "sentinel",
    consequence="a difference would go unnoticed",
    remedy="Grant +info and `ACL LIST` to quorate's login on Redis",
)
def comparable_users(context: Context) -> Iterator[Observation]:
    """The ACL users can be read through `redis.admin` or `sentinel.redis`, and their passwords can be compared."""
    members = _access(context)
    if unread := [name for name, access in members.items() if access.problem]:
        first = members[unread[0]]
        subject = "ACL users and modules" if first.modules is None else "ACL users"
        yield failed("users", f"cannot compare the {subject} of {', '.join(unread)} ({first.problem})")
    keys = {access.key_id for access in members.values() if access.key_id is not None}
    if "" in keys or len(keys) > 1:
        remedy = "Set api.peer_key_file to the same key on every member"
        yield failed("passwords", "cannot compare the passwords of ACL users", remedy=remedy)


@_comparison(
    _access,
    "redis",
    "sentinel",
    consequence="clients may be rejected after a failover",
    remedy="Run the same `ACL SETUSER` on every member, and save it with `ACL SAVE` or `CONFIG REWRITE`",
)
def same_users(context: Context) -> Iterator[Observation]:
    """Every candidate has the primary's ACL users, which Redis does not replicate."""
    yield from _differences(context, "ACL users", different_users)


@_comparison(
    _access,
    "redis",
    "sentinel",
    consequence="commands or replication may fail after a failover",
    remedy="Load the same modules on every member",
)
def same_modules(context: Context) -> Iterator[Observation]:
    """Every candidate has the primary's Redis modules, in the same versions."""
    yield from _differences(context, "modules", different_modules)
