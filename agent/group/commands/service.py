"""Executors of the commands that change the local service. Each is journaled, and the service is polled again afterwards."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import cast

import structlog

from actions.base import ActionAbandoned, ActionError, Guard, ReinitRequired
from agent.decision.command import (
    Command,
    DisconnectClients,
    FenceService,
    FetchWal,
    FollowLeader,
    PreparePromotion,
    PromoteService,
    RejoinMode,
    RejoinService,
    SetSyncNames,
    StartService,
    StopReceiving,
    StopService,
)
from agent.decision.group import Durability
from agent.decision.lease import Position
from agent.decision.safeguards import CAUSE_SWITCHOVER
from agent.decision.view import IntentKind, ServiceState
from agent.engines.contract import (
    PreparesPromotion,
    ServesReads,
    SupportsCheckpoint,
    SupportsHandover,
    SupportsIsolatedStart,
    SupportsKeepingFiles,
    SupportsSavingStop,
)
from agent.group.context import ExecutorContext, ignorable_disk_errors
from agent.group.disk.journal import JournalOutcome
from agent.toolkit.errors import QuorateError
from agent.toolkit.files import StorageError
from agent.toolkit.text import format_lsn

log = structlog.get_logger()

FENCE_JOURNAL_TIMEOUT_S = 0.5
"""A failover waits for this write, and the journal may be on the disk whose failure caused it."""


@asynccontextmanager
async def _journaled(context: ExecutorContext, command: Command) -> AsyncIterator[str]:
    """Record the start and end of a command in the journal. A crash or a fence leaves an entry without an end."""
    entry_id = ""
    cancelled = False
    with contextlib.suppress(*ignorable_disk_errors(command)):
        entry_id = await context.journal.begin(command.stored_as, command.epoch, context.runtime_state.group.name)
    try:
        yield entry_id
    except asyncio.CancelledError:
        cancelled = True  # fencing waits for this task, and a hung service would not respond, so do not poll it
        raise
    except (ActionError, QuorateError) as error:
        with contextlib.suppress(*ignorable_disk_errors(command)):
            await context.journal.end(entry_id, JournalOutcome.FAILED, str(error))
        raise
    else:
        with contextlib.suppress(*ignorable_disk_errors(command)):
            await context.journal.end(entry_id, JournalOutcome.DONE, "")
    finally:
        if not cancelled:
            await context.refresh()


async def fence(context: ExecutorContext, command: FenceService) -> str:
    """Fence the service, and only then write the journal. Nothing may delay fencing, and a full disk must not make it fail."""
    try:
        await context.require_service().fence(context.fence_guard())
    finally:  # close the port after the kill, so that the processes' last messages reach their clients; also if the kill failed
        if context.kernel is not None:
            await context.kernel.close()
    await context.release_watchdog()
    group = context.runtime_state.group.name
    try:
        async with asyncio.timeout(FENCE_JOURNAL_TIMEOUT_S):
            entry_id = await context.journal.begin(command.stored_as, command.epoch, group)
            await context.journal.end(entry_id, JournalOutcome.DONE, "")
    except (StorageError, TimeoutError) as error:
        log.warning("journal.failed", group=group, reason=str(error) or f"timed out after {FENCE_JOURNAL_TIMEOUT_S:g} s")
    await context.refresh()
    return f"fenced the service and verified that none of its processes can run (reason: {command.cause})"


async def stop(context: ExecutorContext, command: StopService) -> str:
    async with _journaled(context, command) as entry_id:
        observed = context.runtime_state.service
        if not command.epoch and not observed.is_stopping and observed.state is not ServiceState.STANDBY:
            await context.persistent_state.note_took_writes()
            context.runtime_state.took_writes = True
        service = context.require_service()
        if isinstance(service, SupportsCheckpoint) and not command.immediate:
            await service.flush()
            if _has_switchover_ended(context, command):
                raise ActionAbandoned("the switchover was refused or timed out during the checkpoint, so the primary keeps running")
        endpoints = context.endpoints if command.pauses_clients else None
        async with contextlib.nullcontext() if endpoints is None else endpoints.clients_paused():
            position = await _stop_service(context, command, context.unrestricted_guard(command, entry_id))
        await context.release_watchdog()
    if position is None:
        return "stopped the service by force"
    context.runtime_state.service = replace(context.runtime_state.service, position=position)
    if command.successor:
        has_exited = context.runtime_state.service.state is not ServiceState.STANDBY
        result = "killed the service, because its demotion could not be verified," if has_exited else "demoted the service"
        return f"{result}{_position_suffix(context, position)}; {command.successor} has every write"
    return f"stopped the service cleanly{_position_suffix(context, position)}"


def _has_switchover_ended(context: ExecutorContext, command: StopService) -> bool:
    reading = context.runtime_state.reading
    return command.cause == CAUSE_SWITCHOVER and reading is not None and all(i.kind is not IntentKind.SWITCHOVER for i in reading.intents)


async def _stop_service(context: ExecutorContext, command: StopService, guard: Guard) -> Position | None:
    service = context.require_service()
    if command.successor and isinstance(service, SupportsHandover):
        return await service.hand_over(command.successor, partial(_remove_vips, context), guard)
    if command.saves_data and isinstance(service, SupportsSavingStop):
        return await service.save_and_stop(guard)
    return await service.stop(guard)


async def _remove_vips(context: ExecutorContext) -> None:
    """Keep clients from reconnecting to a primary that is about to be read-only. If this fails, the rule that removes VIPs tries again."""
    if context.vips is not None:
        with contextlib.suppress(ActionError):
            await context.vips.remove_all()


def _position_suffix(context: ExecutorContext, position: Position) -> str:
    """Return the position as a suffix for a message, or "" for a service without data."""
    if position.lsn and context.runtime_state.group.engine == "redis":
        return f" at replication offset {position.lsn}"
    return f" at LSN {format_lsn(position.lsn)} on timeline {position.timeline}" if position.lsn else ""


async def _note_joined(context: ExecutorContext, epoch: int) -> None:
    """Save that the local data has joined the history of each forced failover or recovery up to `epoch`.

    Nothing is written if there has been no new one.
    """
    runtime_state = context.runtime_state
    record = runtime_state.last_record if runtime_state.held_lease is None else runtime_state.held_lease.record
    overrides = () if record is None else record.overrides
    joined_epoch = max((override.epoch for override in overrides if override.epoch <= epoch), default=0)
    if joined_epoch > runtime_state.joined_epoch:
        await context.persistent_state.note_joined(joined_epoch)
        runtime_state.joined_epoch = joined_epoch


async def start(context: ExecutorContext, command: StartService) -> str:
    if context.endpoints is not None:
        context.endpoints.withdraw()
    async with _journaled(context, command) as entry_id:
        service = context.require_service()
        guard = context.unrestricted_guard(command, entry_id)
        if command.isolated and isinstance(service, SupportsIsolatedStart):
            await service.start_isolated(guard, finish_recovery=command.finish_recovery)
        else:
            await service.start(guard)
    return "started the service read-only"


async def stop_receiving(context: ExecutorContext, command: StopReceiving) -> str:
    async with _journaled(context, command) as entry_id:
        service = context.require_service()
        if command.awaits_stream_end and not await cast("PreparesPromotion", service).wait_for_stream_end():
            return "still receiving the primary's last WAL"
        position = await service.stop_receiving(context.unrestricted_guard(command, entry_id))
        context.runtime_state.stopped_for_epoch = context.runtime_state.last_final_epoch = command.epoch
        context.runtime_state.stopped_at = position
    return f"stopped replication{_position_suffix(context, position)} for the election in epoch {command.epoch}"


async def _retract_final_position(context: ExecutorContext, epoch: int) -> None:
    """Publish that this Redis's position is no longer final, before it can confirm writes that an election would then overlook."""
    runtime_state = context.runtime_state
    stored = None if runtime_state.reading is None else runtime_state.reading.members.get(runtime_state.node)
    may_be_stored = epoch in (runtime_state.last_final_epoch, None if stored is None else stored.stopped_for_epoch)
    is_sync = runtime_state.group.durability is Durability.SYNC or (
        runtime_state.last_record and runtime_state.last_record.complete_servers
    )
    if runtime_state.group.keeps_confirmed_writes or (runtime_state.group.engine == "redis" and is_sync and may_be_stored):
        runtime_state.service = replace(runtime_state.service, stopped_for_epoch=None)
        await context.publish()
        runtime_state.last_final_epoch = None


