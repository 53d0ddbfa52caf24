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
    if record is None or leader is None or not leader.signposts or not ctx.is_led_by_other:
        return False
    return all(signpost.epoch == record.epoch and signpost.here for signpost in leader.signposts)


def converged_after_s(ctx: Context) -> float:
    return ctx.group.dns_ttl_s + MARGIN_S


def must_disconnect(ctx: Context) -> bool:
    since = ctx.memory.rerouted_since
    record = ctx.record
    if since is None or record is None or record.paused or ctx.state is not ServiceState.STANDBY or not ctx.engine.has_data:
        return False
    last = ctx.view.outcomes.get(DisconnectClients.stored_as)
    if last is not None and last.command.epoch == record.epoch and (last.ok or last.failures >= MAX_FAILURES):
        return False
    return _was_primary(ctx) and observer_elapsed_s(since, ctx.now) >= converged_after_s(ctx) and ctx.may_try(DisconnectClients)


def _was_primary(ctx: Context) -> bool:
    """Return whether this node has been the primary since its clients were last disconnected. After a reboot, only the record shows it."""
    assert ctx.record is not None
    last = ctx.view.outcomes.get(DisconnectClients.stored_as)
    led_epoch = ctx.memory.led_epoch
    if led_epoch is None and StartService.stored_as in ctx.view.outcomes:
        earlier = [p for p in ctx.record.promotions if not p.is_reserved and p.epoch < ctx.record.epoch]
        led_epoch = next((p.epoch for p in earlier[-1:] if p.node == ctx.view.node), None)
    return led_epoch is not None and (last is None or not last.ok or last.command.epoch <= led_epoch)


def disconnect(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    assert ctx.memory.rerouted_since is not None
    return (DisconnectClients(ctx.record.epoch, observer_elapsed_s(ctx.memory.rerouted_since, ctx.now) - converged_after_s(ctx)),)
