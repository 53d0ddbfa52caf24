"""Restores a snapshot into a new member of a Redis group, after all its data was lost. The other members then copy it."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping

from actions.base import ActionError
from actions.redis.instance import Address, RedisInstance
from actions.redis.persistence import persistence_of
from actions.redis.process import processes_of
from actions.redis.replaced_data import install
from actions.redis.session import RedisRefused, connected
from actions.redis.stage import FINISHED_COPIES, Stage
from agent.configuration.model import Configuration
from agent.decision.lease import lease_key
from agent.engines.redis.adapter import address_of
from agent.engines.redis.backups import restic_of
from agent.setup.first_postgres import ask_coordinator
from agent.setup.from_backup import Request, alone, next_step, progress_lines
from agent.toolkit.errors import QuorateError, UsageError
from agent.toolkit.mounts import missing_mount
from agent.toolkit.time_text import format_time
from agent.toolkit.words import counted

ANSWER_S = 3.0
INSTEAD = "To restore a running group, use `quorate restore`"


async def create(configuration: Configuration, group: str, node: str, request: Request, tell: Callable[[str], None]) -> str:
    """Returns what was restored, and what to do next. Raises QuorateError."""
    members = configuration.groups[group].members
    if node not in members:
        raise UsageError(f"{node} is not a member of {group}; run this command on one of {', '.join(members)}")
    if request.timeline is not None or request.backup is not None:
        raise UsageError("--timeline and --backup apply only to Postgres; leave them out")
    try:
        restic = restic_of(configuration, group, node)
        instance, progress = restic.instance, progress_lines(tell)
        others = {name: address_of(configuration, group, name, instance.local.tls) for name in members if name != node}
        await _require_no_data(instance, others)
        key = lease_key(group)
        has_lease = bool(await ask_coordinator(configuration, group, lambda entries: key if key in entries else "", tell))
        with alone(instance.data_dir):
            number, snapshot = await restic.find(request.repository, request.target_wall_s, tell)
            stage = Stage(restic, instance.data_dir / "quorate-restore")
            try:
                await stage.fetch(number, snapshot, progress, copies=FINISHED_COPIES)
                await stage.finish(snapshot, progress)
                await _require_no_data(instance, others)  # again, because a restore takes long
                await asyncio.to_thread(install, instance, stage.finished)
            finally:
                await stage.discard()
    except (ActionError, OSError) as error:
        raise QuorateError(f"cannot restore {group} on {node}: {error}") from None
    restored = f"restored snapshot {snapshot.label} of {format_time(snapshot.wall_s)} ({counted(snapshot.keys, 'key')})"
    return f"{restored} from repository {number} into {instance.data_dir}\n{next_step(group, node, has_lease=has_lease)}"


async def _require_no_data(instance: RedisInstance, others: Mapping[str, Address]) -> None:
    await asyncio.to_thread(_require_empty, instance)
    for name, address in others.items():
        try:
            async with asyncio.timeout(ANSWER_S), connected(address) as session:
                info = await session.info()
        except RedisRefused as error:
            raise ActionError(f"cannot tell whether {name} has data: {error}") from None
        except (ActionError, TimeoutError):
            continue
        if info["role"] == "master" or info["loading"] != "0" or any(key.removeprefix("db").isdecimal() for key in info):
            raise ActionError(f"Redis on {name} is a primary or has data. {INSTEAD}")


def _require_empty(instance: RedisInstance) -> None:
    data_dir = instance.data_dir
    if mount := missing_mount(data_dir):
        raise ActionError(f"{mount} is in /etc/fstab but is not mounted. Mount it")
    if not os.access(data_dir, os.W_OK):
        raise ActionError(f"{data_dir} does not exist or is not writable. Create it, and run this as Redis' system user")
    if processes_of(data_dir):
        raise ActionError(f"Redis or another process is running in {data_dir}. Stop the agent and Redis first. {INSTEAD}")
    if found := [name for name in persistence_of(instance).names if os.path.lexists(data_dir / name)]:
        raise ActionError(f"{data_dir} already contains {' and '.join(found)}. Move that elsewhere first")
