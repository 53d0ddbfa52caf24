"""Elections: which member bootstraps a group, which takes a free lease and when, and its first synchronous standby. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.decision.command import BootstrapGroup
from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.election.confirmed_writes import awaited_replicas
from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import has_durable_data
from agent.decision.lease import Position
from agent.decision.records import guaranteed_standbys
from agent.decision.replication import durability
from agent.decision.view import BootstrapConfirmation, MemberView, ServiceState
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s

MAX_FAILED_BOOTSTRAPS = 3
"""After this many failed attempts to bootstrap with a running primary, that primary is stopped."""
SINGLE_MEMBER_ADVICE = "Configure only the member with the right data until the group is bootstrapped; members added later copy from it"


def can_adopt_running_primary(ctx: Context) -> bool:
    """Return whether the group can be bootstrapped without stopping the local service, which an operator started as the only primary.

    That is not done for Redis, which must save its data first. Nor is it done after repeated failures, or when an attempt has an unknown
    outcome and its first deadline is armed. The service is then stopped like any other.
    """
    candidacy = ctx.group.members.get(ctx.view.node)
    last_attempt = ctx.view.outcomes.get(BootstrapGroup.stored_as)
    is_unmanaged_primary = ctx.needs_bootstrap and ctx.state is ServiceState.PRIMARY and not ctx.view.service.sealed
    has_no_leftover_deadline = ctx.view.fences.armed_epoch is None or ctx.in_flight(BootstrapGroup)
    if (
        not is_unmanaged_primary
        or not has_no_leftover_deadline
        or (last_attempt is not None and last_attempt.failures >= MAX_FAILED_BOOTSTRAPS)
    ):
        return False
    is_durable = has_durable_data(ctx.engine)
    others = (member for name, member in ctx.view.members.items() if name != ctx.view.node)
    return is_durable and candidacy is not None and candidacy.may_lead and all(m.state is not ServiceState.PRIMARY for m in others)


def is_best_for_bootstrap(ctx: Context) -> bool:
    """Return whether this node should take the group's first lease, because it has the best data.

    Every configured member must have written its bootstrap confirmation, and all must belong to one database cluster. Only confirmations
    from the agent processes that are running now count, because a restarted agent has forgotten what it confirmed before.
    """
    confirmations = _all_confirmations(ctx)
    if not confirmations or ctx.view.node not in confirmations:
        return False
    with_data = {name: confirmation for name, confirmation in confirmations.items() if confirmation.position is not None}
    if len({confirmation.system_identifier for confirmation in with_data.values()}) > 1 or bootstrap_ambiguity(ctx):
        return False
    contenders = _contenders(with_data)
    allowed = [name for name in contenders if not _exclusion_by_settings(ctx, name)]
    return bool(allowed) and min(allowed, key=lambda name: _bootstrap_sort_key(ctx, name, contenders[name])) == ctx.view.node


def is_ruled_out_for_bootstrap(ctx: Context) -> bool:
    """Return whether all members have confirmed the bootstrap, but this node is not the one to take the first lease.

    Either another member has newer data, or the member with the newest data cannot be determined.
    """
    return bool(_all_confirmations(ctx)) and not is_best_for_bootstrap(ctx)


def bootstrap_ambiguity(ctx: Context) -> str:
    """Return why an operator must choose the data that the group begins with, or an empty string if that is not necessary.

    Offsets under different replication IDs cannot be compared: a replica that was disconnected long ago may have the highest.
    """
    contenders = {name: confirmation for name, confirmation in _contenders(_all_confirmations(ctx)).items() if confirmation.replication_id}
    has_unknown_age = any((confirmation.position or Position(0, 0)).timeline == 0 for confirmation in contenders.values())
    names = " or ".join(sorted(contenders))
    if has_unknown_age and len({confirmation.replication_id for confirmation in contenders.values()}) > 1:
        return f"cannot determine whether {names} has the newest data. {SINGLE_MEMBER_ADVICE}"
    if contenders and all(_exclusion_by_settings(ctx, name) for name in contenders):
        return f"{names} has the newest data, but is {_exclusion_by_settings(ctx, min(contenders))}"
    return ""


def _exclusion_by_settings(ctx: Context, name: str) -> str:
    return candidate.exclusion_by_settings(name, ctx.group, None, ctx.view.members.get(name))


def unconfirmed_members(ctx: Context) -> tuple[str, ...]:
    """Return the other members that have not confirmed the bootstrap yet, each with the state of its service."""
    confirmed = {name for name, confirmation in ctx.view.confirmations.items() if _is_confirmation_valid(ctx, confirmation)}
    missing = (
        ctx.view.members[name] for name in sorted(ctx.group.members) if name not in {*confirmed, ctx.view.node} and name in ctx.view.members
    )
    return tuple(f"{member.name} ({member.problem or state_text(ctx.group.engine, member)})" for member in missing)


def _contenders(confirmations: Mapping[str, BootstrapConfirmation]) -> Mapping[str, BootstrapConfirmation]:
    """Return the bootstrap confirmations of the members that may have the newest data.

    If positions cannot be compared, these are the members that were primaries before the bootstrap and still have that data.
    """
    return {
        name: confirmation
        for name, confirmation in confirmations.items()
        if confirmation.was_primary_before_bootstrap and confirmation.replication_id
    } or confirmations


def _all_confirmations(ctx: Context) -> Mapping[str, BootstrapConfirmation]:
    """Return the bootstrap confirmations of all members by name, or an empty mapping if any is missing.

    A running primary that the group adopts needs no stored confirmation, because its current state is used. The position of a streaming
    standby is capped at that primary's. The standby cannot have newer data, but its confirmation may be more recent than the last poll of
    the primary.
    """
    confirmations = {
        name: confirmation
        for name, confirmation in ctx.view.confirmations.items()
        if name in ctx.group.members and _is_confirmation_valid(ctx, confirmation)
    }
    if can_adopt_running_primary(ctx):
        service = ctx.view.service
        node = ctx.view.node
        local_position = service.position or Position(0, 0)
        for name, confirmation in confirmations.items():
            if ctx.view.members[name].receiving and confirmation.position is not None:
                confirmations[name] = replace(confirmation, position=min(confirmation.position, local_position))
        confirmations[node] = BootstrapConfirmation(
            node, 0, ctx.view.incarnation, service.position, service.system_identifier, service.history, was_primary_before_bootstrap=True
        )
    return confirmations if len(confirmations) == len(ctx.group.members) else {}


def _is_confirmation_valid(ctx: Context, confirmation: BootstrapConfirmation) -> bool:
    """Return whether the confirmation is from the member's current agent run, and its service is still not a primary."""
    member = ctx.view.members.get(confirmation.node)
    return member is not None and member.incarnation == confirmation.incarnation and member.state is not ServiceState.PRIMARY


