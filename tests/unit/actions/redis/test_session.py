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

Heard = list[bytes]


@asynccontextmanager
async def answering(answer: bytes) -> AsyncIterator[tuple[Callable[[Login], Address], Heard]]:
    """Run a server that sends this reply to any request and closes the connection."""
    heard: Heard = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heard.append(await reader.read(1000))
        writer.write(answer)
        await writer.drain()
        writer.close()

    async with serving(serve) as port:
        yield lambda login: Address("127.0.0.1", port, login), heard


@pytest.mark.parametrize(
    ("answer", "value"),
    [
        (b"+OK\r\n", "OK"),
        (b":12\r\n", 12),
        (b"$5\r\na\r\nbc\r\n", "a\r\nbc"),
        (b"$-1\r\n", None),
        (b"*3\r\n$1\r\na\r\n:2\r\n*0\r\n", ["a", 2, []]),
    ],
)
async def test_what_an_answer_means(answer: bytes, value: object) -> None:
    async with answering(answer) as (address, heard), connected(address(Login("default"))) as session:
        assert await session.execute("CONFIG", "GET", "é") == value
        assert heard == ["*3\r\n$6\r\nCONFIG\r\n$3\r\nGET\r\n$2\r\né\r\n".encode()]


@pytest.mark.parametrize(
    ("answer", "sentence"),
    [
        (b"", "closed the connection during PING"),
        (b"HTTP/1.1 400\r\n", "did not send a valid Redis response"),
        (b"$1000000000\r\nabc", "PING larger than the limit of 8 MiB"),
        (b"*1000000000\r\n" + b"$4000000\r\n" + b"x" * 4_000_000 + b"\r\n$5000000\r\n", "PING larger than the limit of 8 MiB"),
    ],
)
async def test_what_is_no_answer(answer: bytes, sentence: str) -> None:
    async with answering(answer) as (address, _), connected(address(Login("default"))) as session:
        with pytest.raises(ActionError, match=sentence):
            await session.execute("PING")


async def test_a_refusal_names_its_code_and_no_password() -> None:
    async with answering(b"-WRONGPASS invalid username-password pair\r\n") as (address, _):
        with pytest.raises(RedisRefused, match="rejected AUTH: WRONGPASS") as refused:
            async with connected(address(Login("a", "hunter2"))):
                pass
    assert refused.value.code == "WRONGPASS"
    assert "hunter2" not in str(refused.value)


async def test_nobody_there() -> None:
    with pytest.raises(ActionError, match="cannot connect to"):
        async with connected(Address("127.0.0.1", 1)):
            pass
