"""Executors that suspend and continue the local primary. If either fails, the service can only be killed.

Nothing here is journaled: a suspension must not wait for a disk, and a restarted agent never continues one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import cast

from actions.base import ActionError, ActionTooLate
from agent.decision.command import Command
from agent.engines.contract import SupportsSuspension
from agent.group.commands.lease import HAND_OVER_TIMEOUT_S, arm_fences
from agent.group.context import ExecutorContext
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.waiting import discard_error, shielded, wait_for_future


@contextmanager
def _killed_on_failure(context: ExecutorContext) -> Iterator[None]:
    try:
        yield
    except BaseException:
        context.runtime_state.fences = replace(context.runtime_state.fences, suspendable_epoch=None)
        raise


async def suspend(context: ExecutorContext, command: Command) -> str:
    """Have the watchdog confirm that the service is stopped. If it is slow to respond, stop the processes from here meanwhile."""
    assert context.watchdog is not None
    runtime_state = context.runtime_state
    runtime_state.fences = replace(runtime_state.fences, is_suspended=True)
    confirmation = asyncio.ensure_future(context.watchdog.suspend(runtime_state.group.name, command.epoch, HAND_OVER_TIMEOUT_S))
    confirmation.add_done_callback(discard_error)
    with _killed_on_failure(context):
        await wait_for_future(confirmation, runtime_state.group.terms.fence_budget_s / 4)
        if not confirmation.done():
            try:
                await cast("SupportsSuspension", context.require_service()).suspend()
            except ActionError:
                if not confirmation.done():  # with thousands of processes, the watchdog may have been faster
                    raise
        await shielded(confirmation)
    runtime_state.note_suspended(context.clock.now())
    return "suspended the service because the lease expired; it continues if the lease is renewed before another member takes over"


async def continue_service(context: ExecutorContext, command: Command) -> str:
    """Have the watchdog continue the service under the lease's new deadline, and then reopen the other fences."""
    assert context.watchdog is not None
    runtime_state = context.runtime_state
    since = runtime_state.service.since or context.clock.now()
    with _killed_on_failure(context):
        await context.wake_clients()
        held_lease = runtime_state.held_lease
        if held_lease is None or held_lease.deadline is None or held_lease.epoch != command.epoch:
            raise ActionTooLate(f"this node no longer holds the lease of epoch {command.epoch}")
        group = runtime_state.group.name
        armed = await context.watchdog.end_suspension(
            group, command.epoch, held_lease.deadline, held_lease.record.nonce, HAND_OVER_TIMEOUT_S
        )
    now = context.clock.now()
    runtime_state.note_continued(armed.deadline, now)
    await arm_fences(context)
    await context.refresh()
    return f"continued the service after {observer_elapsed_s(since, now):.1f} s, because no other member had taken over"