def _bootstrap_sort_key(ctx: Context, name: str, confirmation: BootstrapConfirmation) -> tuple[int, int, bool, int, str]:
    """Sort by position. With equal data, the member that was the primary comes first, regardless of priorities."""
    position = confirmation.position or Position(0, 0)
    was_not_primary = not confirmation.was_primary_before_bootstrap
    return (-position.timeline, -position.lsn, was_not_primary, -ctx.group.members[name].priority, name)


def is_takeover_due(ctx: Context) -> bool:
    """Return whether this node's time to take the free lease has come."""
    due_at = takeover_due_at(ctx)
    return due_at is not None and observer_elapsed_s(due_at, ctx.now) >= 0


def takeover_due_at(ctx: Context) -> Instant | None:
    """Return when this node may take the free lease, or None if the lease is not free or this node is not a candidate.

    The first candidate may take it at once, and each lower rank waits longer. After a switchover, only the target may take it during the
    first takeover_wait, and a member that would lose a write gives the old primary a further restart_timeout to take it back. After a power
    failure of all Redis hosts, the last leader comes first, because its file has the most data. The other members give it restart_timeout
    to reacquire or release its lease. A Redis also waits up to the ttl for any replica that may have more data.
    """
    free_since = ctx.lease_free_since
    record = ctx.record
    if free_since is None or record is None or not ctx.is_lease_free or ctx.view.node not in ctx.ranking.order:
        return None
    if record.heir is not None and record.is_cleanly_released:
        may_lose_writes = switchover_may_lose_writes(ctx)
        if _is_ready_switchover_target(ctx) and not may_lose_writes:
            return free_since
        earliest = free_since.after(record.terms.takeover_wait_s + (ctx.group.restart_timeout_s if may_lose_writes else 0.0))
    elif ctx.view.service.is_reloaded and not ctx.was_released and not ctx.is_holder_by_record:
        earliest = free_since.after(ctx.group.restart_timeout_s)
    else:
        earliest = free_since
    rank_delay_s = ctx.ranking.order.index(ctx.view.node) * candidate.RANK_STEP_S
    due_at = earliest.after(site_delay_s(ctx, ctx.view.node) + rank_delay_s)
    if ctx.engine.has_data and not ctx.engine.survives_a_crash:
        last_chance_at = free_since.after(ctx.group.terms.ttl_s + rank_delay_s)
        return (
            last_chance_at if observer_elapsed_s(due_at, last_chance_at) > 0 and awaited_replicas(ctx.view, ctx.ranking.order) else due_at
        )
    if not ctx.engine.has_data or candidate.has_enough_positions(ctx.group, record, ctx.view.members, free_since, ctx.now):
        return due_at
    return due_at.after(candidate.POSITION_WAIT_S)


