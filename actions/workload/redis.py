"""The client's connection to Redis. Each write adds a number to one set."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass

from actions.base import ActionError
from actions.redis.instance import Address
from actions.redis.session import RedisSession, connected

KEY = "quorate:drill"


@dataclass(frozen=True, slots=True)
class RedisServer:
    """The server at one address."""

    address: Address

    @property
    def name(self) -> str:
        return f"{self.address.host}:{self.address.port}"

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[_Set]:
        async with connected(self.address) as session:
            await session.execute("SREM", KEY, 0)  # changes nothing, but a replica rejects it
            yield _Set(session)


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
