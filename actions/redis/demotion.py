"""Turn a Redis primary into a replica without an upstream, once its successor has every write.

The server keeps its data and its replication ID, so nothing is saved or loaded, and it later continues with a partial resync. A pause
expires by itself, and is no fence. If the new role cannot be verified, the server is therefore killed.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from actions.base import ActionError, Guard
from actions.redis import files
from actions.redis.action import RedisAction
from actions.redis.catch_up import CATCH_UP_TIMEOUT_S, pause_and_catch_up
from actions.redis.instance import NO_UPSTREAM, Address, RedisInstance
from actions.redis.lifecycle import KILL_BUDGET_S
from actions.redis.process import find_server
from actions.redis.session import RedisSession, SpareSession
from agent.toolkit.text import size_text
from agent.toolkit.threads import in_thread

PAUSE_FILE = "quorate.paused"
"""Exists from before a demotion's pause until the next `stay_ready`, which ends the pause of an agent that has died."""
DEMOTION = (
    ("CONFIG", "SET", "replica-read-only", "yes"),
    ("CLIENT", "KILL", "TYPE", "normal"),
    ("CLIENT", "KILL", "TYPE", "pubsub"),
    ("REPLICAOF", *NO_UPSTREAM),
)
"""Sent in one write. Clients are disconnected first, because a library reconnects after that, but raises READONLY to the application."""


class Successor(NamedTuple):
    """The member that is to be promoted next."""

    name: str
    address: Address


class SuccessorBehind(ActionError):
    """The successor lacks some writes, so the primary was not demoted and accepts writes again."""


class Demote(RedisAction[int]):
    """Demote or kill the primary, and return its final offset. `withdraw` is called first, once it is certain that the primary will go."""

    def __init__(self, instance: RedisInstance, spare: SpareSession, successor: Successor, withdraw: Callable[[], Awaitable[None]]) -> None:
        super().__init__(instance)
        self._spare = spare
        self._successor = successor
        self._withdraw = withdraw
        self.timeout_s = CATCH_UP_TIMEOUT_S + 4 * instance.query_timeout_s + KILL_BUDGET_S

    async def _apply(self, guard: Guard) -> int:
        await guard.step("stop")
        async with self._spare.lent(self.instance.query_timeout_s) as session:
            await in_thread(_prepare_files, self.instance)
            try:
                offset = await self._catch_up(session)
                await guard.step("demote")
            except BaseException:
                session.send(("CLIENT", "UNPAUSE"))
                raise
            try:
                async with asyncio.timeout(self.instance.query_timeout_s):
                    await self._withdraw()
                    return await self._demote(session, guard)
            except ActionError, OSError, KeyError, ValueError:
                await self._kill(KILL_BUDGET_S)
                return offset

    async def _catch_up(self, session: RedisSession) -> int:
        name, address = self._successor
        try:
            async with asyncio.timeout(CATCH_UP_TIMEOUT_S + self.instance.query_timeout_s):
                offset, offsets = await pause_and_catch_up(session, (address,))
        except TimeoutError:
            raise ActionError("Redis was not demoted, because it does not respond") from None
        if address not in offsets:
            raise SuccessorBehind(f"{name} may lack writes: its Redis does not respond to this node, or does not replicate from it")
        if (missing_bytes := offset - offsets[address]) > 0:
            raise SuccessorBehind(f"{name} did not receive the last {size_text(missing_bytes)} of writes within {CATCH_UP_TIMEOUT_S:g} s")
        return offset

    async def _demote(self, session: RedisSession, guard: Guard) -> int:
        """Return the offset after the demotion, because replication pings advance it during the pause."""
        session.send(*DEMOTION)
        for verb, *_ in DEMOTION:
            await session.read_reply(str(verb))
        info = await session.info()
        server = await in_thread(find_server, self.instance.data_dir)
        if info["role"] != "slave" or server is None or server.pid != int(info["process_id"]):
            raise ActionError("Redis is still a primary")
        await guard.step("unpause")
        await in_thread(files.record_role, self.instance.data_dir, files.STANDBY, server)
        await session.execute("CLIENT", "UNPAUSE")
        return int(info["master_repl_offset"])


def _prepare_files(instance: RedisInstance) -> None:
    files.seal(instance.config_file)
    with contextlib.suppress(ActionError, OSError):  # a full disk may be the reason for the switchover
        files.replace(instance.data_dir / PAUSE_FILE, "", durable=False)


async def stay_ready(instance: RedisInstance, spare: SpareSession) -> None:
    """Keep the connection for a demotion open, and end any pause that one has left. A demotion holds the connection until it is over."""
    pause_file = instance.data_dir / PAUSE_FILE
    with contextlib.suppress(ActionError, OSError):
        async with asyncio.timeout(instance.query_timeout_s):
            was_paused = await in_thread(pause_file.exists)
            async with spare.lent(instance.query_timeout_s) as session:
                if was_paused:
                    await session.execute("CLIENT", "UNPAUSE")
                    await in_thread(pause_file.unlink)