async def follow(context: ExecutorContext, command: FollowLeader) -> str:
    async with _journaled(context, command) as entry_id:
        context.runtime_state.stopped_for_epoch = None
        await _retract_final_position(context, command.epoch)
        await _note_joined(context, command.epoch)
        guard = replace(context.unrestricted_guard(command, entry_id), wait=context.leader_wait)
        try:
            await context.require_service().follow(command.leader, guard)
        except ReinitRequired:
            context.runtime_state.is_stranded = True
            raise
    return f"now following {command.leader}"


async def fetch_wal(context: ExecutorContext, command: FetchWal) -> str:
    service = cast("PreparesPromotion", context.require_service())
    async with _journaled(context, command) as entry_id:
        context.runtime_state.stopped_for_epoch = None
        is_complete = await service.fetch_wal(command.source, command.lsn, context.unrestricted_guard(command, entry_id))
    if is_complete:
        return f"fetched the WAL up to {format_lsn(command.lsn)} from {command.source}"
    return f"could not fetch the last WAL from {command.source} in time, so that member needs a rewind"


async def prepare_promotion(context: ExecutorContext, command: PreparePromotion) -> str:
    await cast("PreparesPromotion", context.require_service()).prepare_promotion(command.sync_names)
    return "no longer prepared for a promotion" if command.sync_names is None else "prepared for a promotion"


