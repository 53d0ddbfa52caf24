"""A Redis connection for actions. Its failures are ActionErrors without passwords. The caller enforces the deadline."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress

from actions.base import ActionError, ActionTimeout
from actions.redis.instance import Address
from agent.toolkit.clients.redis_client import ErrorReply, InvalidReply, RedisClient, info_fields
from agent.toolkit.clients.relay import ReplyTooLarge
from agent.toolkit.connections import Streams, connect_to, reached_no_server


class RedisRefused(ActionError):
    """The server replied with an error. `code` is its first word, such as LOADING."""

    def __init__(self, sentence: str, code: str) -> None:
        super().__init__(sentence)
        self.code = code


class RedisAbsent(ActionError):
    """Nothing listens at the address, or its host is known to be unreachable."""


class RedisSession(RedisClient):
    """An open, authenticated connection. Raises RedisRefused for an error reply, and ActionError for any other failure."""

    def explain(self, error: Exception, verb: str) -> ActionError:
        if isinstance(error, ErrorReply):
            return RedisRefused(f"{self.name} rejected {verb}: {error}", error.code)
        if isinstance(error, ReplyTooLarge):
            return ActionError(f"{self.name} sent a reply to {verb} {error}")
        if isinstance(error, InvalidReply):
            return ActionError(f"{self.name} did not send a valid Redis response")
        return ActionError(f"{self.name} closed the connection during {verb} ({type(error).__name__})")

    async def info(self) -> dict[str, str]:
        """Return the fields of INFO."""
        return info_fields(str(await self.execute("INFO")))


@asynccontextmanager
async def connected(address: Address) -> AsyncIterator[RedisSession]:
    """Connect to `address` and authenticate. Raises ActionError; the caller enforces the deadline."""
    async with AsyncExitStack() as stack:
        streams = None
        try:
            streams = await _open(address)
            session = await stack.enter_async_context(RedisSession(str(address)).attached(streams))
        except OSError as error:
            is_absent = streams is None and reached_no_server(error) and not isinstance(error, TimeoutError)
            kind = RedisAbsent if is_absent else ActionError
            raise kind(f"cannot connect to {address}: {error.strerror or type(error).__name__}") from None
        if address.login.password is not None:
            await session.execute("AUTH", address.login.user, address.login.password)
        yield session


class SpareSession:
    """A connection that stays open, so that clients that have exhausted `maxclients` cannot prevent a switchover."""

    def __init__(self, address: Address) -> None:
        self._address = address
        self._session: RedisSession | None = None
        self._stack = AsyncExitStack()
        self._lock = asyncio.Lock()

    @asynccontextmanager
    async def lent(self, timeout_s: float) -> AsyncIterator[RedisSession]:
        """Lend the connection, or a new one if it was closed. Raises ActionError if none has responded within the timeout."""
        async with self._lock:
            try:
                yield await self._responding(timeout_s)
            except BaseException:
                await self.close()
                raise

    async def _responding(self, timeout_s: float) -> RedisSession:
        try:
            async with asyncio.timeout(timeout_s):
                with suppress(ActionError):
                    if self._session is not None and await self._session.info():
                        return self._session
                await self.close()
                self._session = await self._stack.enter_async_context(connected(self._address))
                await self._session.info()
                return self._session
        except TimeoutError:
            raise ActionTimeout(f"{self._address} did not respond within {timeout_s:g} s") from None

    async def close(self) -> None:
        self._session = None
        await self._stack.aclose()


async def _open(address: Address) -> Streams:
    if address.socket is not None:
        return await asyncio.open_unix_connection(str(address.socket))
    return await connect_to(address.host, address.port, address.tls, address.source)
