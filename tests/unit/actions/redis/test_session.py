from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from actions.base import ActionError
from actions.instance import Login
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, connected
from tests.servers.streams import serving

Requests = list[bytes]


@asynccontextmanager
async def answering(reply: bytes) -> AsyncIterator[tuple[Callable[[Login], Address], Requests]]:
    """Run a server that sends this reply to any request and closes the connection."""
    requests: Requests = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.read(1000))
        writer.write(reply)
        await writer.drain()
        writer.close()

    async with serving(serve) as port:
        yield lambda login: Address("127.0.0.1", port, login), requests


@pytest.mark.parametrize(
    ("reply", "value"),
    [
        (b"+OK\r\n", "OK"),
        (b":12\r\n", 12),
        (b"$5\r\na\r\nbc\r\n", "a\r\nbc"),
        (b"$-1\r\n", None),
        (b"*3\r\n$1\r\na\r\n:2\r\n*0\r\n", ["a", 2, []]),
    ],
)
async def test_each_reply_type_is_parsed(reply: bytes, value: object) -> None:
    async with answering(reply) as (address, requests), connected(address(Login("default"))) as session:
        assert await session.execute("CONFIG", "GET", "é") == value
        assert requests == ["*3\r\n$6\r\nCONFIG\r\n$3\r\nGET\r\n$2\r\né\r\n".encode()]


@pytest.mark.parametrize(
    ("reply", "sentence"),
    [
        (b"", "closed the connection during PING"),
        (b"HTTP/1.1 400\r\n", "did not send a valid Redis response"),
        (b"$1000000000\r\nabc", "PING larger than the limit of 8 MiB"),
        (b"*1000000000\r\n" + b"$4000000\r\n" + b"x" * 4_000_000 + b"\r\n$5000000\r\n", "PING larger than the limit of 8 MiB"),
    ],
)
async def test_invalid_or_oversized_reply_is_rejected(reply: bytes, sentence: str) -> None:
    async with answering(reply) as (address, _), connected(address(Login("default"))) as session:
        with pytest.raises(ActionError, match=sentence):
            await session.execute("PING")


async def test_rejection_names_its_error_code_but_not_the_password() -> None:
    async with answering(b"-WRONGPASS invalid username-password pair\r\n") as (address, _):
        with pytest.raises(RedisRefused, match="rejected AUTH: WRONGPASS") as caught:
            async with connected(address(Login("a", "hunter2"))):
                pass
    assert caught.value.code == "WRONGPASS"
    assert "hunter2" not in str(caught.value)


async def test_unreachable_server_is_reported() -> None:
    with pytest.raises(ActionError, match="cannot connect to"):
        async with connected(Address("127.0.0.1", 1)):
            pass
