"""Decides when a former primary disconnects the clients that were routed to it by mistake. Pure.

After a failover, clients reconnect while their resolver or proxy still names the old primary. It is a standby by then, and a pool would
keep those read-only connections indefinitely. They cannot be distinguished from readers' connections, so all are closed: at doubling
intervals while a route is not right, because the others may be, and finally once the routing has converged.
"""

from __future__ import annotations

from agent.decision.command import Command, DisconnectClients, StartService
from agent.decision.context import Context
from agent.decision.view import ServiceState
from agent.toolkit.instant import Instant, observer_elapsed_s

MARGIN_S = 2.0
"""Added to the TTL, for secondary name servers and for connections that are being opened."""
MIN_INTERVAL_S = 10.0
"""In an ordinary failover the routes are right before this, so that readers are disconnected only once."""
REPEAT_INTERVALS = 16
"""For how many times the first interval disconnections are repeated. That makes five, and readers are then left alone."""
MAX_FAILURES = 3


def is_rerouting(ctx: Context) -> bool:
    """Return whether this node is a standby, and the leader maintains its DNS records and proxies."""
    return ctx.state is ServiceState.STANDBY and _are_maintained_by_other(ctx)


def is_rerouted(ctx: Context) -> bool:
    """Return whether another member is the leader, and reports that all its DNS records and proxies point to it."""
    return ctx.leader is not None and _are_maintained_by_other(ctx) and all(endpoint.here for endpoint in ctx.leader.endpoints)


def _are_maintained_by_other(ctx: Context) -> bool:
    record = ctx.record
    leader = ctx.leader
    if record is None or leader is None or not leader.endpoints or not ctx.is_led_by_other:
        return False
    return all(endpoint.epoch == record.epoch for endpoint in leader.endpoints)


def _converged_after_s(ctx: Context) -> float:
    return ctx.group.dns_ttl_s + MARGIN_S


def next_disconnect(ctx: Context) -> tuple[Instant | None, float]:
    """Return when the next disconnection is due, as a start time and a number of seconds after it. The time is None if there is none."""
    began = ctx.memory.rerouting_since
    rerouted = ctx.memory.rerouted_since
    if began is None or not _was_primary(ctx):
        return None, 0.0
    interval_s = max(MIN_INTERVAL_S, _converged_after_s(ctx))
    repeats_for_s = REPEAT_INTERVALS * interval_s
    ended_at, was_final = _last_disconnect(ctx)
    last_s = 0.0 if ended_at is None else observer_elapsed_s(began, ended_at)
    if rerouted is None:
        return None if was_final or last_s >= repeats_for_s else began, max(interval_s, 2 * last_s)
    has_converged_again = 0 <= last_s < observer_elapsed_s(began, rerouted) < repeats_for_s
    return rerouted if not was_final or has_converged_again else None, _converged_after_s(ctx)


def _last_disconnect(ctx: Context) -> tuple[Instant | None, bool]:
    """Return when the last disconnection in this epoch succeeded or was given up, and whether it was the final one."""
    assert ctx.record is not None
    last = ctx.view.outcomes.get(DisconnectClients.stored_as)
    if last is None or last.command.epoch != ctx.record.epoch or not (last.ok or last.failures >= MAX_FAILURES):
        return None, False
    return last.ended_at, _is_final(last.command)


def _is_final(command: Command) -> bool:
    return isinstance(command, DisconnectClients) and command.is_final


def must_disconnect(ctx: Context) -> bool:
    if ctx.record is None or ctx.record.paused or not ctx.engine.has_data:
        return False
    since, delay_s = next_disconnect(ctx)
    return since is not None and observer_elapsed_s(since, ctx.now) >= delay_s and ctx.may_try(DisconnectClients)


def _was_primary(ctx: Context) -> bool:
    """Return whether this node has been the primary, and no earlier epoch has seen the final disconnection of its clients.

    After a reboot, only the promotions in the lease record show that.
    """
    assert ctx.record is not None
    last_primary_epoch = ctx.memory.last_primary_epoch
    if last_primary_epoch is None and StartService.stored_as in ctx.view.outcomes:
        earlier = [p for p in ctx.record.promotions if not p.is_reserved and p.epoch < ctx.record.epoch]
        last_primary_epoch = next((p.epoch for p in earlier[-1:] if p.node == ctx.view.node), None)
    if last_primary_epoch is None:
        return False
    last = ctx.view.outcomes.get(DisconnectClients.stored_as)
    return not (last is not None and last.ok and _is_final(last.command) and last_primary_epoch < last.command.epoch < ctx.record.epoch)


def disconnect(ctx: Context) -> tuple[Command, ...]:
    """The final disconnection spares the connections that began after the routing had converged."""
    assert ctx.record is not None
    if ctx.memory.rerouted_since is None:
        return (DisconnectClients(ctx.record.epoch, 0.0, is_final=False),)
    return (DisconnectClients(ctx.record.epoch, observer_elapsed_s(ctx.memory.rerouted_since, ctx.now) - _converged_after_s(ctx)),)
