import asyncio
import socket
from pathlib import Path

import psycopg
import pytest

from actions.base import ActionError, ActionTimeout
from actions.instance import Login
from actions.postgres.instance import Upstream
from actions.postgres.session import PostgresSession, error_summary, upstream_connection
from tests.polling import WAIT_LIMIT_S
from tests.servers.misbehaving import hung, refused
from tests.unit.actions.examples import instance


@pytest.mark.parametrize(
    ("message", "summary"),
    [
        ('connection failed: connection to server at "::1" failed: FATAL:  no such role\nmore', "no such role"),
        ("connection failed: nobody there", "nobody there"),
        ("first\nsecond", "first"),
        ("", "OperationalError"),
    ],
)
def test_error_summary_is_the_first_line_without_its_prefixes(message: str, summary: str) -> None:
    assert error_summary(psycopg.OperationalError(message)) == summary


async def test_missing_socket_is_reported_clearly(tmp_path: Path) -> None:
    with pytest.raises(ActionError, match=r"cannot connect to Postgres on port 5432: .*No such file"):
        await PostgresSession(instance(socket_dir=tmp_path)).rows("SELECT 1")


async def test_unresponsive_server_times_out(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / ".s.PGSQL.5432"))
        listener.listen()
        session = PostgresSession(instance(socket_dir=tmp_path))
        with pytest.raises(ActionTimeout, match=r"did not respond within 0.2 s"):
            await asyncio.wait_for(session.rows("SELECT 1", timeout_s=0.2), WAIT_LIMIT_S)
        await session.disconnect()


async def test_an_upstream_that_hangs_or_refuses_is_named_without_the_password() -> None:
    login = Login("u", "hunter2")
    async with hung() as port:
        with pytest.raises(ActionTimeout, match=rf"n2 at 127.0.0.1:{port} did not respond within 0.2 s"):
            async with upstream_connection(instance(), Upstream("n2", "127.0.0.1", port), login, 0.2):
                pass
    with refused() as port, pytest.raises(ActionError, match=r"cannot connect to .* as u: ") as caught:
        async with upstream_connection(instance(), Upstream("n2", "127.0.0.1", port), login, 2):
            pass
    assert "hunter2" not in str(caught.value)
