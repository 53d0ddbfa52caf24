"""The client's connection to Redis. Each write adds a number to one set."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass, replace

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisSession, connected
from agent.toolkit.resolver import addresses_of

KEY = "quorate:drill"


@dataclass(frozen=True, slots=True)
class RedisServer:
    """One address. Its TLS context must have the server's name, because the connection is made to an IP address."""

    address: Address

    @property
    def name(self) -> str:
        return f"{self.address.host}:{self.address.port}"

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[_Set]:
        async with contextlib.AsyncExitStack() as stack:
            session = await self._log_in(stack)
            await session.execute("SREM", KEY, 0)  # changes nothing, but a replica rejects it
            yield _Set(session)

    async def _log_in(self, stack: contextlib.AsyncExitStack) -> RedisSession:
        *others, last = await addresses_of(self.address.host)
        for host in others:
            with contextlib.suppress(ActionError):
                return await stack.enter_async_context(connected(replace(self.address, host=host)))
        return await stack.enter_async_context(connected(replace(self.address, host=last)))


class _Set:
    def __init__(self, session: RedisSession) -> None:
        self._session = session

    async def reset(self) -> None:
        await self._session.execute("DEL", KEY)

    async def write(self, number: int) -> None:
        await self._session.execute("SADD", KEY, number)

    async def stored(self) -> set[int]:
        """Read the set in pages, so that neither Redis nor the event loop is blocked."""
        numbers: set[int] = set()
        cursor = "0"
        while True:
            match await self._session.execute("SSCAN", KEY, cursor, "COUNT", 500):
                case [str(cursor), list(page)]:
                    numbers.update(int(member) for member in page if isinstance(member, str) and member.isdecimal())
                case _:
                    raise ActionError("the reply to SSCAN is not valid")
            if cursor == "0":
                return numbers
