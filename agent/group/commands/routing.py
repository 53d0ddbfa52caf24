"""Executors for client routing and hooks, and the lifetime of assigned VIPs.

These commands are not journaled. Routing is reconciled continuously, so nothing needs resuming, and no disk write delays the VIP after a
promotion. Hooks are recorded on disk after they have run, so they run again after a crash before that.
"""

from __future__ import annotations

import structlog

from actions.base import ActionTooLate
from actions.hook import HookEvent, Role, run_hook
from agent.decision.command import Command, HookRole, RunHooks
from agent.decision.group import FenceLayer
from agent.decision.view import LastHookRun
from agent.group.context import ExecutorContext
from agent.toolkit.instant import has_passed, remaining_s

log = structlog.get_logger()


async def assign_vips(context: ExecutorContext, command: Command) -> str:
    """Assign the VIPs to this node. The lease is checked immediately before and after each change."""
    assert context.vips is not None
    conflicts = await context.vips.assign_all(context.vips_guard(command), lambda: vip_lifetime_s(context))
    return f"did not assign {', '.join(conflicts)} (in use by another host)" if conflicts else "all VIPs are assigned to this node"


async def remove_vips(context: ExecutorContext, _: Command) -> str:
    assert context.vips is not None
    await context.vips.remove_all()
    return "removed all VIPs from this node"


async def probe_vips(context: ExecutorContext, _: Command) -> str:
    assert context.vips is not None
    await context.vips.probe_all()
    return "probed the VIPs for address conflicts"


async def update_endpoints(context: ExecutorContext, command: Command) -> str:
    """Start pointing the DNS records and proxies to this node, without waiting for them. The lease is checked before each write."""
    assert context.endpoints is not None
    context.endpoints.point_here(command.epoch, context.vips_guard(command))
    return "updating DNS records and proxies to point to this node"


async def release_endpoints(context: ExecutorContext, _: Command) -> str:
    assert context.endpoints is not None
    context.endpoints.release()
    return "stopped managing DNS records and proxies"


async def run_hooks(context: ExecutorContext, command: RunHooks) -> str:
    """Run the hooks of the command's role in order, stopping at the first failure. A retry runs all of them again."""
    runtime_state = context.runtime_state
    guard = context.vips_guard(command) if command.role is HookRole.ELECTED else context.fence_guard()
    occasion = HookEvent(runtime_state.group.name, command.epoch, Role(command.role.value), runtime_state.node)
    outputs = [await run_hook(hook.command, hook.timeout_s, occasion, guard) for hook in context.hooks if hook.role is command.role]
    await context.persistent_state.note_hook_run(command.epoch, command.role)
    runtime_state.last_hook_run = LastHookRun(command.epoch, command.role)
    return f"ran the on_{command.role.value} hooks" + "".join(f"; {output}" for output in outputs if output)


async def renew_vips(context: ExecutorContext) -> None:
    """Extend the lifetime of the assigned VIPs to the lease's new deadline."""
    if context.vips is not None:
        await context.vips.renew(lambda: vip_lifetime_s(context))


def vip_lifetime_s(context: ExecutorContext) -> float | None:
    """Return the time left of this node's lease, or None during a pause. Raises ActionTooLate if the lease has ended."""
    runtime_state = context.runtime_state
    held_lease = context.runtime_state.held_lease
    if held_lease is None or runtime_state.highest_seen.epoch > held_lease.epoch:
        raise ActionTooLate("this node no longer holds the lease")
    stays_paused = held_lease.record.paused and all(attempt.record.paused for attempt in held_lease.attempts)
    if stays_paused and (runtime_state.fences.paused or FenceLayer.WATCHDOG not in runtime_state.group.required_fences):
        return None
    deadline = context.effective_deadline
    now = context.clock.now()
    if deadline is None or has_passed(deadline, now):
        raise ActionTooLate("the lease has expired")
    return remaining_s(deadline, now)
