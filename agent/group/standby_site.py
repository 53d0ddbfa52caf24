"""Reads the standby site's coordinator and writes this node's heartbeat there. decision/sites.py decides what follows from it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from agent.coordination.coordinator import Committed
from agent.coordination.heartbeat import heartbeat_operation
from agent.decision import sites
from agent.decision.lease import group_prefix
from agent.group.context import ExecutorContext
from agent.toolkit.errors import CoordinationError
from agent.toolkit.files import StorageError
from agent.toolkit.repeated_warning import RepeatedWarning
from agent.toolkit.waiting import wait_for_event

RETRY_S = 0.5


async def read_loop(context: ExecutorContext, wake: Callable[[], None]) -> None:
    """Watch the group's keys in the standby site until cancelled. Heartbeats alone cause no new decision, except during an order."""
    runtime_state = context.runtime_state
    site = context.runtime_state.standby_site
    assert site is not None
    coordinator = context.two_sites.by_site[site.name]
    key_prefix = group_prefix(runtime_state.group.name)
    warning = RepeatedWarning("standby_site.unreachable", runtime_state.group.name, context.clock)
    while True:
        previous = site.reading
        renew_s = runtime_state.group.renew_s
        try:
            snapshot = await (
                coordinator.read(key_prefix, 2 * renew_s) if previous is None else coordinator.wait(key_prefix, previous.index, renew_s)
            )
        except (CoordinationError, TimeoutError) as error:
            warning.warn(f"site {site.name}: {error}")
            await asyncio.sleep(min(RETRY_S, renew_s))
            continue
        warning.clear()
        current = runtime_state.apply_standby_snapshot(snapshot, context.clock.now())
        if previous is None or previous.orders or runtime_state.orders or previous.lease.entry != current.lease.entry:
            wake()
        await _forget_failed_move(context)


async def _forget_failed_move(context: ExecutorContext) -> None:
    runtime_state = context.runtime_state
    if runtime_state.move_epoch > runtime_state.highest_seen.epoch and sites.is_other_site_on_standby(
        runtime_state.view(context.clock.now())
    ):
        runtime_state.move_epoch = 0
        with contextlib.suppress(StorageError):  # if this fails, it is cleared again after a restart
            await context.persistent_state.note_move_consent(0)


async def publish_loop(context: ExecutorContext, is_due: asyncio.Event) -> None:
    """Write the heartbeat in every renewal period, and at once when `is_due` is set, until the task is cancelled."""
    runtime_state = context.runtime_state
    site = context.runtime_state.standby_site
    assert site is not None
    coordinator = context.two_sites.by_site[site.name]
    while True:
        is_due.clear()
        runtime_state.beat += 1
        sent_at = context.clock.now()
        renew_s = runtime_state.group.renew_s
        write = heartbeat_operation(runtime_state.group.name, runtime_state.build_heartbeat(sent_at))
        try:
            result = await coordinator.transact((write,), 2 * renew_s)
        except CoordinationError:  # `read_loop` reports the outage
            await asyncio.sleep(min(RETRY_S, renew_s))
            continue
        if isinstance(result, Committed):
            site.note_heartbeat(result.index, sent_at)
        await wait_for_event(is_due, renew_s)