async def rejoin(context: ExecutorContext, command: RejoinService) -> str:
    async with _journaled(context, command) as entry_id:
        context.runtime_state.stopped_for_epoch = None
        await _retract_final_position(context, command.epoch)
        if not command.order:
            await _note_joined(context, command.epoch)
        service = context.require_service()
        kept_path = await service.keep_files() if command.keeps_files and isinstance(service, SupportsKeepingFiles) else None
        guard = replace(context.unrestricted_guard(command, entry_id), wait=context.leader_wait)
        await service.rejoin(command.leader, command.mode, guard)
        await _note_joined(context, command.epoch)  # only now, so that a diverged member stays held if its rebuild fails
        context.runtime_state.is_stranded = False
        if command.mode is not RejoinMode.REWIND and context.runtime_state.own_timelines:
            await context.persistent_state.forget_promotions()
            context.runtime_state.own_timelines = context.persistent_state.own_timelines
    method = "a rewind" if command.mode is RejoinMode.REWIND else "reinitialising the data"
    note = "" if kept_path is None else f". The previous files may have writes that {command.leader} lacks, and are kept in {kept_path}"
    return f"rejoined {command.leader} after {method}{note}"


async def promote(context: ExecutorContext, command: PromoteService) -> str:
    """Make the service writable. The promotion and its epoch are written to disk first."""
    runtime_state = context.runtime_state
    async with _journaled(context, command) as entry_id:
        guard = context.lease_guard(command, entry_id)
        guard.permit()
        await _note_joined(context, command.epoch)
        known_timelines = [promotion.timeline for promotion in command.known_promotions]
        current_timeline = 1 if runtime_state.service.position is None else runtime_state.service.position.timeline
        await context.persistent_state.note_promotion(command.epoch, max([current_timeline, *known_timelines]) + 1)
        service = context.require_service()
        await service.promote(command.sync_names, command.known_promotions, guard, may_start_alone=command.may_start_alone)
    position = runtime_state.service.position
    if position is not None:
        await context.persistent_state.note_promotion(command.epoch, position.timeline)
    runtime_state.own_timelines = context.persistent_state.own_timelines
    return f"promoted in epoch {command.epoch}" + ("" if position is None or not position.lsn else f" to timeline {position.timeline}")


async def seal(context: ExecutorContext, command: Command) -> str:
    async with _journaled(context, command) as entry_id:
        await context.require_service().seal(context.unrestricted_guard(command, entry_id))
    return "sealed the service, so it starts read-only after any restart"


async def unseal(context: ExecutorContext, command: Command) -> str:
    async with _journaled(context, command) as entry_id:
        held_lease = context.runtime_state.held_lease
        if held_lease is None or not held_lease.stays_paused:
            raise ActionError("the group is no longer paused, or this node is not its leader")
        await context.require_service().unseal(context.unrestricted_guard(command, entry_id))
    return "unsealed the service for the pause, so it accepts writes after a restart"


async def set_sync_names(context: ExecutorContext, command: SetSyncNames) -> str:
    async with _journaled(context, command) as entry_id:
        await context.require_service().set_sync_names(command.names, context.lease_guard(command, entry_id))
    return f"commits now wait for {', '.join(command.names)}" if command.names else "commits no longer wait for any standby"


async def disconnect_clients(context: ExecutorContext, command: DisconnectClients) -> str:
    service = context.require_service()
    count = await service.disconnect_clients(command.older_than_s) if isinstance(service, ServesReads) else 0
    return f"closed {count} client connections that may have been meant for the primary"
