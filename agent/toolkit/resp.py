"""The Redis protocol (RESP2) over an open stream, for both the checks and the actions.

The caller connects, enforces the deadline and closes the stream. redis-py is not used, because it resolves names and retries by its own
rules, and does not limit the size of a reply.
"""

from __future__ import annotations

import asyncio

from agent.toolkit.masking import mask

MAX_REPLY_BYTES = 8 << 20
"""The longest reply that quorate requests, a Sentinel's list of hundreds of replicas, is below 1 MiB."""
MAX_DEPTH = 16

Reply = str | int | None | list["Reply"]


class ErrorReply(Exception):
    """The server replied with an error. The connection remains usable."""

    @property
    def code(self) -> str:
        """The first word of the reply, such as ERR or LOADING."""
        return str(self).partition(" ")[0]


class InvalidReply(Exception):
    """The server does not speak the protocol."""


class ReplyTooLarge(InvalidReply):
    """A reply exceeds MAX_REPLY_BYTES. It is rejected as soon as its length is announced."""


class RespConnection:
    """Encodes commands and parses replies. It must not be used again after a read was cancelled or found an invalid reply."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._remaining_bytes = MAX_REPLY_BYTES

    def send(self, *commands: tuple[str | int, ...]) -> None:
        """Send the commands in one write, without waiting."""
        self._writer.write(b"".join(map(_encode, commands)))

    async def read(self) -> Reply:
        """Return the next reply. Raises ErrorReply, InvalidReply, OSError, or EOFError if the server closed the connection."""
        await self._writer.drain()
        self._remaining_bytes = MAX_REPLY_BYTES
        try:
            return await self._read_value(depth=0)
        except ValueError:  # a line that is too long, or a number that is not one
            raise InvalidReply from None

    async def _read_value(self, depth: int) -> Reply:
        line = await self._read_line()
        prefix = line[:1]
        text = line[1:]
        if prefix == "+":
            return text
        if prefix == ":":
            return int(text)
        if prefix == "-" and depth == 0:
            raise ErrorReply(mask(text))
        if prefix not in ("$", "*") or depth > MAX_DEPTH:
            raise InvalidReply
        length = int(text)
        if length < 0:
            return None
        if prefix == "*":
            return [await self._read_value(depth + 1) for _ in range(length)]
        self._count(length)
        content = await self._reader.readexactly(length + 2)
        return content[:-2].decode("utf-8", "replace")

    async def _read_line(self) -> str:
        line = await self._reader.readline()
        if not line.endswith(b"\n"):
            raise EOFError
        if not line.endswith(b"\r\n"):
            raise InvalidReply
        self._count(len(line))
        return line[:-2].decode("utf-8", "replace")

    def _count(self, size_bytes: int) -> None:
        self._remaining_bytes -= size_bytes
        if self._remaining_bytes < 0:
            raise ReplyTooLarge


def _encode(command: tuple[str | int, ...]) -> bytes:
    arguments = [str(argument).encode() for argument in command]
    return b"*%d\r\n" % len(arguments) + b"".join(b"$%d\r\n%b\r\n" % (len(argument), argument) for argument in arguments)


def info_fields(text: str) -> dict[str, str]:
    """Parse the reply to INFO."""
    return dict(line.split(":", 1) for line in text.splitlines() if ":" in line and not line.startswith("#"))


def info_subfields(value: str) -> dict[str, str]:
    """Parse an INFO value such as `ip=192.0.2.1,port=6379`. Raises ValueError if it has another form."""
    return dict(part.split("=", 1) for part in value.split(","))
