"""The Redis client of checks, actions and engines: one redis-py connection, which never reconnects or resends a command.

The caller enforces the deadline. Every await ends when it is cancelled, and the connection is aborted, never closed gracefully.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Self

lazy import redis.asyncio
lazy from redis import InvalidResponse, RedisError, ResponseError
lazy from redis.asyncio import UnixDomainSocketConnection

from agent.toolkit.background_import import import_in_thread
from agent.toolkit.clients.relay import Relay
from agent.toolkit.connections import Streams
from agent.toolkit.security.masking import mask

REDIS_MODULE = "redis.asyncio"
MAX_REPLY_BYTES = 8 << 20
"""The longest reply that quorate requests, a Sentinel's list of hundreds of replicas, is below 1 MiB."""

Reply = str | int | None | list["Reply"]


class ErrorReply(Exception):
    """The server replied with an error. The connection remains usable."""

    @property
    def code(self) -> str:
        """The first word of the reply, such as ERR or LOADING."""
        return str(self).partition(" ")[0]


class InvalidReply(Exception):
    """The server does not speak the protocol."""


async def load_redis() -> None:
    """Import redis-py, which takes about 0.1 s. Call this before a deadline whose expiry would count against the server."""
    await import_in_thread(REDIS_MODULE)


class RedisClient:
    """Sends commands and reads their replies. Checks and actions override `explain` to raise their own errors."""

    _writer: asyncio.StreamWriter
    _relay: Relay
    _connection: UnixDomainSocketConnection

    def __init__(self, name: str) -> None:
        self.name = name
        self._is_out_of_step = False
        """A read was cancelled or failed, so the next reply may belong to an earlier command."""

    def explain(self, error: Exception, verb: str) -> Exception:  # noqa: ARG002 - for subclasses
        """Translate an ErrorReply, InvalidReply, ReplyTooLarge, OSError, or EOFError if the server closed the connection."""
        return error

    @asynccontextmanager
    async def attached(self, streams: Streams) -> AsyncIterator[Self]:
        """Use an open connection, and abort it on exit. Raises OSError if this process has no free file descriptors."""
        self._writer = streams[1]
        async with Relay(streams, MAX_REPLY_BYTES) as self._relay:
            await load_redis()
            self._connection = await _connect(self._relay.path)
            try:
                yield self
            finally:
                await self._connection.disconnect(nowait=True)

    def send(self, *commands: tuple[str | int, ...]) -> None:
        """Send the commands in one write, without waiting. A hung server executes them when it resumes.

        They bypass the relay, so that nothing can come between an action's permission and its command.
        """
        self._writer.write(b"".join(self._connection.pack_commands(commands)))

    async def execute(self, *command: str | int) -> Reply:
        """Execute a command and return the reply."""
        self.send(command)
        return await self.read_reply(str(command[0]))

    async def read_reply(self, verb: str = "") -> Reply:
        """Wait for the next reply, or for the next message after SUBSCRIBE."""
        if self._is_out_of_step:
            raise self.explain(EOFError(), verb)
        self._is_out_of_step = True
        self._relay.received_bytes = 0
        try:
            reply: Reply = await self._connection.read_response(disconnect_on_error=False)
        except RedisError as error:
            if isinstance(error, ResponseError) or error.status_code:  # redis-py treats LOADING and NOAUTH as connection errors
                self._is_out_of_step = False
                raise self.explain(ErrorReply(mask(_reply_text(str(error), error.status_code))), verb) from None
            lost_by = None if isinstance(error, InvalidResponse) else self._relay.error
            raise self.explain(lost_by or InvalidReply(), verb) from None
        except ValueError, RecursionError:  # a line that is too long, a number that is not one, or endless nesting
            raise self.explain(InvalidReply(), verb) from None
        self._is_out_of_step = False
        return reply


def _reply_text(message: str, code: str | None) -> str:
    """Return an error reply as the server sent it. redis-py removes the code from the message only if it has a class for that code."""
    return message if code in {None, message.partition(" ")[0]} else f"{code} {message}".strip()


async def _connect(path: str) -> UnixDomainSocketConnection:
    """Connect redis-py to the relay. With RESP2 and no driver name it sends no handshake, which a restricted user could not run."""
    connection = redis.asyncio.UnixDomainSocketConnection(
        path=path,
        protocol=2,
        driver_info=redis.DriverInfo(name="", lib_version=""),
        socket_timeout=None,
        socket_connect_timeout=None,
        decode_responses=True,
        encoding_errors="replace",
    )
    try:
        await connection.connect()  # type: ignore[no-untyped-call]
    except redis.RedisError as error:
        raise (error.__context__ if isinstance(error.__context__, OSError) else OSError(str(error))) from None
    return connection


def info_fields(text: str) -> dict[str, str]:
    """Parse the reply to INFO."""
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line and not line.startswith("#"))


def info_subfields(value: str) -> dict[str, str]:
    """Parse an INFO value such as `ip=192.0.2.1,port=6379`. Raises ValueError if it has another form."""
    return dict(part.split("=", 1) for part in value.split(","))
