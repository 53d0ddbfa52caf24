"""Decides when a former primary disconnects the clients that were routed to it by mistake. Pure.

After a failover, clients reconnect while their resolver or proxy still names the old primary. It is a standby by then, and a pool would
keep those read-only connections indefinitely. They cannot be distinguished from readers' connections, so all that began before the routing
had converged are closed, once for each epoch.
"""

from __future__ import annotations

from agent.decision.command import Command, DisconnectClients, StartService
from agent.decision.context import Context
from agent.decision.view import ServiceState
from agent.toolkit.instant import observer_elapsed_s

MARGIN_S = 2.0
"""Added to the TTL, for secondary name servers and for connections that are being opened."""
MAX_FAILURES = 3


def is_rerouted(ctx: Context) -> bool:
    """Return whether another member is the leader, and reports that all its DNS records and proxies point to it."""
    record = ctx.record
    leader = ctx.leader
    if record is None or leader is None or not leader.endpoints or not ctx.is_led_by_other:
        return False
    return all(endpoint.epoch == record.epoch and endpoint.here for endpoint in leader.endpoints)


def converged_after_s(ctx: Context) -> float:
    return ctx.group.dns_ttl_s + MARGIN_S


def must_disconnect(ctx: Context) -> bool:
    since = ctx.memory.rerouted_since
    record = ctx.record
    if since is None or record is None or record.paused or ctx.state is not ServiceState.STANDBY or not ctx.engine.has_data:
        return False
    last_disconnect = ctx.view.outcomes.get(DisconnectClients.stored_as)
    if (
        last_disconnect is not None
        and last_disconnect.command.epoch == record.epoch
        and (last_disconnect.ok or last_disconnect.failures >= MAX_FAILURES)
    ):
        return False
    return _was_primary(ctx) and observer_elapsed_s(since, ctx.now) >= converged_after_s(ctx) and ctx.may_try(DisconnectClients)


def _was_primary(ctx: Context) -> bool:
    """Return whether this node has been the primary since its clients were last disconnected.

    After a reboot, only the promotions in the lease record show that.
    """
    assert ctx.record is not None
    last_disconnect = ctx.view.outcomes.get(DisconnectClients.stored_as)
    last_primary_epoch = ctx.memory.last_primary_epoch
    if last_primary_epoch is None and StartService.stored_as in ctx.view.outcomes:
        earlier = [p for p in ctx.record.promotions if not p.is_reserved and p.epoch < ctx.record.epoch]
        last_primary_epoch = next((p.epoch for p in earlier[-1:] if p.node == ctx.view.node), None)
    return last_primary_epoch is not None and (
        last_disconnect is None or not last_disconnect.ok or last_disconnect.command.epoch <= last_primary_epoch
    )


def disconnect(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    assert ctx.memory.rerouted_since is not None
    return (DisconnectClients(ctx.record.epoch, observer_elapsed_s(ctx.memory.rerouted_since, ctx.now) - converged_after_s(ctx)),)