def site_delay_s(ctx: Context, node: str) -> float:
    """Return how long `node` must wait before taking a free lease, so that members in the last leader's site can take it first.

    The result is 0 for a node in that site. The delay depends on how the lease became free: an expired lease may mean a short partition,
    whereas a released lease shows that the site is reachable. So does a vote from that site against the leader.
    """
    group = ctx.group
    record = ctx.record
    if group.sites is None or record is None or not group.are_in_different_sites(node, record.holder):
        return 0.0
    if not ctx.was_released and not _is_down_for_its_site(ctx):
        return group.sites.failover_delay_s
    has_candidate_in_leader_site = any(
        name != record.holder and not group.are_in_different_sites(name, record.holder) for name in ctx.ranking.eligible_soon
    )
    return group.terms.takeover_wait_s if has_candidate_in_leader_site else 0.0


def _is_down_for_its_site(ctx: Context) -> bool:
    """Return whether a reachable voter in the leader's site finds the leader down.

    A heartbeat would not be enough: after a partition, it may arrive before the leader's next renewal. A voter waits for that.
    """
    assert ctx.record is not None
    holder = ctx.record.holder
    return any(vote.voter != holder and not ctx.group.are_in_different_sites(vote.voter, holder) for vote in ctx.down_votes)


def switchover_may_lose_writes(ctx: Context) -> bool:
    """Return whether this member may lack unprotected commits of a primary that stepped down, and that can still take the lease back.

    After a forced stop, the end of that primary's WAL is known only once it has replayed all of it.
    """
    record = ctx.record
    assert record is not None
    if record.protects_commits or record.holder == ctx.view.node or not has_durable_data(ctx.engine):
        return False
    former = ctx.view.members.get(record.holder)
    if former is None or former.is_shutting_down or not is_fresh(former, ctx.group.renew_s, ctx.now):
        return False
    has_replayed_all = former.state is ServiceState.STANDBY and former.stopped_for_epoch == record.epoch
    end = record.final_position or (former.position if has_replayed_all else None)
    position = ctx.view.service.position
    return end is None or position is None or position.lsn < end.lsn


def _is_ready_switchover_target(ctx: Context) -> bool:
    """Return whether this node is the switchover target and has everything up to the old primary's final position."""
    record = ctx.record
    position = ctx.view.service.position
    if record is None or record.heir != ctx.view.node or position is None:
        return False
    return record.final_position is None or position.lsn >= record.final_position.lsn


def initial_sync_names(ctx: Context) -> tuple[str, ...] | None:
    """Return the standbys that the promoted service waits for from its very first commit, or None in `async`.

    A recorded sync set takes precedence, even if its members are down. After a restart in place, the record still guarantees that they have
    every acknowledged write, whatever the configuration now contains.
    """
    if guaranteed := guaranteed_standbys(ctx):
        return tuple(sorted(guaranteed))
    return best_sync_names(ctx)


def best_sync_names(ctx: Context) -> tuple[str, ...] | None:
    """Return the best synchronous standby for the local service as the primary, or None in `async`."""
    if not ctx.is_sync:
        return None
    group = durability.with_delayed_as_nosync(ctx.group, ctx.view.members)
    candidates = [
        (
            not durability.is_preferred(group, ctx.view.node, name),
            name in ctx.unfit,
            -(member.position or Position(0, 0)).lsn,
            -ctx.group.members[name].priority,
            name,
        )
        for name, member in ctx.view.members.items()
        if name in ctx.group.members
        and name != ctx.view.node
        and member.state is ServiceState.STANDBY
        and not member.is_shutting_down
        and member.diverged is None
        and is_fresh(member, ctx.group.renew_s, ctx.now)
        and group.members[name].may_be_synchronous
        and not _is_ahead_of_local_service(ctx, member)
        and not _needs_full_sync(ctx, member)
    ]
    return (min(candidates)[-1],) if candidates else durability.names_without_standby(group)


def _is_ahead_of_local_service(ctx: Context, member: MemberView) -> bool:
    """Return whether the member has WAL that the new primary lacks. It must be rewound first, and no commit should wait for that."""
    position = ctx.view.service.position
    is_final = not ctx.view.service.receiving
    return is_final and position is not None and member.position is not None and member.position > position


def _needs_full_sync(ctx: Context, member: MemberView) -> bool:
    """Return whether a Redis replica could not continue the local stream. No reply should wait for its copy."""
    service = ctx.view.service
    if ctx.engine.survives_a_crash:
        return False
    timelines = {position.timeline for position in (member.position, service.position) if position is not None}
    return member.is_reloaded or service.is_reloaded or len(timelines) != 1 or 0 in timelines
