"""Reads the standby site's coordinator and writes this node's heartbeat there. decision/sites.py decides what follows from it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from agent.coordination.coordinator import Committed
from agent.coordination.values import writing_heartbeat
from agent.decision import sites
from agent.decision.lease import group_folder
from agent.group.tools import ExecutorContext
from agent.toolkit.errors import CoordinationError
from agent.toolkit.files import StorageError
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.waiting import wait_for_event

RETRY_S = 0.5


async def follow(tools: ExecutorContext, wake: Callable[[], None]) -> None:
    """Watch the group's keys in the standby site until cancelled. Heartbeats alone cause no new decision, except during an order."""
    knowledge = tools.knowledge
    site = tools.knowledge.standby_site
    assert site is not None
    coordinator = tools.two_sites.by_site[site.name]
    folder = group_folder(knowledge.group.name)
    trouble = RepeatedWarning("standby_site.unreachable", knowledge.group.name, tools.clock)
    while True:
        before = site.reading
        renew_s = knowledge.group.renew_s
        try:
            snapshot = await (coordinator.read(folder, 2 * renew_s) if before is None else coordinator.wait(folder, before.index, renew_s))
        except (CoordinationError, TimeoutError) as error:
            trouble.tell(f"site {site.name}: {error}")
            await asyncio.sleep(min(RETRY_S, renew_s))
            continue
        trouble.over()
        after = knowledge.take_standby_snapshot(snapshot, tools.clock.now())
        if before is None or before.orders or knowledge.orders or before.lease.entry != after.lease.entry:
            wake()
        await _forget_failed_move(tools)


async def _forget_failed_move(tools: ExecutorContext) -> None:
    knowledge = tools.knowledge
    if knowledge.move_epoch > knowledge.high.epoch and sites.stands_by(knowledge.view(tools.clock.now())):
        knowledge.move_epoch = 0
        with contextlib.suppress(StorageError):  # if this fails, it is cleared again after a restart
            await tools.remembered.note_move_consent(0)


async def publish(tools: ExecutorContext, is_due: asyncio.Event) -> None:
    """Write the heartbeat in every renewal period, and at once when `is_due` is set, until the task is cancelled."""
    knowledge = tools.knowledge
    site = tools.knowledge.standby_site
    assert site is not None
    coordinator = tools.two_sites.by_site[site.name]
    while True:
        is_due.clear()
        knowledge.beat += 1
        sent = tools.clock.now()
        renew_s = knowledge.group.renew_s
        write = writing_heartbeat(knowledge.group.name, knowledge.node, knowledge.member_value(sent))
        try:
            result = await coordinator.transact((write,), 2 * renew_s)
        except CoordinationError:  # `read_loop` reports the outage
            await asyncio.sleep(min(RETRY_S, renew_s))
            continue
        if isinstance(result, Committed):
            site.note_heartbeat(result.index, sent)
        await wait_for_event(is_due, renew_s)
