"""`durability: sync` for Redis, whose replies are held until the synchronous standby has the writes before them. Pure.

The sync set changes as for Postgres (durability.py). But a Redis forgets when it restarts, so the lease record also names the run of each
server that has every acknowledged write. These are the *complete servers*. A member may be promoted if it is one of them, or has reached
the final position of one. If all of them have restarted, the best remaining data is used. docs/protocol.md has the argument.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import Engine, Loss
from agent.decision.group import Durability, GroupSpec
from agent.decision.lease import LeaseRecord, Position
from agent.decision.lease_record import CompleteServer, boot_of
from agent.decision.replication.divergence import EMPTY_POSITION
from agent.decision.view import MemberView, ServiceState, View
from agent.toolkit.instant import Instant


class Doubt(NamedTuple):
    """Why a candidate may lack an acknowledged write. `is_brief` if a running replica is about to report."""

    sentence: str
    is_brief: bool = False
    is_open: bool = False
    """Whether the member that would settle it is unreachable or not running."""


def reason_for_async(group: GroupSpec, record: LeaseRecord | None, members: Mapping[str, MemberView], leader: str) -> str:
    """Return why this leader's replies are not held although the group has `sync`, or an empty string."""
    member = members.get(leader)
    older = [name for name in group.nodes if name in members and not members[name].reads_complete_servers]
    reasons = (
        (record is not None and record.paused, "the group is paused"),
        (member is not None and member.is_cache and not group.keeps_confirmed_writes, "a cache, because it evicts keys"),
        (member is not None and member.can_hold_replies is False, f"{leader} cannot hold replies"),
        (bool(older), f"the agent on {', '.join(older)} is of an earlier release"),
    )
    return "" if group.is_strict else next((sentence for applies, sentence in reasons if applies), "")


def is_sync(view: View, record: LeaseRecord | None, engine: Engine) -> bool:
    """Return whether the local service, as the primary, is to wait for a standby. A Redis that has yet to be tested changes nothing."""
    if view.group.durability is not Durability.SYNC or engine.survives_a_crash:
        return view.group.durability is Durability.SYNC
    is_known = view.service.can_hold_replies is not None or view.group.is_strict or (record is not None and record.sync_set is not None)
    return is_known and not reason_for_async(view.group, record, view.members, view.node)


# ------------------------------------------------------------------ recording the complete servers


def of_primary(view: View, record: LeaseRecord, sync_set: tuple[str, ...]) -> tuple[CompleteServer, ...]:
    """Return the complete servers that a primary records with this sync set. A standby that restarted qualifies again by catching up."""
    servers = {server.node: server for server in record.complete_servers or () if server.node in sync_set}
    servers |= {r.name: CompleteServer(r.name, r.run_id) for r in view.service.replicas if r.name in sync_set and r.is_sync}
    return with_local_server(view, tuple(servers.values()))


def with_local_server(view: View, servers: tuple[CompleteServer, ...]) -> tuple[CompleteServer, ...]:
    local = CompleteServer(view.node, view.service.run_id, boot_of(view.incarnation))
    return tuple(sorted((*(server for server in servers if server.node != view.node), local), key=lambda server: server.node))


def is_complete(member: MemberView | None, record: LeaseRecord) -> bool:
    """Return whether the member still runs the server that the record names as having every acknowledged write."""
    if member is None or member.name not in _names(record) or not member.run_id:
        return False
    return any((server.node, server.run_id) == (member.name, member.run_id) for server in record.complete_servers or ())


def _names(record: LeaseRecord) -> list[str]:
    """Return the members that must have had every write. The servers of an earlier epoch do not count, because the holder may have led."""
    return sorted({record.holder, *(record.sync_set or ())})


# ------------------------------------------------------------------ elections


def doubt_about(
    candidate: MemberView, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Doubt | None:
    """Return why this standby may lack an acknowledged write that a complete server has, or None if it may be promoted."""
    if record.complete_servers is None or record.sync_set is None or is_complete(candidate, record):
        return None
    others = [name for name in _names(record) if name != candidate.name]
    reachable = [members[name] for name in others if is_fresh(members.get(name), group.renew_s, now)]
    standbys = [member for member in reachable if member.state is ServiceState.STANDBY]
    if complete := [member for member in standbys if is_complete(member, record)]:
        return _doubt_from_complete(candidate, complete, record)
    down = (member for member in reachable if member.state is ServiceState.DOWN)
    stopped = [member for member in down if member.position is not None or _has_copied_from(member, candidate, record)]
    if unknown := sorted({*others} - {member.name for member in (*standbys, *stopped)}):
        return Doubt(f"{' or '.join(unknown)} may have acknowledged writes that it lacks (durability: sync)", is_open=True)
    if (former := former_primary(group, record, members, now)) is not None:
        return None if former.name == candidate.name else _has_restarted_with_more(former)
    return None if has_whole_file(candidate, record) else _doubt_from_restarted(candidate, [*standbys, *stopped], record, engine)


def exempt_from_lag_limits(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], now: Instant) -> set[str]:
    """Return the members that may seem behind, but lack only writes whose replies were still held."""
    if not record.holds_replies:
        return set()
    former = former_primary(group, record, members, now)
    return {name for name, member in members.items() if member is former or is_complete(member, record)}


