"""Run the programs that back up and restore Redis. Under root they run as the server's user, so that it owns what they create."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from actions.base import ActionError
from actions.command import run_command
from actions.ownership import set_path_owner
from actions.redis.instance import RedisInstance
from agent.toolkit.system.program import Credentials, Tail, credentials_of_user
from agent.toolkit.text import reason_of
from agent.toolkit.threads import in_thread

OUTPUT_BYTES = 1 << 16


def find_tool(instance: RedisInstance, suffix: str) -> str:
    """Return the path of redis-SUFFIX or valkey-SUFFIX, preferably from the server's own installation. Raises ActionError."""
    server = Path(shutil.which(instance.program) or instance.program)
    name = f"{Path(instance.program).name.partition('-')[0]}-{suffix}"
    for directory in (server.parent, server.resolve().parent, None) if server.is_absolute() else (None,):
        if path := shutil.which(name, path=directory):
            return path
    raise ActionError(f"{name} is not installed on {instance.node}; install the package {name.partition('-')[0]}-tools")


def privileges_for(instance: RedisInstance) -> Credentials:
    if os.geteuid() != 0:
        return {}
    if instance.os_user is not None:
        return credentials_of_user(instance.os_user, with_groups=False)
    owner = instance.data_dir.stat() if instance.data_dir.exists() else None
    return {} if owner is None or owner.st_uid == 0 else {"user": owner.st_uid, "group": owner.st_gid, "extra_groups": []}


def make_private_directory(instance: RedisInstance, directory: Path) -> None:
    """Create a directory that only the server's user can use, unless it exists. Blocks."""
    directory.mkdir(mode=0o700, exist_ok=True)
    if privileges := privileges_for(instance):
        set_path_owner(directory, privileges["user"], privileges["group"])


async def run(
    instance: RedisInstance,
    command: tuple[str, ...],
    timeout_s: float,
    output: Tail,
    environment: Mapping[str, str] | None = None,
    stdin: int = asyncio.subprocess.DEVNULL,
) -> int:
    """Run a command as the server's user and return its exit code. Raises ActionError."""
    variables = {"PATH": os.environ.get("PATH", os.defpath), **(environment or {})}
    try:
        privileges = await in_thread(privileges_for, instance)
    except OSError as error:
        raise ActionError(f"cannot run {command[0]}: {reason_of(error)}") from None
    return (await run_command(command[0], command, variables, timeout_s, output, umask=0o077, stdin=stdin, **privileges)).code


def last_line(output: Tail) -> str:
    return output.text.strip().rpartition("\n")[2] or "it printed nothing"
