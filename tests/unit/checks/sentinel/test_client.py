"""How the client interprets a server's replies. tests/integration/checks/test_sentinel.py queries real Sentinels."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from checks.base import RunLog
from checks.network import ProbeFailed, Progress, Reason
from checks.redis.client import Login, connected
from checks.sentinel.client import read_facts, target_at
from checks.sentinel.facts import SentinelFacts
from tests.servers.streams import serving


@asynccontextmanager
async def replying(replies: bytes) -> AsyncIterator[int]:
    """Run a server that sends all of these replies to the first request."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(4096)
        writer.write(replies)
        await writer.drain()
        writer.close()

    async with serving(serve) as port:
        yield port


async def facts_from(replies: bytes) -> SentinelFacts:
    async with replying(replies) as port, asyncio.timeout(60):
        target = target_at("127.0.0.1", port, tls=False)
        async with connected(target, Login(), None, Progress(RunLog())) as session:
            return await read_facts(session, "mymaster")


@pytest.mark.parametrize(
    ("replies", "reason", "message"),
    [
        (
            b"*-1\r\n" + b"-ERR No such master with that name\r\n" * 2 + b"$0\r\n\r\n-ERR No such master\r\n",
            Reason.FAILED,
            "master named mymaster",
        ),
        (b"-ERR unknown command 'SENTINEL', with args\r\n" * 5, Reason.GARBAGE, "is not a Sentinel"),
        (b"-NOAUTH Authentication required.\r\n" * 5, Reason.LOGIN, "requires a password"),
        (b"+OK\r\n" * 5, Reason.GARBAGE, "valid Sentinel response"),
        (b"*-1\r\n", Reason.CLOSED, "closed the connection"),
    ],
)
async def test_error_or_invalid_reply_has_its_reason_and_message(replies: bytes, reason: Reason, message: str) -> None:
    with pytest.raises(ProbeFailed) as caught:
        await facts_from(replies)
    assert (caught.value.failure.reason, message in caught.value.failure.sentence) == (reason, True), caught.value.failure
