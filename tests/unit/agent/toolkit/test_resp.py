from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.toolkit.resp import MAX_REPLY_BYTES, ErrorReply, InvalidReply, ReplyTooLarge, RespConnection


class IdleWriter:
    async def drain(self):
        pass


def connection_reading(content):
    reader = asyncio.StreamReader()
    reader.feed_data(content)
    reader.feed_eof()
    return RespConnection(reader, IdleWriter())


def encode(value):
    if value is None:
        return b"$-1\r\n"
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, str):
        return b"$%d\r\n%b\r\n" % (len(value.encode()), value.encode())
    return b"*%d\r\n" % len(value) + b"".join(map(encode, value))


@given(st.recursive(st.none() | st.integers() | st.text(), st.lists, max_leaves=10))
async def test_any_reply_is_read_back_unchanged(value):
    assert await connection_reading(encode(value)).read() == value


@given(st.lists(st.sampled_from([b"*", b"$", b":", b"+", b"-", b"\r\n", b"\n", b"0", b"1", b"2", b"x", b"\xff"])).map(b"".join))
async def test_arbitrary_input_raises_only_the_documented_errors(content):
    with suppress(ErrorReply, InvalidReply, EOFError):
        assert isinstance(await connection_reading(content).read(), str | int | list | None)


@pytest.mark.parametrize("content", [b"220 mail\n", b":x\r\n", b"*1\r\n" * 5000, b"+" + b"x" * 100_000], ids=range(4))
async def test_other_protocols_and_excessive_nesting_are_invalid(content):
    with pytest.raises(InvalidReply):
        await connection_reading(content).read()


async def test_connection_remains_usable_after_an_error_reply():
    connection = connection_reading(b"-LOADING wait\r\n+PONG\r\n")
    with pytest.raises(ErrorReply) as error:
        await connection.read()
    assert error.value.code == "LOADING"
    assert await connection.read() == "PONG"


async def test_size_limit_applies_to_each_reply_separately():
    large = "x" * (MAX_REPLY_BYTES // 2)
    connection = connection_reading(encode(large) * 3 + encode([large, large]))
    assert [await connection.read() for _ in range(3)] == [large] * 3
    with pytest.raises(ReplyTooLarge):
        await connection.read()
