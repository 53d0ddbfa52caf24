"""Copy the data of the local Redis into an RDB file, as a replica would, and check that file."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path

from actions.base import ActionError
from actions.disk_space import RESERVE_BYTES, require_space
from actions.redis import programs
from actions.redis.instance import RedisInstance
from actions.redis.session import connected
from actions.redis.snapshots import Snapshot, parse_check
from agent.toolkit.security.tls import Tls
from agent.toolkit.system.program import Tail
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

COPY_TIMEOUT_S = 3600.0
INFO_TIMEOUT_S = 30.0


async def local_info(instance: RedisInstance) -> dict[str, str]:
    """Return the INFO fields of the local server. Raises ActionError."""
    try:
        async with asyncio.timeout(INFO_TIMEOUT_S), connected(instance.local) as session:
            return await session.info()
    except TimeoutError:
        raise ActionError(f"{instance.local} did not respond within {INFO_TIMEOUT_S:g} s") from None


async def dump(instance: RedisInstance, tls: Tls | None, file: Path) -> Snapshot:
    """Write and check an RDB file. Redis refuses this on a replica whose link is down. Raises ActionError."""
    client = await in_thread(programs.find_tool, instance, "cli")
    checker = await in_thread(programs.find_tool, instance, "check-rdb")
    needed_bytes = int((await local_info(instance))["used_memory"]) + RESERVE_BYTES
    await in_thread(file.unlink, missing_ok=True)
    await in_thread(require_space, file.parent, needed_bytes, "a snapshot")
    output = Tail(programs.OUTPUT_BYTES)
    password = instance.local.login.password
    command = (client, *_connection_options(instance, tls), "--rdb", str(file))
    if await programs.run(instance, command, COPY_TIMEOUT_S, output, {} if password is None else {"REDISCLI_AUTH": password}) != 0:
        raise ActionError(f"cannot copy the data of Redis on {instance.node}: {clean(programs.last_line(output))}")
    output = Tail(1 << 20)
    if await programs.run(instance, (checker, str(file)), COPY_TIMEOUT_S, output) != 0:
        cause = output.text.partition("RDB ERROR DETECTED ---")[2].strip().partition("\n")[0] or programs.last_line(output)
        raise ActionError(f"the snapshot of {instance.node} is damaged: {clean(cause)}")
    try:
        return parse_check(output.text, (await in_thread(file.stat)).st_size)
    except ValueError as error:
        raise ActionError(f"cannot interpret the output of {checker}: {error}") from None


def _connection_options(instance: RedisInstance, tls: Tls | None) -> Iterator[str]:
    address = instance.local
    if address.login.password is not None:
        yield from ("--user", address.login.user)
    if address.socket is not None:
        yield from ("-s", str(address.socket))
        return
    yield from ("-h", address.host, "-p", str(address.port))
    if tls is not None:
        yield from ("--tls",) if tls.verify else ("--tls", "--insecure")
        for option, value in (("--cacert", tls.ca), ("--cert", tls.cert), ("--key", tls.key or tls.cert), ("--sni", tls.server_name)):
            yield from () if value is None else (option, str(value))
