"""Shortens the change of a Postgres leader, by moving work out of the time in which no member accepts writes. Pure.

When a planned stop begins, the leader names its successor in its heartbeat. While the primary still writes its checkpoint:

- The successor creates its slots and sets its synchronous standby. It stays read-only, and the promotion checks both again.
- In `sync`, the other standbys stream from the successor, and keep doing so through its promotion. They are outside the sync set, so no
  commit of the old primary waits for them and none of them is eligible. If the successor fails, they return to the leader.

The successor then stops replicating as soon as its stream ends, without waiting for the release of the lease. A primary that is shutting
down accepts no new connection, so nothing more could arrive. The election compares the final positions as usual.
"""

from __future__ import annotations

from typing import cast

from agent.decision import safeguards
from agent.decision.command import Command, FollowLeader, PreparePromotion, StopReceiving, StopService
from agent.decision.context import Context
from agent.decision.election.fitness import planned_change
from agent.decision.election.quorum import is_fresh
from agent.decision.election.succession import best_sync_names
from agent.decision.engine_contract import has_durable_data
from agent.decision.view import IntentKind, ServiceState, ServiceView


def successor_to_announce(ctx: Context) -> str:
    """Return the member for which this leader is stopping its primary, or an empty string if there is none or the choice is still open."""
    if ctx.held_lease is None or not has_durable_data(ctx.engine) or not (ctx.in_flight(StopService) or safeguards.completed_stop(ctx)):
        return ""
    target = safeguards.switchover_target(ctx)
    if target is None:
        return ""
    intent = ctx.view.intent(IntentKind.SWITCHOVER)
    return target if ctx.forecast_ranking.order == (target,) or (intent is not None and intent.node == target) else ""


def successor_of(ctx: Context) -> str | None:
    """Return the member to which another leader is handing over its Postgres, as long as that member can take over."""
    record = ctx.record
    leader = ctx.leader
    if record is None or record.paused or ctx.held_lease is not None or not has_durable_data(ctx.engine) or ctx.view.coordination.went_back:
        return None
    if ctx.was_released:
        return record.heir if record.heir in ctx.ranking.eligible_soon else None
    if leader is None or not leader.successor or leader.highest_epoch != record.epoch or ctx.is_lease_free:
        return None
    is_current = ctx.is_led_by_other and is_fresh(leader, ctx.group.renew_s, ctx.now)
    return leader.successor if is_current and leader.successor in ctx.forecast_ranking.order else None


def must_prepare(ctx: Context) -> bool:
    """Return whether this standby has become the successor, or has ceased to be it without a promotion."""
    if ctx.state is not ServiceState.STANDBY or not ctx.view.service.receiving or not ctx.is_led_by_other or ctx.held_lease is not None:
        return False
    assert ctx.record is not None
    last = ctx.view.outcomes.get(PreparePromotion.stored_as)
    command = None if last is None or last.command.epoch != ctx.record.epoch else cast("PreparePromotion", last.command)
    is_prepared = command is not None and command.sync_names is not None
    return is_prepared != (successor_of(ctx) == ctx.view.node)


def prepare(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    sync_names = (best_sync_names(ctx) or ()) if successor_of(ctx) == ctx.view.node else None
    return (PreparePromotion(ctx.record.epoch, sync_names),)


def must_follow_successor(ctx: Context) -> bool:
    """Return whether this standby should stream from the successor, whose first commits may wait for it."""
    record = ctx.record
    node = ctx.view.node
    successor = successor_of(ctx)
    if record is None or successor in (None, node) or record.sync_set != (successor,) or ctx.state is not ServiceState.STANDBY:
        return False
    if node == record.holder or ctx.view.service.is_delayed or not ctx.group.members[node].may_be_synchronous:
        return False
    return ctx.diverged is None and not ctx.engine.divergence(ctx.view.members[node], record)


def follow_successor(ctx: Context) -> tuple[Command, ...]:
    """Build the next step towards the successor. Replication stops first, because only a final position proves that it is not ahead."""
    successor = successor_of(ctx)
    assert ctx.record is not None
    assert successor is not None
    upstream = ctx.view.service.upstream
    if upstream == successor:
        return ()
    command = FollowLeader(ctx.record.epoch, successor) if upstream is None else StopReceiving(ctx.record.epoch)
    return (command,) if ctx.may_try(type(command)) else ()


def awaits_last_wal(ctx: Context) -> bool:
    """Return whether this member is the successor, and the primary's shutdown has begun."""
    leader = ctx.leader
    is_leader_stopping = leader is not None and (leader.is_stopping or leader.state is ServiceState.DOWN)
    return is_leader_stopping and successor_of(ctx) == ctx.view.node


def may_delay_heartbeat(ctx: Context, service: ServiceView) -> bool:
    """Return whether writes are stopped for a planned change, in which no other node is waiting for this node's heartbeat.

    Each heartbeat costs every node a read and a decision. `service` may be newer than the context.
    """
    if not has_durable_data(ctx.engine) or not planned_change(ctx.view):
        return False
    if service.state is ServiceState.DOWN:
        return service.is_position_final
    is_leader_stopping = successor_of(ctx) is not None and ctx.leader is not None and ctx.leader.is_stopping
    return service.state is ServiceState.STANDBY and (is_leader_stopping or (not service.receiving and bool(service.replicas)))
