import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import psycopg
import pytest

from checks.base import RunLog
from checks.network import Progress
from checks.postgres.client import log_in
from tests.servers.misbehaving import answering, blackhole, hung


@asynccontextmanager
async def unreachable() -> AsyncIterator[int]:
    with blackhole() as port:
        yield port


@pytest.mark.parametrize(
    ("server", "awaited_protocol"),
    [
        (hung, "Postgres"),
        (unreachable, ""),
        (lambda: answering(b"", after_bytes=8), "Postgres"),
        (lambda: answering(b"R\0\0\0\x08\0\0\0\0", after_bytes=8), ""),
    ],
    ids=["accepts and stays silent", "accepts no connection", "closes without a reply", "closes after its first message"],
)
async def test_progress_records_whether_the_server_ever_replied(server: object, awaited_protocol: str) -> None:
    progress = Progress(RunLog())
    async with server() as port:  # type: ignore[operator]
        with pytest.raises((TimeoutError, psycopg.OperationalError)):
            async with asyncio.timeout(0.3):
                await log_in(f"host=127.0.0.1 port={port} user=u sslmode=disable", progress)
    assert progress.awaited_protocol == awaited_protocol
