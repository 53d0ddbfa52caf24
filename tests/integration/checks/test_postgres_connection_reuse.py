"""Tests that postgres checks reuse connections between runs and still detect failures."""

import contextlib
import signal
from pathlib import Path

import psycopg
import pytest
import trustme

from checks.base import Level, Result, RunLog, Status
from checks.postgres import pool as postgres_kept
from checks.postgres.check import PostgresCheck, PostgresOptions
from tests.polling import eventually
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster, initdb_with_tls

pytestmark = pytest.mark.extended

TIMEOUT_S = 5.0
FROM_CHECK_SESSIONS = "FROM pg_stat_activity WHERE usename = 'quorate'"


def make_check(server: PostgresServer, level: Level = Level.READINESS, **options: object) -> PostgresCheck:
    settings = {"dsn": f"host=127.0.0.1 port={server.port} user=quorate dbname=postgres", "password": PASSWORDS["quorate"], **options}
    return PostgresCheck(level, PostgresOptions.model_validate(settings))


async def run(check: PostgresCheck, timeout_s: float = TIMEOUT_S) -> Result:
    return await check.probe(timeout_s, RunLog())


def session_pids(server: PostgresServer) -> list[str]:
    """Return the process IDs of the check's sessions."""
    return server.psql(f"SELECT coalesce(string_agg(pid::text, ' ' ORDER BY pid), '') {FROM_CHECK_SESSIONS}").split()


@pytest.mark.parametrize("level", list(Level))
async def test_run_reuses_the_session_of_the_previous_run(postgres: PostgresServer, level: Level) -> None:
    check = make_check(postgres, level)
    pids = set()
    for _ in range(4):
        assert (await run(check)).status is Status.HEALTHY
        eventually(lambda: len(session_pids(postgres)) == 1)  # the short-lived test connection closes in a moment
        pids |= set(session_pids(postgres))
    assert len(pids) == 1
    await check.close()
    eventually(lambda: session_pids(postgres) == [])


async def test_one_check_renews_the_connection_for_all(postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(postgres_kept, "RENEW_AFTER_RUNS", 2)
    checks = [make_check(postgres) for _ in range(2)]
    logins = [[any("connecting" in line for line in (await run(check)).log) for check in checks] for _ in range(4)]
    for check in checks:
        await check.close()
    assert logins == [[True, True], [False, False], [False, False], [True, False]]


async def test_checks_of_one_server_share_connections_until_the_last_closes(postgres: PostgresServer) -> None:
    checks = [make_check(postgres, level) for level in Level for _ in range(5)]
    for check in checks:
        await run(check)
    eventually(lambda: 1 <= len(session_pids(postgres)) <= postgres_kept.IDLE_LIMIT)
    for check in checks[1:]:
        await check.close()
    assert len(session_pids(postgres)) >= 1
    await checks[0].close()
    eventually(lambda: session_pids(postgres) == [])


async def test_server_restart_between_two_runs_is_not_a_failure(postgres: PostgresServer) -> None:
    check = make_check(postgres)
    await run(check)
    postgres.stop()
    postgres.start()
    result = await run(check)
    assert result.status is Status.HEALTHY
    assert any("reconnecting" in line for line in result.log)
    await check.close()


async def test_killed_server_is_reported_by_the_next_run(postgres: PostgresServer) -> None:
    checks = [make_check(postgres, level) for level in Level]
    for check in checks:
        await run(check)
    postgres.kill()
    for check in checks:
        result = await run(check)
        assert (result.status, result.sentence.endswith("refuses connections")) == (Status.UNHEALTHY, True), result
        await check.close()


async def test_liveness_detects_at_once_that_new_connections_hang(postgres: PostgresServer) -> None:
    liveness = make_check(postgres, Level.LIVENESS)
    readiness = make_check(postgres)
    await run(liveness)
    await run(readiness)
    postgres.signal_postmaster(signal.SIGSTOP)  # existing sessions keep working
    result = await run(liveness, 0.5)
    assert (result.status, "did not respond within 0.5 s (testing a new connection)" in result.sentence) == (Status.UNHEALTHY, True)
    assert (await run(liveness, 0.5)).status is Status.UNHEALTHY
    await liveness.close()
    await readiness.close()


async def test_liveness_detects_exhausted_connections_despite_its_idle_session(postgres_bin: Path) -> None:
    settings = {"max_connections": "13", "superuser_reserved_connections": "0"}
    with PostgresServer(bin_dir=postgres_bin, settings=settings) as server, contextlib.ExitStack() as open_connections:
        copy_new_cluster(server)
        server.start()
        liveness = make_check(server, Level.LIVENESS)
        readiness = make_check(server)
        await run(readiness)
        assert (await run(liveness)).status is Status.HEALTHY
        with contextlib.suppress(psycopg.OperationalError):
            while True:
                open_connections.enter_context(psycopg.connect(server.socket_dsn("plain")))
        full = await run(liveness)
        assert (full.status, full.sentence.endswith("has no free connection slots")) == (Status.UNHEALTHY, True)
        open_connections.close()
        assert (await run(liveness)).status is Status.HEALTHY
        await liveness.close()
        await readiness.close()


async def test_changed_password_forces_a_new_login(postgres: PostgresServer, tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text(PASSWORDS["quorate"])
    check = make_check(postgres, password=None, password_file=file)
    assert (await run(check)).status is Status.HEALTHY
    file.write_text("wrong")
    assert (await run(check)).status is Status.UNKNOWN
    eventually(lambda: session_pids(postgres) == [])
    await check.close()


async def test_connection_is_discarded_after_a_timeout(postgres: PostgresServer) -> None:
    check = make_check(postgres)
    await run(check)
    postgres.signal_all(signal.SIGSTOP)
    timed_out = await run(check, 0.3)
    postgres.signal_all(signal.SIGCONT)
    assert (timed_out.status, "did not respond within 0.3 s" in timed_out.sentence) == (Status.UNHEALTHY, True)
    eventually(lambda: session_pids(postgres) == [])
    result = await run(check)
    assert any("connecting" in line for line in result.log)
    await check.close()


@pytest.mark.parametrize("has_tls", [False, True])
async def test_liveness_probe_leaves_no_entry_in_the_server_log(postgres_bin: Path, has_tls: bool) -> None:
    with PostgresServer(bin_dir=postgres_bin) as server:
        initdb_with_tls(server, trustme.CA()) if has_tls else copy_new_cluster(server)
        server.start()
        check = make_check(server, Level.LIVENESS)
        await run(check)
        before = server.log()
        results = [await run(check) for _ in range(5)]
        await check.close()
        assert not any("connecting" in line for result in results for line in result.log), "the check did not log in again"
        assert server.log() == before
