"""Executors for orders, apart from the lease writes, and the adoption of a coordinator that a recovery has chosen."""

from __future__ import annotations

import contextlib

from agent.coordination.coordinator import Committed
from agent.decision.command import ConsentToRecovery, FinishOrder, MoveToSite, Resource
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.sites import is_move
from agent.group.commands.votes import commit
from agent.group.context import ExecutorContext
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.files import StorageError


async def consent_to_recovery(context: ExecutorContext, command: ConsentToRecovery) -> str:
    """Give this node's consent to an operator's recovery.

    Unless `command.keeps_lease` is set, this node gives up its lease. It does not write a release, because the lease key may no longer
    exist.
    """
    runtime_state = context.runtime_state
    if not is_move(runtime_state.group, runtime_state.open_order(command.order).order.request):
        await _adopt_store(context, command.epoch + command.keeps_lease, recovered_epoch=0)
    else:
        runtime_state.move_epoch = max(runtime_state.move_epoch, command.epoch)
        await context.persistent_state.note_move_consent(runtime_state.move_epoch)
    runtime_state.open_order(command.order)
    if not command.keeps_lease:
        if any(in_flight.command.resource is Resource.LEASE for in_flight in runtime_state.in_flight.values()):
            raise CoordinationRefused("cannot consent to the recovery while a lease write is in progress")
        runtime_state.held_lease = None
        await context.release_watchdog()
    runtime_state.consent = command.order
    return "consented to the recovery"


async def finish_order(context: ExecutorContext, command: FinishOrder) -> str:
    close_order = (context.runtime_state.close_order_operation(command.order, command.outcome, command.sentence),)
    coordinator = context.coordinator_for(context.runtime_state.open_order(command.order).order.request)
    if coordinator is context.coordinator:
        await commit(context, close_order)
    elif not isinstance(await coordinator.transact(close_order, 2 * context.runtime_state.group.renew_s), Committed):
        raise CoordinationRefused("the order is no longer open")
    context.runtime_state.closed_order = command.order
    return f"{command.outcome.value}: {command.sentence}"


async def move_to_site(context: ExecutorContext, command: MoveToSite) -> str:
    """Switch to the other site's coordinator. A primary on this node then has no lease, and is fenced."""
    await context.persistent_state.note_move(command.site)
    context.two_sites.move_to(command.site)
    context.runtime_state.move()
    context.reconnect()
    return f"now using the coordinator of site {command.site}"


async def adopt_recovered_store(context: ExecutorContext) -> None:
    """Trust the current coordinator if its lease record shows a recovery that this node has not seen yet.

    This is how a node rejoins the group after the recovery assumed it to be down.
    """
    runtime_state = context.runtime_state
    record = None if runtime_state.reading is None else runtime_state.reading.lease.record
    recovery = None if record is None else record.last_recovery
    if record is None or recovery is None or recovery.epoch <= context.persistent_state.state.recovered_epoch:
        return
    if runtime_state.store is not None and HighWaterMark(record.epoch, record.sequence) >= runtime_state.highest_seen:
        with contextlib.suppress(StorageError):  # retried after the next read
            await _adopt_store(context, recovery.epoch, recovered_epoch=recovery.epoch)


async def _adopt_store(context: ExecutorContext, epoch: int, *, recovered_epoch: int) -> None:
    """Trust only the current coordinator from now on. Indexes from another store, or from before a restore, are meaningless in it."""
    runtime_state = context.runtime_state
    if runtime_state.store is None:
        raise CoordinationRefused("this node has not identified the coordinator yet")
    forget_below_epoch = epoch if runtime_state.went_back or runtime_state.is_foreign_store else 0
    await context.persistent_state.adopt_store(runtime_state.store, recovered_epoch, forget_below_epoch)
    if forget_below_epoch:
        runtime_state.is_foreign_store = False
        runtime_state.committed_index = 0
        if runtime_state.own_vote is not None and runtime_state.own_vote.epoch < forget_below_epoch:
            runtime_state.own_vote = None
        if context.persistent_state.state.takeover is None:
            runtime_state.undecided_takeover_index = None
