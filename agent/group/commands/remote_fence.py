"""Executor of remote fencing, which stops an old primary that could not be fenced on its own host.

Success only produces an event. The veto on promotion is lifted when no node sees that primary accept writes any more.
"""

from __future__ import annotations

from actions.base import ActionError
from agent.decision.command import FenceRemotely
from agent.group.context import ExecutorContext
from agent.toolkit.errors import CoordinationRefused


async def fence_remotely(context: ExecutorContext, command: FenceRemotely) -> str:
    """Fence the service on the node that the command names, unless that node has become the leader again."""
    reading = context.runtime_state.reading
    record = None if reading is None else reading.lease.record
    if context.remote_fence is None:
        raise ActionError("no remote fence is configured")
    if record is not None and record.holder == command.node and record.epoch != command.led_epoch:
        raise CoordinationRefused(f"{command.node} is the leader again in epoch {record.epoch}")
    result = await context.remote_fence.fence(command.node, command.led_epoch)
    return f"remotely fenced {command.node}, the leader of epoch {command.led_epoch}: {result}"
