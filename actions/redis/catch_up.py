"""Pause the writes of a Redis primary, and wait until other members have all of them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisSession, connected
from agent.toolkit.polling import Polling

CATCH_UP_TIMEOUT_S = 1.5
"""How long the other members may take to receive the last writes."""
OFFSET_POLL_S = 0.005
PAUSE_MS = 60_000


async def pause_and_catch_up(session: RedisSession, members: Collection[Address]) -> tuple[int, dict[Address, int]]:
    """Return the primary's offset, and those of the members that respond and have the same stream. The caller ends the pause.

    Each member is queried directly, because other replicas, such as a manual copy or a backup, are never promoted, whatever their address.
    """
    await session.execute("CLIENT", "PAUSE", PAUSE_MS, "WRITE")
    info = await session.info()
    offset = int(info["master_repl_offset"])
    offsets: dict[Address, int] = {}

    async def poll(member: Address) -> None:
        try:
            async with connected(member) as replica:
                async for _ in Polling(None, OFFSET_POLL_S):
                    state = await replica.info()
                    if state["master_replid"] != info["master_replid"]:
                        return
                    offsets[member] = int(state["master_repl_offset"])
                    if offsets[member] >= offset:
                        return
        except ActionError, KeyError, ValueError:  # it is down, or rejects the connection
            offsets.pop(member, None)

    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(CATCH_UP_TIMEOUT_S):
            await asyncio.gather(*map(poll, members))
    return offset, offsets
