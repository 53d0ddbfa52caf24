"""The preconditions of orders. Each function returns a Refusal, or None if it has no objection. Pure.

They are evaluated twice: by the node that plans an order, and by the named member just before it writes the lease.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import replace

from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.election.quorum import FRESH_PERIODS, is_fresh
from agent.decision.lease import LeaseState, is_of_a_newer_version
from agent.decision.operator.order import ASSUME_DOWN_AFTER_S, NodeEpochState, OrderKind, OrderRequest, Refusal
from agent.decision.view import MemberView, ServiceState
from agent.decision.wording import state_text
from agent.toolkit.instant import Instant, observer_elapsed_s


def reachable_nodes(ctx: Context) -> dict[str, MemberView]:
    """Return the nodes whose agents are running and use this coordinator."""
    return {name: member for name, member in sorted(ctx.view.members.items()) if is_fresh(member, ctx.group.renew_s, ctx.now)}


def epoch_states(ctx: Context) -> list[NodeEpochState]:
    return [member.epoch_state for member in reachable_nodes(ctx).values()]


def known_nodes(ctx: Context) -> tuple[str, ...]:
    """Return every node that may take part in the group. One host's configuration is not enough, because it may lack the leader."""
    return tuple(sorted({*reachable_nodes(ctx), *(name for epoch_state in epoch_states(ctx) for name in epoch_state.nodes)}))


def highest_epoch(ctx: Context) -> int:
    view = ctx.view
    stored = [*(vote.epoch for vote in view.votes.values()), *(member.highest_epoch for member in view.members.values())]
    return max([0 if ctx.record is None else ctx.record.epoch, *stored, *(epoch_state.epoch for epoch_state in epoch_states(ctx))])


def highest_timeline(ctx: Context) -> int:
    """Return the highest timeline that was used or reserved, including those in the last heartbeats of nodes that are down."""
    recorded = () if ctx.record is None else ctx.record.promotions
    reported = (member.epoch_state.timeline for member in ctx.view.members.values())
    return max([0, *reported, *(promotion.timeline for promotion in recorded)])


def is_untrusted(ctx: Context) -> bool:
    """Return whether the stored lease record is missing, or any node reports that the coordinator has gone back to an earlier state."""
    return ctx.record is None or ctx.is_coordinator_restored or any(epoch_state.went_back for epoch_state in epoch_states(ctx))


def running_primary(ctx: Context) -> MemberView | None:
    return next((member for member in reachable_nodes(ctx).values() if member.state is ServiceState.PRIMARY), None)


def common_refusal(ctx: Context, node: str) -> Refusal | None:
    """Return a reason that forbids any order for `node`, or None."""
    name = ctx.group.name
    entry = ctx.view.lease.entry
    nodes = reachable_nodes(ctx)
    if node not in ctx.group.members:
        return Refusal(f"{node} is not a member of {name}; members: {', '.join(sorted(ctx.group.members))}")
    if ctx.is_coordinator_unreachable and ctx.group.active_site is not None:
        cause = f"{ctx.view.node} cannot reach the coordinator of site {ctx.group.active_site}"
        return Refusal(cause, "Restore the connection, or use another host")
    if ctx.is_coordinator_unreachable:
        advice = "Restore the connection. If the coordinator is lost for good, configure an empty one on every host and restart the agents"
        return Refusal(f"{ctx.view.node} cannot reach the coordinator", advice)
    if ctx.record is None and entry is not None and is_of_a_newer_version(entry.value):
        return Refusal("a newer version of quorate wrote the lease", f"Upgrade the agent on {ctx.view.node}")
    if node not in nodes:
        return Refusal(f"the agent on {node} is unreachable", "Start it, or name another member")
    if untrusted := [member for member in nodes.values() if member.has_duplicate_name or member.is_too_old]:
        return Refusal(f"{untrusted[0].name}: {untrusted[0].problem}")
    return Refusal(f"{node} is shutting down") if nodes[node].is_shutting_down else None


# ------------------------------------------------------------------ failover


def failover_refusal(ctx: Context, node: str) -> Refusal | None:
    """Return why a forced failover to `node` is refused, or None.

    A forced failover waives objections to one member. It never waives anything that prevents two primaries.
    """
    return common_refusal(ctx, node) or lease_not_free_refusal(ctx, node) or not_needed_refusal(ctx) or _objection_refusal(ctx, node)


def lease_not_free_refusal(ctx: Context, node: str) -> Refusal | None:
    record = ctx.record
    name = ctx.group.name
    recovery = OrderRequest(OrderKind.RECOVER, node)
    use_recovery = f"Use `{recovery.command_line(name)}`"
    if record is None or is_untrusted(ctx):
        return Refusal(f"the coordinator has no valid lease for {name}", use_recovery, recovery)
    holder = record.holder
    if record.paused:
        advice = f"Run `quorate resume {name}`; if {holder} is permanently lost, `quorate status` names the command"
        return Refusal("the group is paused", advice)
    if ctx.vetoes:
        return Refusal(f"{ctx.vetoes[0].node} still accepts writes", "Stop it first")
    if not (record.is_cleanly_released or ctx.is_expired):
        if ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY and ctx.lease_unchanged_s < record.terms.ttl_s / 2:
            return Refusal(f"{holder} is the primary and renews its lease", f"Use `quorate switchover {name} --to {node}`")
        return Refusal(f"{holder} still holds the lease", "Wait until it expires; `quorate status` then names the command")
    if not ctx.is_lease_free:
        votes = f"{len(ctx.down_votes)} of the {record.votes_needed} required voters report {holder} as down"
        return Refusal(votes, f"{use_recovery} if the others are lost", recovery)
    return None


