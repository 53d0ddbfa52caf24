"""Tests that the write probe needs no login each time, and still detects at once what a new client would experience."""

import contextlib
import os
import signal
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import psycopg
import pytest
import trustme
from pydantic import SecretStr

from checks.network import Reason
from checks.postgres.client import parse_target
from checks.postgres.pool import RENEW_AFTER_RUNS
from checks.postgres.write_probe import WriteProbe
from tests.polling import eventually
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster, initdb_with_tls

TIMEOUT_S = 5.0
WRITABLE = (True, None)


@pytest.fixture(params=["plain", "TLS"])
def server(request: pytest.FixtureRequest, postgres_bin: Path) -> Iterator[PostgresServer]:
    with PostgresServer(bin_dir=postgres_bin, settings={"max_connections": "13", "superuser_reserved_connections": "0"}) as started:
        if request.param == "TLS":
            initdb_with_tls(started, trustme.CA())
        else:
            copy_new_cluster(started)
        started.start()
        yield started


@pytest.fixture
async def probe(server: PostgresServer) -> AsyncIterator[WriteProbe]:
    """A probe that has logged in."""
    logged_in = WriteProbe()
    assert await run(logged_in, server) == WRITABLE
    yield logged_in
    await logged_in.close()


async def run(probe: WriteProbe, server: PostgresServer, timeout_s: float = TIMEOUT_S) -> tuple[bool | None, Reason | None]:
    target = parse_target(f"host=127.0.0.1 port={server.port} user=quorate dbname=postgres", SecretStr(PASSWORDS["quorate"]))
    result = await probe.run(target, timeout_s)
    return result.writable, result.reason


def session_pids(server: PostgresServer) -> list[str]:
    return server.psql("SELECT pid FROM pg_stat_activity WHERE usename = 'quorate'").split()


@pytest.mark.extended
async def test_probes_share_one_session_and_leave_no_entry_in_the_server_log(server: PostgresServer, probe: WriteProbe) -> None:
    (pid,) = session_pids(server)
    log = server.log()
    assert [await run(probe, server) for _ in range(5)] == [WRITABLE] * 5
    assert session_pids(server) == [pid]
    assert server.log() == log
    await probe.close()
    eventually(lambda: not session_pids(server))


@pytest.mark.extended
async def test_periodic_login_replaces_the_session(server: PostgresServer, probe: WriteProbe) -> None:
    (first_pid,) = session_pids(server)
    for _ in range(RENEW_AFTER_RUNS + 1):
        assert await run(probe, server) == WRITABLE
    eventually(lambda: first_pid not in session_pids(server))
    assert len(session_pids(server)) == 1


async def test_frozen_postmaster_is_detected_although_the_session_still_works(server: PostgresServer, probe: WriteProbe) -> None:
    server.signal_postmaster(signal.SIGSTOP)
    assert await run(probe, server, 0.5) == (False, Reason.TIMEOUT)


@pytest.mark.extended
async def test_logins_that_hang_after_the_fork_are_detected(server: PostgresServer, probe: WriteProbe) -> None:
    with psycopg.connect(server.socket_dsn()) as blocker:
        blocker.execute("LOCK pg_authid")
        assert await run(probe, server, 0.5) == (False, Reason.TIMEOUT)
    assert await run(probe, server) == WRITABLE


async def test_server_without_a_free_connection_is_unknown(server: PostgresServer, probe: WriteProbe) -> None:
    with contextlib.ExitStack() as clients:
        with contextlib.suppress(psycopg.OperationalError):
            while True:
                clients.enter_context(psycopg.connect(server.socket_dsn("plain")))
        assert await run(probe, server) == (None, Reason.FULL)


@pytest.mark.extended
async def test_terminated_session_is_not_a_failure_but_a_restart_as_a_standby_is(server: PostgresServer, probe: WriteProbe) -> None:
    (pid,) = session_pids(server)
    os.kill(int(pid), signal.SIGTERM)
    eventually(lambda: not session_pids(server))
    assert await run(probe, server) == WRITABLE
    server.stop()
    (server.data_dir / "standby.signal").touch()
    server.start()
    assert await run(probe, server) == (False, Reason.READ_ONLY)
