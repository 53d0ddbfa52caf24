"""Compares standbys with the primary to find what a failover or switchover would lose, and what would delay it.

Warnings do not change the verdict: a difference may be intended, and before Postgres 17 a logical slot cannot be kept at all.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from agent.decision.election.candidate import exclusion_by_settings, has_replay_backlog
from agent.decision.election.quorum import is_fresh
from agent.decision.view import Inventory, LogicalSlots, MemberView, View
from agent.reporting.access_warnings import access_warnings
from agent.toolkit.instant import Instant
from agent.toolkit.text import size_text

MAX_LINES = 5


def failover_warnings(view: View, leader: str | None, now: Instant) -> tuple[str, ...]:
    """Return warnings about the problems that a failover to one of the standbys would cause.

    Examples are a WAL replay backlog, lost replication slots and different access rules. Members that are unreachable or may never be
    promoted are ignored.
    """
    standbys = {
        name: member
        for name, member in sorted(view.members.items())
        if name != leader and name in view.group.members and is_fresh(member, view.group.renew_s, now)
        if not exclusion_by_settings(name, view.group, view.lease.record, member)
    }
    warnings = [
        f"{name} has {size_text(member.replay_lag_bytes or 0)} of WAL to replay before it could accept writes"
        for name, member in standbys.items()
        if has_replay_backlog(member)
    ]
    primary = view.members.get(leader or "")
    if primary is not None and primary.inventory is not None:
        others = {name: member.inventory for name, member in standbys.items() if member.inventory is not None}
        warnings += _logical_slot_warnings(view, primary, {name: standbys[name] for name in others})
        warnings += _lost_physical_slots(primary.inventory, others)
        warnings += filter(None, (_different_rules(primary.name, primary.inventory, name, other) for name, other in others.items()))
        if primary.inventory.switchover_warning:
            warnings.append(primary.inventory.switchover_warning)
        if primary.inventory.redis is not None:
            replicas = {name: other.redis for name, other in others.items() if other.redis is not None}
            warnings += access_warnings(primary.name, primary.inventory.redis, replicas)
    return tuple(warnings)


def _logical_slot_warnings(view: View, primary: MemberView, standbys: Mapping[str, MemberView]) -> Iterator[str]:
    """Yield a warning for each slot that a promotion would lose, or whose consumer may be ahead of a standby that can be promoted."""
    state = primary.logical_slots or LogicalSlots()
    sync_set = None if view.lease.record is None else view.lease.record.sync_set
    not_awaited = " or ".join(name for name in standbys if (sync_set is None or name in sync_set) and name not in state.awaited)
    for slot in () if primary.inventory is None else primary.inventory.logical_slots:
        without_copy = (name for name, member in standbys.items() if slot not in (member.logical_slots or LogicalSlots()).failover)
        if names := " or ".join(without_copy):
            yield f"logical replication slot {slot} is lost if {names} is promoted. Its consumer will have to resynchronise"
        elif not_awaited:
            remedy = "Check max_replication_slots" if state.is_managed else "Set `logical_slots: failover`"
            yield (
                f"the consumer of logical replication slot {slot} can skip changes if {not_awaited} is promoted, because "
                f"synchronized_standby_slots does not hold it back. {remedy}"
            )


def _lost_physical_slots(primary: Inventory, others: Mapping[str, Inventory]) -> Iterator[str]:
    for slot in primary.physical_slots:
        if standbys_without := " or ".join(name for name, other in others.items() if slot not in other.physical_slots):
            yield (
                f"physical replication slot {slot} is lost if {standbys_without} is promoted. Add it to keep_slots, "
                "or drop it if it is unused"
            )


def _different_rules(leader: str, primary: Inventory, standby: str, other: Inventory) -> str:
    primary_digests, standby_digests = ([digest for _, digest in inventory.access_rules] for inventory in (primary, other))
    if primary_digests == standby_digests:
        return ""
    unique_lines = (
        (leader, [line for line, digest in primary.access_rules if digest not in standby_digests]),
        (standby, [line for line, digest in other.access_rules if digest not in primary_digests]),
    )
    differences = (
        "; ".join(f"only on {node}: {_format_line_numbers(lines)}" for node, lines in unique_lines if lines)
        or "the same rules in a different order"
    )
    return f"pg_hba.conf differs between {leader} and {standby} ({differences}). Clients may be rejected if {standby} is promoted"


def _format_line_numbers(numbers: Sequence[int]) -> str:
    more = f" and {len(numbers) - MAX_LINES} more" if len(numbers) > MAX_LINES else ""
    return f"line{'s' if len(numbers) > 1 else ''} {', '.join(map(str, numbers[:MAX_LINES]))}{more}"
