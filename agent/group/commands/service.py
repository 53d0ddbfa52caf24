"""Executors of the commands that change the local service. Each is journaled, and the service is polled again afterwards."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import structlog

from actions.base import ActionError, ReinitRequired
from agent.decision.command import (
    Command,
    DisconnectClients,
    FenceService,
    FollowLeader,
    PromoteService,
    RejoinMode,
    RejoinService,
    SetSyncNames,
    StartService,
    StopReceiving,
    StopService,
)
from agent.decision.lease import Position
from agent.engines.contract import ServesReads, SupportsCheckpoint, SupportsIsolatedStart, SupportsKeepingFiles, SupportsSavingStop
from agent.group.disk.journal import JournalOutcome
from agent.group.tools import ExecutorContext, disk_errors
from agent.toolkit.errors import QuorateError
from agent.toolkit.files import StorageError
from agent.toolkit.words import format_lsn

log = structlog.get_logger()


@asynccontextmanager
async def _journaled(tools: ExecutorContext, command: Command) -> AsyncIterator[str]:
    """Record the start and end of a command in the journal. A crash or a fence leaves an entry without an end."""
    entry = ""
    cancelled = False
    with contextlib.suppress(*disk_errors(command)):
        entry = await tools.journal.begin(command.stored_as, command.epoch, tools.knowledge.group.name)
    try:
        yield entry
    except asyncio.CancelledError:
        cancelled = True  # fencing waits for this task, and a hung service would not respond, so do not poll it
        raise
    except (ActionError, QuorateError) as error:
        with contextlib.suppress(*disk_errors(command)):
            await tools.journal.end(entry, JournalOutcome.FAILED, str(error))
        raise
    else:
        with contextlib.suppress(*disk_errors(command)):
            await tools.journal.end(entry, JournalOutcome.DONE, "")
    finally:
        if not cancelled:
            await tools.refresh()


async def fence(tools: ExecutorContext, command: FenceService) -> str:
    """Fence the service, and only then write the journal. Nothing may delay fencing, and a full disk must not make it fail."""
    try:
        await tools.the_service().fence(tools.fence_guard())
    finally:  # close the port after the kill, so that the processes' last messages reach their clients; also if the kill failed
        if tools.kernel is not None:
            await tools.kernel.close()
    await tools.release_watchdog()
    try:
        async with _journaled(tools, command):
            pass
    except StorageError as error:
        log.warning("journal.failed", group=tools.knowledge.group.name, reason=str(error))
        await tools.refresh()
    return f"fenced the service and verified that no process remains (reason: {command.cause})"


async def stop(tools: ExecutorContext, command: StopService) -> str:
    async with _journaled(tools, command) as entry:
        if not command.epoch:
            await tools.remembered.note_took_writes()
            tools.knowledge.took_writes = True
        service = tools.the_service()
        if isinstance(service, SupportsCheckpoint) and not command.hurry:
            await service.flush()
        stop_it = service.save_and_stop if command.saves and isinstance(service, SupportsSavingStop) else service.stop
        position = await stop_it(tools.open_guard(command, entry))
        await tools.release_watchdog()
    if position is None:
        return "stopped the service by force"
    tools.knowledge.service = replace(tools.knowledge.service, position=position)
    return f"stopped the service cleanly{_where(tools, position)}"


def _where(tools: ExecutorContext, position: Position) -> str:
    """Return the position as a suffix for a message, or "" for a service without data."""
    if position.lsn and tools.knowledge.group.engine == "redis":
        return f" at replication offset {position.lsn}"
    return f" at LSN {format_lsn(position.lsn)} on timeline {position.timeline}" if position.lsn else ""


async def _join(tools: ExecutorContext, epoch: int) -> None:
    """Record that the local data has passed the overrides up to `epoch`. Nothing is written if there is no new override."""
    knowledge = tools.knowledge
    record = knowledge.last_record if knowledge.tenure is None else knowledge.tenure.record
    overrides = () if record is None else record.overrides
    passed = max((override.epoch for override in overrides if override.epoch <= epoch), default=0)
    if passed > knowledge.joined_epoch:
        await tools.remembered.note_joined(passed)
        knowledge.joined_epoch = passed


async def start(tools: ExecutorContext, command: StartService) -> str:
    async with _journaled(tools, command) as entry:
        service = tools.the_service()
        guard = tools.open_guard(command, entry)
        if command.isolated and isinstance(service, SupportsIsolatedStart):
            await service.start_isolated(guard, finish_recovery=command.finish_recovery)
        else:
            await service.start(guard)
    return "started the service read-only"


async def stop_receiving(tools: ExecutorContext, command: StopReceiving) -> str:
    async with _journaled(tools, command) as entry:
        position = await tools.the_service().stop_receiving(tools.open_guard(command, entry))
        tools.knowledge.stopped_for_epoch = command.epoch
        tools.knowledge.stopped_at = position
    return f"stopped replication{_where(tools, position)} for the election in epoch {command.epoch}"


async def follow(tools: ExecutorContext, command: FollowLeader) -> str:
    async with _journaled(tools, command) as entry:
        tools.knowledge.stopped_for_epoch = None
        await _join(tools, command.epoch)
        guard = replace(tools.open_guard(command, entry), patience=tools.patience)
        try:
            await tools.the_service().follow(command.leader, guard)
        except ReinitRequired:
            tools.knowledge.is_stranded = True
            raise
    return f"now following {command.leader}"


async def rejoin(tools: ExecutorContext, command: RejoinService) -> str:
    async with _journaled(tools, command) as entry:
        tools.knowledge.stopped_for_epoch = None
        if not command.order:
            await _join(tools, command.epoch)
        service = tools.the_service()
        kept = await service.keep_files() if command.keeps_files and isinstance(service, SupportsKeepingFiles) else None
        await service.rejoin(command.leader, command.mode, tools.open_guard(command, entry))
        await _join(tools, command.epoch)  # only now, so that a diverged member stays held if its rebuild fails
        tools.knowledge.is_stranded = False
        if command.mode is not RejoinMode.REWIND and tools.knowledge.own_timelines:
            await tools.remembered.forget_promotions()
            tools.knowledge.own_timelines = tools.remembered.own_timelines
    how = "a rewind" if command.mode is RejoinMode.REWIND else "reinitialising the data"
    note = "" if kept is None else f". The previous files may have writes that {command.leader} lacks, and are kept in {kept}"
    return f"rejoined {command.leader} after {how}{note}"


async def promote(tools: ExecutorContext, command: PromoteService) -> str:
    """Make the service writable. The promotion and its epoch are written to disk first."""
    knowledge = tools.knowledge
    async with _journaled(tools, command) as entry:
        guard = tools.lease_guard(command, entry)
        guard.permit()
        await _join(tools, command.epoch)
        known = [p.timeline for p in command.known_promotions]
        before = 1 if knowledge.service.position is None else knowledge.service.position.timeline
        await tools.remembered.note_promotion(command.epoch, max([before, *known]) + 1)
        await tools.the_service().promote(command.sync_names, command.known_promotions, guard)
    position = knowledge.service.position
    if position is not None:
        await tools.remembered.note_promotion(command.epoch, position.timeline)
    knowledge.own_timelines = tools.remembered.own_timelines
    return f"promoted in epoch {command.epoch}" + ("" if position is None or not position.lsn else f" to timeline {position.timeline}")


async def seal(tools: ExecutorContext, command: Command) -> str:
    async with _journaled(tools, command) as entry:
        await tools.the_service().seal(tools.open_guard(command, entry))
    return "sealed the service, so it starts read-only after any restart"


async def unseal(tools: ExecutorContext, command: Command) -> str:
    async with _journaled(tools, command) as entry:
        tenure = tools.knowledge.tenure
        if tenure is None or not tenure.stays_paused:
            raise ActionError("the group is no longer paused, or this node is not its leader")
        await tools.the_service().unseal(tools.open_guard(command, entry))
    return "unsealed the service for the pause, so it accepts writes after a restart"


async def set_sync_names(tools: ExecutorContext, command: SetSyncNames) -> str:
    async with _journaled(tools, command) as entry:
        await tools.the_service().set_sync_names(command.names, tools.lease_guard(command, entry))
    return f"commits now wait for {', '.join(command.names)}" if command.names else "commits no longer wait for any standby"


async def disconnect_clients(tools: ExecutorContext, command: DisconnectClients) -> str:
    service = tools.the_service()
    count = await service.disconnect_clients(command.older_than_s) if isinstance(service, ServesReads) else 0
    return f"closed {count} client connections that may have been meant for the primary"
