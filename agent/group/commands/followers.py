"""Executors for client routing and hooks, and the lifetime of assigned VIPs.

These commands are not journaled. Routing is reconciled continuously, so nothing needs resuming, and no disk write delays the VIP after a
promotion. Hooks are recorded on disk after they have run, so they run again after a crash before that.
"""

from __future__ import annotations

import structlog

from actions.base import ActionTooLate
from actions.hook import Occasion, Role, run_hook
from agent.decision.command import Command, HookRole, RunHooks
from agent.decision.group import FenceLayer
from agent.decision.view import LastHookRun
from agent.group.tools import ExecutorContext
from agent.toolkit.instant import has_passed, remaining_s

log = structlog.get_logger()


async def raise_vips(tools: ExecutorContext, command: Command) -> str:
    """Assign the VIPs to this node. The lease is checked immediately before and after each change."""
    assert tools.vips is not None
    blocked = await tools.vips.raise_all(tools.vips_guard(command), lambda: lifetime_s(tools))
    return f"did not assign {', '.join(blocked)} (in use by another host)" if blocked else "all VIPs are assigned to this node"


async def drop_vips(tools: ExecutorContext, _: Command) -> str:
    assert tools.vips is not None
    await tools.vips.drop_all()
    return "removed all VIPs from this node"


async def probe_vips(tools: ExecutorContext, _: Command) -> str:
    assert tools.vips is not None
    await tools.vips.ask()
    return "probed the VIPs for address conflicts"


async def point_signposts(tools: ExecutorContext, command: Command) -> str:
    """Start pointing the DNS records and proxies to this node, without waiting for them. The lease is checked before each write."""
    assert tools.signposts is not None
    tools.signposts.point(command.epoch, tools.vips_guard(command))
    return "updating DNS records and proxies to point to this node"


async def rest_signposts(tools: ExecutorContext, _: Command) -> str:
    assert tools.signposts is not None
    tools.signposts.rest()
    return "stopped managing DNS records and proxies"


async def run_hooks(tools: ExecutorContext, command: RunHooks) -> str:
    """Run the hooks of the command's role in order, stopping at the first failure. A retry runs all of them again."""
    knowledge = tools.knowledge
    guard = tools.vips_guard(command) if command.role is HookRole.ELECTED else tools.fence_guard()
    occasion = Occasion(knowledge.group.name, command.epoch, Role(command.role.value), knowledge.node)
    said = [await run_hook(hook.command, hook.timeout_s, occasion, guard) for hook in tools.hooks if hook.role is command.role]
    await tools.remembered.note_told(command.epoch, command.role)
    knowledge.told = LastHookRun(command.epoch, command.role)
    return f"ran the on_{command.role.value} hooks" + "".join(f"; {words}" for words in said if words)


async def renew_vips(tools: ExecutorContext) -> None:
    """Extend the lifetime of the assigned VIPs to the lease's new deadline."""
    if tools.vips is not None:
        await tools.vips.renew(lambda: lifetime_s(tools))


def lifetime_s(tools: ExecutorContext) -> float | None:
    """Return the time left of this node's lease, or None while a pause suspends it. Raises ActionTooLate if the lease has ended."""
    knowledge = tools.knowledge
    tenure = tools.knowledge.tenure
    if tenure is None or knowledge.high.epoch > tenure.epoch:
        raise ActionTooLate("this node no longer holds the lease")
    stands_still = tenure.record.paused and all(attempt.record.paused for attempt in tenure.attempts)
    if stands_still and (knowledge.fences.suspended or FenceLayer.WATCHDOG not in knowledge.group.required_fences):
        return None
    deadline = tools.owned_deadline
    now = tools.clock.now()
    if deadline is None or has_passed(deadline, now):
        raise ActionTooLate("the lease has expired")
    return remaining_s(deadline, now)
