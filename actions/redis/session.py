"""A short-lived Redis connection for actions: authenticate, send commands and read replies. Passwords never appear in messages.

The caller enforces the deadline: every await ends when it is cancelled, and the connection is aborted, never closed gracefully.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from actions.base import ActionError
from actions.redis.instance import Address
from agent.toolkit.resp import MAX_REPLY_BYTES, ErrorReply, InvalidReply, Reply, ReplyTooLarge, RespConnection, info_fields


class RedisRefused(ActionError):
    """The server replied with an error. `code` is its first word, such as LOADING."""

    def __init__(self, sentence: str, code: str) -> None:
        super().__init__(sentence)
        self.code = code


class RedisAbsent(ActionError):
    """Nothing listens at the address, or its host is known to be unreachable."""


class RedisSession:
    """An open, authenticated connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, name: str) -> None:
        self._connection = RespConnection(reader, writer)
        self._name = name

    def send(self, *command: str | int) -> None:
        """Send a command without waiting for the reply. A hung server executes it when it resumes."""
        self._connection.send(command)

    async def execute(self, *command: str | int) -> Reply:
        """Execute a command and return the reply. Raises RedisRefused for an error reply, and ActionError for any other failure."""
        verb = command[0]
        self._connection.send(command)
        try:
            return await self._connection.read()
        except ErrorReply as error:
            raise RedisRefused(f"{self._name} rejected {verb}: {error}", error.code) from None
        except ReplyTooLarge:
            raise ActionError(f"{self._name} sent a reply to {verb} larger than the limit of {MAX_REPLY_BYTES >> 20} MiB") from None
        except InvalidReply:
            raise ActionError(f"{self._name} did not send a valid Redis response") from None
        except (OSError, EOFError) as error:
            raise ActionError(f"{self._name} closed the connection during {verb} ({type(error).__name__})") from None

    async def info(self) -> dict[str, str]:
        """Return the fields of INFO."""
        return info_fields(str(await self.execute("INFO")))


@asynccontextmanager
async def connected(address: Address) -> AsyncIterator[RedisSession]:
    """Connect to `address` and authenticate. Raises ActionError; the caller enforces the deadline."""
    try:
        if address.socket is not None:
            reader, writer = await asyncio.open_unix_connection(str(address.socket))
        else:
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=address.tls)
    except OSError as error:
        kind = ActionError if isinstance(error, ssl.SSLError | ConnectionResetError | TimeoutError) else RedisAbsent
        raise kind(f"cannot connect to {address}: {error.strerror or type(error).__name__}") from None
    try:
        session = RedisSession(reader, writer, str(address))
        if address.login.password is not None:
            await session.execute("AUTH", address.login.user, address.login.password)
        yield session
    finally:
        writer.transport.abort()
