"""A short-lived Redis connection for actions. Its failures are ActionErrors without passwords. The caller enforces the deadline."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from actions.base import ActionError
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


async def _open(address: Address) -> Streams:
    if address.socket is not None:
        return await asyncio.open_unix_connection(str(address.socket))
    return await connect_to(address.host, address.port, address.tls)
