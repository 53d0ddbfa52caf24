"""Executors for orders, apart from the lease writes, and the adoption of a coordinator that a recovery has chosen."""

from __future__ import annotations

import contextlib

from agent.coordination.coordinator import Committed
from agent.decision.command import ConsentToRecovery, FinishOrder, MoveToSite, Resource
from agent.decision.high_water_mark import HighWaterMark
from agent.decision.sites import is_move
from agent.group.commands.votes import commit
from agent.group.tools import ExecutorContext
from agent.toolkit.errors import CoordinationRefused
from agent.toolkit.files import StorageError


async def consent_to_recovery(tools: ExecutorContext, command: ConsentToRecovery) -> str:
    """Consent to a recovery. Unless the command keeps it, the lease is dropped without a write, since its key may no longer exist."""
    knowledge = tools.knowledge
    if not is_move(knowledge.group, knowledge.open_order(command.order).order.request):
        await _adopt_store(tools, command.epoch + command.keeps_lease, recovered_epoch=0)
    else:
        knowledge.move_epoch = max(knowledge.move_epoch, command.epoch)
        await tools.remembered.note_move_consent(knowledge.move_epoch)
    knowledge.open_order(command.order)
    if not command.keeps_lease:
        if any(flight.command.resource is Resource.LEASE for flight in knowledge.in_flight.values()):
            raise CoordinationRefused("cannot consent to the recovery while a lease write is in progress")
        knowledge.tenure = None
        await tools.release_watchdog()
    knowledge.consent = command.order
    return "consented to the recovery"


async def finish_order(tools: ExecutorContext, command: FinishOrder) -> str:
    closing = (tools.knowledge.closing(command.order, command.outcome, command.sentence),)
    coordinator = tools.coordinator_for(tools.knowledge.open_order(command.order).order.request)
    if coordinator is tools.coordinator:
        await commit(tools, closing)
    elif not isinstance(await coordinator.transact(closing, 2 * tools.knowledge.group.renew_s), Committed):
        raise CoordinationRefused("the order is no longer open")
    tools.knowledge.closed_order = command.order
    return f"{command.outcome.value}: {command.sentence}"


async def move_to_site(tools: ExecutorContext, command: MoveToSite) -> str:
    """Switch to the other site's coordinator. A primary on this node then has no lease, and is fenced."""
    await tools.remembered.note_move(command.site)
    tools.two_sites.move_to(command.site)
    tools.knowledge.move()
    tools.reconnect()
    return f"now using the coordinator of site {command.site}"


async def adopt_recovered_store(tools: ExecutorContext) -> None:
    """Accept the current coordinator if it contains a recovery that this node has not seen. This is how a node assumed down rejoins."""
    knowledge = tools.knowledge
    record = None if knowledge.reading is None else knowledge.reading.lease.record
    recovery = None if record is None else record.last_recovery
    if record is None or recovery is None or recovery.epoch <= tools.remembered.state.recovered_epoch:
        return
    if knowledge.store is not None and HighWaterMark(record.epoch, record.sequence) >= knowledge.high:
        with contextlib.suppress(StorageError):  # retried after the next read
            await _adopt_store(tools, recovery.epoch, recovered_epoch=recovery.epoch)


async def _adopt_store(tools: ExecutorContext, below_epoch: int, *, recovered_epoch: int) -> None:
    """Trust only the current coordinator from now on. Indexes from another store, or from before a restore, are meaningless in it."""
    knowledge = tools.knowledge
    if knowledge.store is None:
        raise CoordinationRefused("this node has not identified the coordinator yet")
    forgets_below = below_epoch if knowledge.went_back or knowledge.foreign_store else 0
    await tools.remembered.adopt_store(knowledge.store, recovered_epoch, forgets_below)
    if forgets_below:
        knowledge.foreign_store = False
        knowledge.committed_index = 0
        if knowledge.own_vote is not None and knowledge.own_vote.epoch < forgets_below:
            knowledge.own_vote = None
        if tools.remembered.state.takeover is None:
            knowledge.undecided_takeover_index = None
