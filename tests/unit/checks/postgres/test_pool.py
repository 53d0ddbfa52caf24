"""Tests that need no server. The others are in tests/integration/checks/test_postgres_connection_reuse.py."""

import pytest
from pydantic import SecretStr

from checks.base import RunLog
from checks.network import ProbeFailed, Progress
from checks.postgres.client import Connection, parse_target
from checks.postgres.pool import _POOL, PooledConnection
from tests.servers.misbehaving import refused


async def must_not_run(_: Connection) -> int:
    raise AssertionError


async def test_failed_connection_is_not_pooled_and_close_is_idempotent() -> None:
    connection = PooledConnection(new_connection_test=None)
    with refused() as port:
        target = parse_target(f"host=127.0.0.1 port={port} user=quorate", SecretStr("x"))
        with pytest.raises(ProbeFailed, match="refuses connections"):
            await connection.run(target, Progress(RunLog()), must_not_run)
    assert _POOL.take(target) is None
    await connection.close()
    await connection.close()
