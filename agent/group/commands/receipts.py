"""Executor of the fencing confirmation (receipt), which states that this node's service is fenced in an epoch that was taken over.

The new leader skips its wait on reading it, so it must never be wrong. The proof is checked again right before sending. The higher epoch is
on disk by then, so a restarted agent never resumes the old lease. A confirmation stays true, so late delivery is harmless. It is written
with compare-and-set, so an older one never replaces a newer one.
"""

from __future__ import annotations

from agent.coordination.values import encode
from agent.decision.command import Resource, WriteReceipt
from agent.decision.lease import Receipt, receipt_key
from agent.decision.transaction import Operation, Verb
from agent.decision.view import ServiceState
from agent.group.commands.votes import commit
from agent.group.tools import ExecutorContext
from agent.toolkit.errors import CoordinationRefused


async def write_receipt(tools: ExecutorContext, command: WriteReceipt) -> str:
    """Confirm that the local service is fenced, for the pending fencing waits that the command names."""
    knowledge = tools.knowledge
    epoch = max(debt.epoch for debt in command.debts)
    _refuse_unless_over(tools, epoch)
    await tools.remembered.note_seen(knowledge.high.epoch, knowledge.high.sequence)
    _refuse_unless_over(tools, epoch)
    receipt = Receipt(epoch, knowledge.incarnation, tuple(debt.nonce for debt in command.debts))
    key = receipt_key(knowledge.group.name, knowledge.node)
    await commit(tools, (Operation(Verb.CAS, key, index=command.over_index, value=encode(receipt)),))
    return f"confirmed that the local service is fenced for epoch {epoch}"


def _refuse_unless_over(tools: ExecutorContext, epoch: int) -> None:
    """Check again that the service is fenced. Something that could make it writable may have started since the decision."""
    knowledge = tools.knowledge
    proven = knowledge.service.state in (ServiceState.DOWN, ServiceState.STANDBY)
    busy = any(flight.command.resource is Resource.SERVICE for flight in knowledge.in_flight.values())
    if knowledge.tenure is not None or busy or not proven or knowledge.high.epoch <= epoch:
        raise CoordinationRefused(f"can no longer confirm that the local service is fenced for epoch {epoch}")
