"""A short-lived Redis connection for actions: authenticate, send commands and read replies. Passwords never appear in messages.

The caller enforces the deadline: every await ends when it is cancelled, and the connection is aborted, never closed gracefully.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from actions.base import ActionError
from actions.redis.instance import Address

MOST_BYTES = 8 << 20
"""Of one answer: whoever is at the other end may announce a gigabyte, and send it."""

RedisReply = str | int | None | list["RedisReply"]


class RedisRefused(ActionError):
    """The server replied with an error. `code` is its first word, such as LOADING."""

    def __init__(self, sentence: str, code: str) -> None:
        super().__init__(sentence)
        self.code = code


class RedisSession:
    """An open, authenticated connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, name: str) -> None:
        self._reader = reader
        self._writer = writer
        self._name = name
        self._left = MOST_BYTES

    def tell(self, *words: str | int) -> None:
        """Send a command and wait for nothing: a server that hangs does it when it goes on."""
        parts = [str(word).encode() for word in words]
        self._writer.write(b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts))

    async def do(self, *words: str | int) -> RedisReply:
        """The answer to one command. Raises RedisRefused, or ActionError when the connection ends."""
        self.tell(*words)
        self._left = MOST_BYTES
        try:
            await self._writer.drain()
            return await self._answer(str(words[0]))
        except (OSError, EOFError, ValueError) as error:
            raise ActionError(f"{self._name} closed the connection during {words[0]} ({type(error).__name__})") from None

    async def info(self) -> dict[str, str]:
        """All of INFO, by name."""
        lines = str(await self.do("INFO")).splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line and not line.startswith("#"))

    async def _answer(self, command: str) -> RedisReply:
        line = (await self._reader.readuntil(b"\r\n"))[:-2].decode("utf-8", "replace")
        kind = line[:1]
        rest = line[1:]
        if kind == "-":
            raise RedisRefused(f"{self._name} rejected {command}: {rest}", rest.partition(" ")[0])
        if kind == "+":
            return rest
        if kind == ":":
            return int(rest)
        self._left -= len(line) + (int(rest) if kind == "$" else 0)
        if self._left < 0:
            raise ActionError(f"{self._name} sent a reply to {command} larger than the limit of {MOST_BYTES >> 20} MiB")
        if kind == "$":
            return None if rest == "-1" else (await self._reader.readexactly(int(rest) + 2))[:-2].decode("utf-8", "replace")
        if kind == "*":
            return [await self._answer(command) for _ in range(int(rest))]
        raise ActionError(f"{self._name} did not send a valid Redis response")


@asynccontextmanager
async def connected(address: Address) -> AsyncIterator[RedisSession]:
    """A connection to `address`. Raises ActionError when it cannot be had; the caller keeps the deadline."""
    try:
        if address.socket is not None:
            reader, writer = await asyncio.open_unix_connection(str(address.socket))
        else:
            reader, writer = await asyncio.open_connection(address.host, address.port, ssl=address.tls)
    except OSError as error:
        raise ActionError(f"cannot connect to {address}: {error.strerror or type(error).__name__}") from None
    try:
        session = RedisSession(reader, writer, str(address))
        if address.login.password is not None:
            await session.do("AUTH", address.login.user, address.login.password)
        yield session
    finally:
        writer.transport.abort()
