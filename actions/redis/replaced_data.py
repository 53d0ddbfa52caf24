"""Keep the data that a restore replaces, and install the restored files.

Everything stays inside the data directory, because Redis' user often cannot write to its parent.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from pathlib import Path

from actions.base import ActionError, ActionTimeout, Guard
from actions.redis import files, programs
from actions.redis.aof_position import POSITIONS_FILE
from actions.redis.dump import local_info
from actions.redis.instance import RedisInstance
from actions.redis.lifecycle import KILL_BUDGET_S, Fence, Stop
from actions.redis.persistence import read_persistence
from actions.redis.process import processes_of
from actions.redis.replication import read_setting
from actions.redis.session import connected
from actions.relocation import delete, move
from agent.toolkit.files import sync_directory
from agent.toolkit.polling import Polling
from agent.toolkit.threads import in_thread

SAVE_TIMEOUT_S = 3000.0
ID_FILE = "replication-id"


def kept_directory(instance: RedisInstance, job: str) -> Path:
    return instance.data_dir / f"quorate.before-{job}"


async def keep(instance: RedisInstance, kept_dir: Path) -> None:
    """Save the running server's data into `kept_dir`.

    A retry updates the saved copy, unless the server's replication ID has changed, which means that it has different data by then.
    """
    replication_id = (await local_info(instance))["master_replid"]
    if await in_thread(lambda: (kept_dir / ID_FILE).exists() and files.read(kept_dir / ID_FILE) != replication_id):
        return
    try:
        async with asyncio.timeout(SAVE_TIMEOUT_S):
            await _wait_for_children(instance)
            async with connected(instance.local) as session:
                name = await read_setting(session, "dbfilename")
                save_points = await read_setting(session, "save")
                await session.execute("BGSAVE")
            info = await _wait_for_children(instance)
    except TimeoutError:
        raise ActionTimeout(f"Redis did not save its data within {SAVE_TIMEOUT_S:g} s") from None
    if not name or info["rdb_last_bgsave_status"] != "ok" or info["master_replid"] != replication_id:
        raise ActionError("Redis failed to save its data; see its log")
    await in_thread(_link, instance, instance.data_dir / name, kept_dir, replication_id)
    if info["role"] == "master" and info["aof_enabled"] == "0" and not save_points:  # after a crash it would be mistaken for current data
        await in_thread(delete, instance.data_dir / name)


async def _wait_for_children(instance: RedisInstance) -> dict[str, str]:
    async for _ in Polling(None):
        info = await local_info(instance)
        if (info["rdb_bgsave_in_progress"], info["aof_rewrite_in_progress"]) == ("0", "0"):
            break
    return info


def _link(instance: RedisInstance, dump: Path, kept_dir: Path, replication_id: str) -> None:
    """Hard-link the dump into `kept_dir`. This is safe because Redis never changes a dump file, but renames a new one over it."""
    programs.make_private_directory(instance, kept_dir)
    link = kept_dir / f".{dump.name}.new"
    link.unlink(missing_ok=True)
    os.link(dump, link, follow_symlinks=False)
    _replace(link, kept_dir / dump.name)
    files.replace(kept_dir / ID_FILE, replication_id, durable=True)
    sync_directory(kept_dir.parent)


async def swap(instance: RedisInstance, restored_dir: Path, kept_dir: Path, on_stop: Callable[[], None]) -> None:
    """Stop the server, move its files to `kept_dir`, and install those in `restored_dir`. It can be retried after any interruption."""
    installing = restored_dir.with_name("installing")
    if not await in_thread(installing.exists):
        if not await in_thread(restored_dir.exists):
            raise ActionError(f"the restored files in {restored_dir} have disappeared; the present data is unchanged")
        on_stop()
        await _save_and_stop(instance)
        await in_thread(_set_aside, instance, kept_dir)
        await in_thread(move, restored_dir, installing)
    if await in_thread(lambda: any(installing.iterdir())):
        await Fence(instance, KILL_BUDGET_S).apply(Guard())  # a server that was started in between has neither data set
        await in_thread(install, instance, installing)


async def _save_and_stop(instance: RedisInstance) -> None:
    with contextlib.suppress(ActionTimeout):  # it exits when it has saved
        await Stop(instance, must_save=True).apply(Guard())
    if not await Polling(SAVE_TIMEOUT_S).until(lambda: in_thread(lambda: not processes_of(instance.data_dir))):
        raise ActionTimeout(f"Redis did not save its data and exit within {SAVE_TIMEOUT_S:g} s")


def _set_aside(instance: RedisInstance, kept_dir: Path) -> None:
    """Move the data files into `kept_dir`.

    On a retry, any file still in the data directory was written after the first attempt, and must not replace a file in `kept_dir`.
    """
    programs.make_private_directory(instance, kept_dir)
    persistence = read_persistence(instance)
    if (kept_dir / ID_FILE).exists():
        if (dump := instance.data_dir / persistence.dump_name).exists():
            _replace(dump, kept_dir / dump.name)
        (kept_dir / ID_FILE).unlink()
    for name in persistence.names:
        if os.path.lexists(instance.data_dir / name):
            move(instance.data_dir / name, kept_dir / name)


def install(instance: RedisInstance, restored_dir: Path) -> None:
    """Move the restored files into the data directory of a stopped server. Blocks."""
    (instance.data_dir / POSITIONS_FILE).unlink(missing_ok=True)
    for entry in sorted(restored_dir.iterdir()):
        delete(instance.data_dir / entry.name)
        move(entry, instance.data_dir / entry.name)


def _replace(source: Path, target: Path) -> None:
    source.replace(target)
    source.unlink(missing_ok=True)  # renaming one link to a file over another does nothing
    sync_directory(target.parent)
