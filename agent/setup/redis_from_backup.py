"""Restores a snapshot into a new member of a Redis group, after all its data was lost. The other members then copy it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping
from functools import partial

from actions.base import ActionError
from actions.redis.instance import Address, RedisInstance
from actions.redis.persistence import read_persistence
from actions.redis.process import processes_of
from actions.redis.replaced_data import install
from actions.redis.restic import Restic
from actions.redis.restore_choice import Search, Source
from actions.redis.session import RedisAbsent, RedisRefused, connected
from actions.redis.stage import FINISHED_COPIES, Stage
from agent.configuration.model import Configuration
from agent.decision.lease import lease_key
from agent.engines.redis.backups import restic_of
from agent.engines.redis.builder import address_of
from agent.jobs.restores.redis_source import fetch_intact, find_source, read_catalogs, record_restore
from agent.setup.first_postgres import poll_coordinator
from agent.setup.from_backup import Request, next_step_hint, progress_reporter, restore_lock
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.system.mounts import missing_mount
from agent.toolkit.text import pluralise
from agent.toolkit.threads import in_thread

QUERY_TIMEOUT_S = 3.0
COPY_NOTE = "This copy does not write to the repositories. Give it repositories of its own, or remove its backups section"
SUCCESSOR_NOTE = "This group continues the backups. If the original group is still running, do not start this one, and use --copy instead"
RESTORE_HINT = "To restore a running group, use `quorate restore`"


async def create(configuration: Configuration, group: str, node: str, request: Request, report: Callable[[str], None]) -> str:
    """Restore a snapshot on this member, and return a message on what was restored and what to do next. Raises QuorateError."""
    members = configuration.groups[group].members
    if node not in members:
        raise UsageError(f"{node} is not a member of {group}; run this command on one of {', '.join(members)}")
    if request.timeline is not None:
        raise UsageError("--timeline applies only to Postgres; leave it out")
    if request.backup is not None and request.target_wall_s is not None:
        raise UsageError("--backup and --to both choose the snapshot; leave one of them out")
    search = Search(request.repository, request.target_wall_s, request.backup, is_new_group=True)
    try:
        restic = restic_of(configuration, group, node)
        instance = restic.instance
        progress = progress_reporter(report)
        others = {name: address_of(configuration, group, name, instance.local.tls) for name in members if name != node}
        await _require_no_data(instance, others)
        key = lease_key(group)
        has_lease = bool(await poll_coordinator(configuration, group, node, lambda entries: key if key in entries else "", report))
        with restore_lock(instance.data_dir):
            if request.is_copy:
                await _require_other_owner(restic)
            source = await find_source(configuration, restic, search, report)
            if not request.is_copy:
                await _require_original_stopped(restic, source)
            stage = Stage(restic, instance.data_dir / "quorate-restore")
            try:
                fetch = partial(stage.fetch, progress=progress, copies=FINISHED_COPIES)
                source = await fetch_intact(restic, source, request.repository, fetch, report)
                await stage.finish(source.snapshot, progress)
                await _require_no_data(instance, others)  # again, because a restore takes long
                if not request.is_copy:
                    await _require_original_stopped(restic, source)
                await in_thread(install, instance, stage.finished_dir)
            finally:
                await stage.discard()
            if not request.is_copy:
                await _take_over(restic, source, report)
    except (ActionError, OSError) as error:
        raise QuorateError(f"cannot restore {group} on {node}: {error}") from None
    note = COPY_NOTE if request.is_copy else SUCCESSOR_NOTE
    restored = f"restored {source} into {instance.data_dir} ({pluralise(source.snapshot.keys, 'key')})"
    return f"{restored}\n{note}\n{next_step_hint(group, node, has_lease=has_lease)}"


async def _require_other_owner(restic: Restic) -> None:
    """Raise ActionError unless every repository is recorded as owned by a different set of members than this group's.

    Nothing else marks a group as a copy, so only this recorded ownership keeps the copy's agents from writing to the original group's
    repositories.
    """
    catalogs, problems = await read_catalogs(restic)
    if problems:
        raise ActionError(f"--copy cannot see who owns {problems[0]}. Try again, or remove that repository from this group's configuration")
    for number, catalog in catalogs.items():
        if catalog.lineage_with_members(restic.members) is not None:
            cause = "it names one of these members as its owner. Give the copy other addresses or ports"
        elif catalog.lineage_of(restic.members) is not None:
            cause = "it names no owner yet. Take a backup of the original group with this version of quorate"
        else:
            continue
        raise ActionError(f"--copy cannot keep this group from writing to repository {number}, because {cause}")


async def _require_original_stopped(restic: Restic, source: Source) -> None:
    """Raise ActionError if a server responds at an address of the group that took the snapshot, as its newest snapshot names them."""
    snapshots = (await restic.catalog(source.repository)).snapshots
    newest = next((entry for entry in reversed(snapshots) if entry.lineage == source.entry.lineage), source.entry)
    addresses = [Address(host, port, tls=restic.instance.local.tls) for host, port in sorted(newest.servers - restic.servers)]
    for address, is_running in zip(addresses, await asyncio.gather(*map(_responds, addresses)), strict=True):
        if is_running:
            raise ActionError(
                f"the group that took the snapshots is still running: {address} responds."
                " For staging or a rehearsal, add --copy. To replace that group, stop its agents and servers first"
            )


async def _responds(address: Address) -> bool:
    """Return whether Redis replies to PING. No password is sent, because the address comes from the repository."""
    try:
        async with asyncio.timeout(QUERY_TIMEOUT_S), connected(address) as session:
            await session.execute("PING")
    except RedisRefused:
        return True
    except ActionError, TimeoutError:
        return False
    return True


async def _take_over(restic: Restic, source: Source, report: Callable[[str], None]) -> None:
    clock = SystemClock()
    lineage = clock.nonce()
    await record_restore(restic, lambda catalog: catalog.continuation(source.entry, restic.members, lineage, clock.wall_s()), report)


async def _require_no_data(instance: RedisInstance, others: Mapping[str, Address]) -> None:
    await in_thread(_require_empty, instance)
    for name, address in others.items():
        try:
            async with asyncio.timeout(QUERY_TIMEOUT_S), connected(address) as session:
                info = await session.info()
        except RedisAbsent:
            continue
        except (ActionError, TimeoutError) as error:
            cause = str(error) or f"{address} did not respond within {QUERY_TIMEOUT_S:g} s"
            raise ActionError(
                f"cannot tell whether {name} has data: {cause}. Its host must be reachable, with Redis stopped or empty"
            ) from None
        if info["role"] == "master" or info["loading"] != "0" or any(key.removeprefix("db").isdecimal() for key in info):
            raise ActionError(f"Redis on {name} is a primary or has data. {RESTORE_HINT}")


def _require_empty(instance: RedisInstance) -> None:
    data_dir = instance.data_dir
    if mount := missing_mount(data_dir):
        raise ActionError(f"{mount} is in /etc/fstab but is not mounted. Mount it")
    if not os.access(data_dir, os.W_OK):
        raise ActionError(f"{data_dir} does not exist or is not writable. Create it, and run this as Redis' system user")
    if processes_of(data_dir):
        raise ActionError(f"Redis or another process is running in {data_dir}. Stop the agent and Redis first. {RESTORE_HINT}")
    if existing := [name for name in read_persistence(instance).names if os.path.lexists(data_dir / name)]:
        raise ActionError(f"{data_dir} already contains {' and '.join(existing)}. Move that elsewhere first")
