"""The guarantees that quorate needs from redis-py, over real sockets."""

import asyncio
import subprocess
import sys
import tracemalloc
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

import pytest

from agent.toolkit.clients.redis_client import MAX_REPLY_BYTES, ErrorReply, InvalidReply, RedisClient, load_redis
from agent.toolkit.clients.relay import ReplyTooLarge
from tests.polling import WAIT_LIMIT_S
from tests.servers.streams import Handler, serving

PING = b"*1\r\n$4\r\nPING\r\n"


@asynccontextmanager
async def client_of(handle: Handler) -> AsyncIterator[RedisClient]:
    async with (
        asyncio.timeout(WAIT_LIMIT_S),
        serving(handle) as port,
        RedisClient("Redis").attached(await asyncio.open_connection("127.0.0.1", port)) as client,
    ):
        yield client


def sending(*parts: bytes) -> Handler:
    async def handle(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            for part in parts:
                writer.write(part)
                await writer.drain()

    return handle


def bulk(size_bytes: int) -> bytes:
    return b"$%d\r\n%b\r\n" % (size_bytes, b"x" * size_bytes)


async def test_replies_are_decoded_even_if_they_are_not_utf8() -> None:
    async with client_of(sending(b"*5\r\n+OK\r\n:2\r\n$-1\r\n*0\r\n$4\r\na\r\n\xff\r\n")) as client:
        assert await client.read_reply() == ["OK", 2, None, [], "a\r\n\ufffd"]


@pytest.mark.parametrize("content", [b"220 mail\n", b"HTTP/1.1 400\r\n", b":x\r\n", b"*1\r\n" * 5000, b"+" + b"x" * 100_000], ids=range(5))
async def test_other_protocols_and_excessive_nesting_are_invalid(content: bytes) -> None:
    async with client_of(sending(content)) as client:
        with pytest.raises(InvalidReply):
            await client.read_reply()


@pytest.mark.parametrize("text", ["LOADING wait", "NOAUTH Authentication required.", "ERR max number of clients reached", "BUSY script"])
async def test_error_reply_keeps_its_text_and_leaves_the_connection_usable(text: str) -> None:
    async with client_of(sending(f"-{text}\r\n+PONG\r\n".encode())) as client:
        with pytest.raises(ErrorReply) as caught:
            await client.read_reply()
        assert (str(caught.value), caught.value.code) == (text, text.partition(" ")[0])
        assert await client.read_reply() == "PONG"


async def test_dropped_command_is_sent_once_and_without_a_handshake() -> None:
    received = []

    async def drop(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        received.append(await reader.read(1000))
        writer.close()

    async with client_of(drop) as client:
        for _ in range(2):
            with pytest.raises(EOFError):
                await client.execute("PING")
    assert received == [PING]


async def test_reply_to_a_timed_out_command_is_not_given_to_the_next_one() -> None:
    async def reply_late(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError, EOFError):
            await reader.readexactly(2 * len(PING))
            writer.write(b"+first\r\n+second\r\n")

    async with client_of(reply_late) as client:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.execute("PING"), 0.05)
        with pytest.raises(EOFError):
            await client.execute("PING")


async def test_command_that_is_sent_just_before_the_exit_arrives() -> None:
    received: asyncio.Queue[bytes] = asyncio.Queue()

    async def record(reader: asyncio.StreamReader, _: asyncio.StreamWriter) -> None:
        received.put_nowait(await reader.read())

    async with serving(record) as port:
        async with RedisClient("Redis").attached(await asyncio.open_connection("127.0.0.1", port)) as client:
            client.send(("PING",))
        assert await asyncio.wait_for(received.get(), WAIT_LIMIT_S) == PING


async def test_size_limit_applies_to_each_reply_separately() -> None:
    half = MAX_REPLY_BYTES // 2
    async with client_of(sending(*[bulk(half)] * 3, b"*3\r\n", *[bulk(half)] * 3)) as client:
        assert [await client.read_reply() for _ in range(3)] == ["x" * half] * 3
        with pytest.raises(ReplyTooLarge, match="limit of 8 MiB"):
            await client.read_reply()


async def test_gigabyte_reply_is_refused_without_its_memory() -> None:
    await load_redis()
    tracemalloc.start()
    try:
        async with client_of(sending(b"$1073741824\r\n", *[b"x" * (1 << 20)] * 1024)) as client:
            with pytest.raises(ReplyTooLarge):
                await client.read_reply()
        assert tracemalloc.get_traced_memory()[1] < 3 * MAX_REPLY_BYTES
    finally:
        tracemalloc.stop()


@pytest.mark.extended
def test_client_libraries_are_not_imported_with_their_users() -> None:
    users = "agent.engines.redis.probe, agent.engines.sentinel.loop, checks.redis.check, checks.docker, agent.group.fences.remote_fence"
    script = f"import sys, {users}; print(sorted({{'redis', 'docker'}} & set(sys.modules)))"
    assert subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout == "[]\n"
