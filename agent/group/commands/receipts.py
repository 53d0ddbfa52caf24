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
from agent.group.context import ExecutorContext
from agent.toolkit.errors import CoordinationRefused


async def write_receipt(context: ExecutorContext, command: WriteReceipt) -> str:
    """Confirm that the local service is fenced, for the pending fencing waits that the command names."""
    runtime_state = context.runtime_state
    epoch = max(debt.epoch for debt in command.debts)
    _refuse_unless_fenced(context, epoch)
    await context.persistent_state.note_seen(runtime_state.highest_seen.epoch, runtime_state.highest_seen.sequence)
    _refuse_unless_fenced(context, epoch)
    receipt = Receipt(epoch, runtime_state.incarnation, tuple(debt.nonce for debt in command.debts))
    key = receipt_key(runtime_state.group.name, runtime_state.node)
    await commit(context, (Operation(Verb.CAS, key, index=command.expected_index, value=encode(receipt)),))
    return f"confirmed that the local service is fenced for epoch {epoch}"


def _refuse_unless_fenced(context: ExecutorContext, epoch: int) -> None:
    """Check again that the service is fenced. Something that could make it writable may have started since the decision."""
    runtime_state = context.runtime_state
    is_read_only = runtime_state.service.state in (ServiceState.DOWN, ServiceState.STANDBY)
    has_service_command = any(in_flight.command.resource is Resource.SERVICE for in_flight in runtime_state.in_flight.values())
    if runtime_state.held_lease is not None or has_service_command or not is_read_only or runtime_state.highest_seen.epoch <= epoch:
        raise CoordinationRefused(f"can no longer confirm that the local service is fenced for epoch {epoch}")
