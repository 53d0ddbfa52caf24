"""Turns on the append-only file of a running Redis, and repairs one in which a full disk has left gaps."""

from __future__ import annotations

import asyncio
import mmap
import os
import re
from collections.abc import Iterator
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.memory import require_memory
from actions.redis import files
from actions.redis.aof_position import current_aof_file
from actions.redis.instance import RedisInstance
from actions.redis.persistence import read_persistence
from actions.redis.session import connected
from agent.toolkit.files import open_descriptor
from agent.toolkit.threads import in_thread

TIMEOUT_S = 10.0
FILES_PER_DATA_SET = 3
"""The base file, as much again in later writes, and the next base file during a rewrite."""
PURPOSE = "an append-only file"
MAX_ANNOTATION_BYTES = 100
_GAP = re.compile(rb"\0+")
_ANNOTATION = re.compile(rb"#[^\n]*\n")
_COMMAND = re.compile(rb"\*(\d+)\r\n")
_ARGUMENT = re.compile(rb"\$(\d+)\r\n")


async def turn_on_append_only(instance: RedisInstance) -> bool:
    """Take the next step, and return whether the file is complete and will be loaded at the next start. Raises ActionError.

    redis.conf is changed last, because a server that starts with `appendonly yes` and no such file ignores its dump, and comes up empty.
    """
    try:
        async with asyncio.timeout(TIMEOUT_S), connected(instance.local) as session:
            info = await session.info()
            is_configured = (await in_thread(read_persistence, instance)).is_append_only
            if info["aof_enabled"] == "0":
                await in_thread(require_space, instance.data_dir, FILES_PER_DATA_SET * int(info["used_memory"]) + RESERVE_BYTES, PURPOSE)
                await in_thread(require_memory, int(info["used_memory"]) // 2, f"writing {PURPOSE}")
                await session.execute("CONFIG", "SET", "appendonly", "yes")
                return False
            if is_configured or info["aof_rewrite_in_progress"] != "0":
                return is_configured
            if "err" in (info["aof_last_bgrewrite_status"], info["aof_last_write_status"]):
                await session.execute("CONFIG", "SET", "appendonly", "no")  # or it would keep trying, and refuse to shut down
                raise ActionError("Redis could not write the append-only file. See its log")
            if info["aof_rewrite_scheduled"] != "0" or info["loading"] != "0":
                return False
            await in_thread(files.save_append_only, instance.config_file)
            return True
    except OSError as error:
        raise ActionError(error.strerror or "Redis or its disk does not respond") from None


def fill_gaps(instance: RedisInstance) -> bool:
    """Turn the gaps between the commands of the append-only files into annotations, and return whether there were any. Blocks.

    When a write fills the disk, Redis truncates the file, but later continues at its old end. It cannot load the resulting zeros. No
    command is missing, and the size stays the same, so the recorded positions remain valid. No server may be running.
    """
    newest = current_aof_file(instance.config_file, instance.data_dir)
    has_gaps = False
    for path in () if newest is None else newest.parent.glob("*.incr.aof"):
        with open_descriptor(path, os.O_RDWR | os.O_NOFOLLOW) as descriptor:
            for offset, filling in list(_fillings(path, descriptor)):
                os.pwrite(descriptor, filling, offset)
                has_gaps = True
            os.fsync(descriptor)
    return has_gaps


def _fillings(path: Path, descriptor: int) -> Iterator[tuple[int, bytes]]:
    if not path.stat().st_size:
        return
    with mmap.mmap(descriptor, 0, prot=mmap.PROT_READ) as data:
        for start, end in gaps_in(data):
            yield start, filling_for(end - start)


def gaps_in(data: bytes | mmap.mmap) -> Iterator[tuple[int, int]]:
    """Yield the start and end of each run of zeros that a command follows. Stop at anything else that is not a command."""
    offset = 0
    while offset < len(data):
        if gap := _GAP.match(data, offset):
            if not (_COMMAND.match(data, gap.end()) or (gap.end() - offset > 1 and _ANNOTATION.match(data, gap.end()))):
                return
            yield gap.span()
            offset = gap.end()
        elif annotation := _ANNOTATION.match(data, offset):
            offset = annotation.end()
        elif command := _COMMAND.match(data, offset):
            offset = command.end()
            for _ in range(int(command[1])):
                if (argument := _ARGUMENT.match(data, min(offset, len(data)))) is None:
                    return
                offset = argument.end() + int(argument[1]) + 2
        else:
            return


def filling_for(size: int) -> bytes:
    """Return lines that Redis skips. One byte is too few for that, and becomes a leading zero of the next command's argument count."""
    if size == 1:
        return b"*0"
    full_lines, rest = divmod(size - 2, MAX_ANNOTATION_BYTES)
    return b"".join(b"#" * (length - 1) + b"\n" for length in (*(MAX_ANNOTATION_BYTES,) * full_lines, rest + 2))