def _doubt_from_complete(candidate: MemberView, complete: list[MemberView], record: LeaseRecord) -> Doubt | None:
    final = [member for member in complete if is_final(member, record)]
    if not final:
        return Doubt(f"waiting for the final position of {complete[0].name}", is_brief=True)
    if any(_position(candidate) >= _position(member) for member in final):
        return None
    return Doubt(f"it lacks writes that {final[0].name} has (durability: sync)", is_brief=len(final) < len(complete))


def is_final(member: MemberView, record: LeaseRecord) -> bool:
    """Return whether the member can confirm no further write. Before it replicates again, it publishes that."""
    return member.stopped_for_epoch == record.epoch


def _doubt_from_restarted(candidate: MemberView, restarted: list[MemberView], record: LeaseRecord, engine: Engine) -> Doubt | None:
    for member in restarted:
        is_ahead = _position(member) > _position(candidate) and member.diverged is None and not engine.divergence(member, record)
        is_older_file = member.is_reloaded and _has_copied_from(member, candidate, record)
        if has_whole_file(member, record) or (is_ahead and not is_older_file):
            return _has_restarted_with_more(member)
    return None


def _has_restarted_with_more(member: MemberView) -> Doubt:
    return Doubt(f"{member.name} has restarted with writes that it may lack (durability: sync)")


def former_primary(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], now: Instant) -> MemberView | None:
    """Return the primary of an earlier epoch if it has its whole file, and no member shows that a successor was promoted."""
    reachable = [member for member in members.values() if is_fresh(member, group.renew_s, now)]
    timeline = max((_position(member).timeline for member in reachable), default=0)
    earlier = (member for member in reachable if member.name not in _names(record) and member.state is ServiceState.STANDBY)
    return next((member for member in earlier if _position(member).timeline == timeline and _has_file_of_same_boot(member, record)), None)


def _has_copied_from(member: MemberView, candidate: MemberView, record: LeaseRecord) -> bool:
    """Return whether the member's files have only what it replicated from the candidate's file. A later holder may have led itself."""
    timeline = _position(candidate).timeline
    may_have_led = member.name == record.holder and (member.position is None or member.position.timeline > timeline)
    return _has_last_file(candidate, record) and not may_have_led


def _has_last_file(member: MemberView, record: LeaseRecord) -> bool:
    """Return whether the member has loaded the append-only file that it wrote as the last primary."""
    timeline = _position(member).timeline
    newest = record.newest_promotion
    has_led = any((promotion.node, promotion.timeline) == (member.name, timeline) for promotion in record.promotions)
    return member.is_reloaded and has_led and (newest is None or timeline >= newest.timeline)


def has_whole_file(member: MemberView, record: LeaseRecord) -> bool:
    """Return whether the last primary has restarted without a reboot, so that its file has more than its recorded position shows."""
    return member.name in _names(record) and _has_file_of_same_boot(member, record)


def _has_file_of_same_boot(member: MemberView, record: LeaseRecord) -> bool:
    boots = (server.boot for server in record.complete_servers or () if server.node == member.name)
    return boot_of(member.incarnation) in boots and _has_last_file(member, record)


def has_best_data(view: View, record: LeaseRecord, now: Instant) -> bool:
    """Return whether the local Redis is a complete server, or has restarted with its whole file while no other one is left."""
    if record.holds_replies and is_complete(view.members[view.node], record):
        return True
    is_whole = record.holds_replies and has_whole_file(view.members[view.node], record)
    others = {name: member for name, member in view.members.items() if name != view.node}
    return is_whole and not has_complete_standby(view.group, record, others, now)


def for_forecast(view: View, record: LeaseRecord) -> LeaseRecord:
    """Return the record without the earlier epoch's members if the holder's Redis has restarted, and so cannot prove that it never led."""
    has_restarted = record.complete_servers is not None and not is_complete(view.members.get(record.holder), record)
    return replace(record, had_all=()) if has_restarted else record


def with_final_holder(members: Mapping[str, MemberView], record: LeaseRecord) -> Mapping[str, MemberView]:
    """Return the members as they would be after a release of the lease, when a holder that is no primary has its final position."""
    holder = members.get(record.holder)
    if holder is None or record.complete_servers is None or holder.state is not ServiceState.STANDBY:
        return members
    return {**members, holder.name: replace(holder, stopped_for_epoch=record.epoch)}


def data_loss(view: View, record: LeaseRecord, engine: Engine, now: Instant) -> Loss | None:
    """Return the acknowledged writes that the local Redis, which holds the lease, may have lost in a restart."""
    doubt = doubt_about_local_data(view, record, engine, now) if view.service.state is ServiceState.STANDBY else None
    return None if doubt is None else Loss(f"Redis has restarted, and {doubt.sentence}", is_inconclusive=doubt.is_open)


def doubt_about_local_data(view: View, record: LeaseRecord, engine: Engine, now: Instant) -> Doubt | None:
    return doubt_about(view.members[view.node], view.group, record, view.members, engine, now)


def has_complete_standby(group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], now: Instant) -> bool:
    return any(is_complete(members.get(name), record) and is_fresh(members.get(name), group.renew_s, now) for name in _names(record))


def _position(member: MemberView) -> Position:
    return member.position or EMPTY_POSITION