def not_needed_refusal(ctx: Context) -> Refusal | None:
    eligible = ctx.ranking.eligible_soon
    return Refusal(f"{eligible[0]} is eligible, and is promoted automatically") if eligible else None


def _objection_refusal(ctx: Context, node: str) -> Refusal | None:
    assert ctx.record is not None
    member = ctx.view.members[node]
    objection = member.pending_restore or candidate.forced_failover_objection(
        node, ctx.group, ctx.record, ctx.view.members, ctx.engine, ctx.now
    )
    if not objection:
        return None
    recovery = OrderRequest(OrderKind.RECOVER, node)
    advice = f"Name another member, or use `{recovery.command_line(ctx.group.name)}`"
    return Refusal(f"{node} cannot be promoted ({objection})", advice, recovery)


# ------------------------------------------------------------------ recover


def recovery_refusal(ctx: Context, request: OrderRequest) -> Refusal | None:
    """Return why a recovery is refused, or None.

    Every node must either take part or be assumed down, and nothing may contradict that assumption.
    """
    if refusal := common_refusal(ctx, request.node):
        return refusal
    nodes = known_nodes(ctx)
    target = ctx.view.members[request.node]
    if unknown := [name for name in request.assume_down if name not in nodes]:
        return Refusal(f"--assume-down: {unknown[0]} is not a node of {ctx.group.name}; nodes: {', '.join(nodes)}{_sites_text(ctx)}")
    unreachable = tuple(name for name in nodes if name not in reachable_nodes(ctx))
    if missing := [name for name in unreachable if name not in request.assume_down]:
        suggested = replace(request, assume_down=unreachable)
        advice = f"Start it or, if the host is powered off, run `{suggested.command_line(ctx.group.name)}`"
        return Refusal(f"the agent on {', '.join(missing)} is unreachable", advice, suggested)
    if target.pending_restore:
        return Refusal(f"{request.node} cannot be promoted yet: {target.pending_restore}")
    if target.epoch_state.is_empty:
        return Refusal(f"{request.node} has no data", "Name another member, or restore a backup there and add --restored")
    return _assume_down_refusal(ctx, request.assume_down)


def _sites_text(ctx: Context) -> str:
    return "" if ctx.group.sites is None else f"; sites: {', '.join(sorted({*ctx.group.sites.of.values()}))}"


def _assume_down_refusal(ctx: Context, nodes: Collection[str]) -> Refusal | None:
    for node in nodes:
        if node in reachable_nodes(ctx):
            return Refusal(f"the agent on {node} is running", "Leave it out of --assume-down")
        if is_seen_as_primary(ctx, node):
            return Refusal(f"{node} is the primary, but its agent is not seen here", "Start that agent, or give all nodes its coordinator")
    remaining_s = max((ASSUME_DOWN_AFTER_S - time_since_last_seen_s(ctx, node) for node in nodes), default=0.0)
    if remaining_s > 0:
        wait_s = math.ceil(remaining_s)
        cause = f"a node can be assumed down only after {ASSUME_DOWN_AFTER_S:.0f} s without a sign of life"
        return Refusal(cause, f"Try again in {wait_s} s", retry_after_s=wait_s)
    for name, member in reachable_nodes(ctx).items():  # after the wait, because a standby notices a dead host only at its own timeout
        if member.receiving and member.upstream in nodes:
            return Refusal(f"{name} is still streaming from {member.upstream}", f"Stop the server on {member.upstream}, or start its agent")
    return None


def is_seen_as_primary(ctx: Context, node: str) -> bool:
    seen_at = ctx.view.seen_writing.get(node)
    return seen_at is not None and observer_elapsed_s(seen_at, ctx.now) <= FRESH_PERIODS * ctx.group.renew_s


def time_since_last_seen_s(ctx: Context, node: str) -> float:
    """Return for how long this node has been reading the coordinator without any sign of life from `node`."""
    since = ctx.view.coordination.connected_since
    return 0.0 if since is None else min(observer_elapsed_s(moment, ctx.now) for moment in (since, *signs_of_life(ctx, node)))


def signs_of_life(ctx: Context, node: str) -> Iterator[Instant]:
    """Yield when the node's heartbeat and its lease last changed, and when it was last seen as the primary."""
    member = ctx.view.members.get(node)
    observed_lease = ctx.view.lease.observed_lease
    if member is not None:
        yield member.heartbeat_at
    if observed_lease is not None and ctx.record is not None and ctx.record.holder == node:
        yield observed_lease.since
    if node in ctx.view.seen_writing:
        yield ctx.view.seen_writing[node]


# ------------------------------------------------------------------ reinit


def reinit_refusal(ctx: Context, node: str) -> Refusal | None:
    """Return why a rebuild of `node` is refused, or None. A member's data is replaced only while another is the primary."""
    if not ctx.engine.has_data:
        return Refusal(f"{ctx.group.name} is a service group, which has no data to rebuild", "Use `quorate restart`")
    if refusal := common_refusal(ctx, node):
        return refusal
    record = ctx.record
    if record is None or ctx.is_coordinator_restored or record.state is not LeaseState.HELD or record.holder not in reachable_nodes(ctx):
        return Refusal(f"{ctx.group.name} has no primary to copy from", f"See: quorate status {ctx.group.name}")
    if record.holder == node:
        return Refusal(f"{node} is the leader", "Switch over to another member first")
    if record.paused:
        return Refusal("the group is paused", f"Run `quorate resume {ctx.group.name}` first")
    leader = ctx.view.members[record.holder]
    if leader.state is ServiceState.PRIMARY:
        return None
    return Refusal(f"there is no primary to copy from: {state_text(ctx.group.engine, leader, record.holder)}")
