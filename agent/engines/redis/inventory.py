"""Reads the Redis settings that should be the same on every member. They are listed here, and none of them can contain a secret."""

from __future__ import annotations

import asyncio

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import connected
from agent.decision.settings import with_settings
from agent.decision.view import Inventory

COMPARED = (
    *("maxmemory", "maxmemory-policy", "maxclients", "databases", "timeout", "proto-max-bulk-len", "notify-keyspace-events"),
    *("appendonly", "appendfsync", "save", "stop-writes-on-bgsave-error", "repl-backlog-size"),
)
TIMEOUT_S = 5.0


async def read_inventory(address: Address) -> Inventory | None:
    """None if the server does not tell."""
    try:
        async with asyncio.timeout(TIMEOUT_S), connected(address) as session:
            reply = await session.do("CONFIG", "GET", *COMPARED)
    except (ActionError, TimeoutError):
        return None
    if not isinstance(reply, list):
        return None
    return with_settings(Inventory(), {str(name): str(value) or '""' for name, value in zip(reply[::2], reply[1::2], strict=False)})
