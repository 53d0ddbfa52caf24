"""Tests of the postgres check and its measurements with real servers of the installed versions."""

import asyncio
import contextlib
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import psycopg
import pytest
import trustme
from pydantic import SecretStr

from agent.toolkit.clients.postgres_sessions import bounded_sql
from checks.base import Level, Result, RunLog, Status
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.check import PostgresCheck, PostgresOptions
from checks.postgres.client import Connection, Target, connect, parse_target, query_value
from checks.postgres.facts import PostgresFacts, read_facts, read_prepared_facts
from checks.postgres.write_probe import Writable, WriteProbe
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.postgres import PASSWORDS, PostgresServer, all_bin_dirs, copy_new_cluster, initdb_with_tls, oldest_and_newest

TIMEOUT_S = 5.0
ServerFactory = Callable[[], PostgresServer]


@pytest.fixture(scope="module", params=oldest_and_newest() or ["none"])
def pair(request: pytest.FixtureRequest, postgres_bin: Path) -> Iterator[tuple[PostgresServer, PostgresServer]]:
    """Provide a primary and a streaming standby of each tested Postgres version. Tests must not change them."""
    bin_dir = all_bin_dirs().get(request.param, postgres_bin)
    with PostgresServer(bin_dir=bin_dir) as primary, PostgresServer(bin_dir=bin_dir) as standby:
        copy_new_cluster(primary)
        primary.start()
        standby.base_backup_from(primary, name="pg2")
        standby.start()
        primary.wait_streaming()
        yield primary, standby


def dsn(server: PostgresServer, user: str = "quorate", database: str = "postgres", extra: str = "") -> str:
    return f"host=127.0.0.1 port={server.port} user={user} dbname={database} {extra}"


async def probe(server: PostgresServer, level: Level = Level.LIVENESS, timeout_s: float = TIMEOUT_S, **options: object) -> Result:
    """Run the check once, by default as the user `quorate` over TCP with its password."""
    settings = {"dsn": dsn(server), "password": PASSWORDS["quorate"], **options}
    check = PostgresCheck(level, PostgresOptions.model_validate(settings))
    try:
        return await check.probe(timeout_s, RunLog())
    finally:
        await check.close()


async def is_writable(target: Target, timeout_s: float) -> Writable:
    probe = WriteProbe()
    await probe.close()  # so that it keeps no connection
    return await probe.run(target, timeout_s)


async def probe_writable(
    server: PostgresServer, user: str = "quorate", password: str | None = None, timeout_s: float = TIMEOUT_S
) -> Writable:
    return await is_writable(parse_target(dsn(server, user), SecretStr(password or PASSWORDS[user])), timeout_s)


@asynccontextmanager
async def connected(conninfo: str) -> AsyncIterator[Connection]:
    async with asyncio.timeout(TIMEOUT_S):
        connection = await connect(parse_target(conninfo), Progress(RunLog()))
    try:
        yield connection
    finally:
        await connection.close()


async def read_server_facts(server: PostgresServer, user: str = "quorate") -> PostgresFacts:
    async with connected(server.dsn(user)) as connection:
        return await read_facts(connection, TIMEOUT_S)


def write_wal(server: PostgresServer, kilobytes: int = 1) -> None:
    server.psql(f"SELECT pg_logical_emit_message(true, 'test', repeat('x', {kilobytes * 1024}))")


# ------------------------------------------------------------------ server state


@pytest.mark.parametrize("user", ["quorate", "postgres"])
async def test_primary_reports_the_state_needed_for_failover(pair: tuple[PostgresServer, PostgresServer], user: str) -> None:
    primary, _ = pair
    write_wal(primary)
    before = int(primary.psql("SELECT pg_current_wal_flush_lsn() - '0/0'"))
    facts = await read_server_facts(primary, user)
    assert (facts.in_recovery, facts.timeline, facts.receiver, facts.replayed_lsn, facts.primary_conninfo) == (False, 1, None, None, "")
    assert before <= facts.lsn < before + (1 << 20)
    assert facts.system_identifier == primary.psql("SELECT system_identifier FROM pg_control_system()")
    [replica] = facts.replicas
    assert (replica.application_name, replica.is_streaming, replica.sync_state) == ("pg2", True, "async")
    assert facts.sees_all


@pytest.mark.parametrize("user", ["quorate", "postgres"])
async def test_standby_reports_the_state_needed_for_failover(pair: tuple[PostgresServer, PostgresServer], user: str) -> None:
    primary, standby = pair
    write_wal(primary)
    target = int(primary.psql("SELECT pg_current_wal_flush_lsn() - '0/0'"))

    async def caught_up() -> PostgresFacts | None:
        facts = await read_server_facts(standby, user)
        return facts if (facts.replayed_lsn or 0) >= target else None

    facts = await eventually_async(caught_up)
    assert facts is not None
    assert (facts.in_recovery, facts.timeline, facts.replicas) == (True, 1, ())
    assert facts.lsn >= target
    assert facts.receiver is not None
    assert (facts.receiver.is_streaming, facts.receiver.sender_port, facts.receiver.timeline) == (True, primary.port, 1)
    assert facts.upstream == ("127.0.0.1", primary.port)
    assert facts.behind_bytes is not None
    assert facts.replay_age_s is not None
    assert PASSWORDS["replicator"] not in repr(facts)
    assert "application_name=pg2" in (facts.primary_conninfo or "")


async def test_unprivileged_role_sees_restricted_values_as_unknown(pair: tuple[PostgresServer, PostgresServer]) -> None:
    facts = await read_server_facts(pair[1], "plain")
    assert (facts.sees_all, facts.primary_conninfo, facts.in_recovery) == (False, None, True)


async def test_reading_the_server_state_takes_one_round_trip(pair: tuple[PostgresServer, PostgresServer], tmp_path: Path) -> None:
    trace = tmp_path / "trace"
    async with connected(pair[0].socket_dsn()) as connection:
        with trace.open("w+b", buffering=0) as file:
            connection.pgconn.trace(file.fileno())
            await read_facts(connection, TIMEOUT_S)
            connection.pgconn.untrace()
    sent = [line.split("\t")[3] for line in trace.read_text().splitlines() if line.split("\t")[1:2] == ["F"]]
    assert sent == ["Query"]


@pytest.mark.extended
async def test_new_timeline_is_seen_before_the_control_file_is_updated(make_postgres: ServerFactory) -> None:
    primary = make_postgres()
    standby = make_postgres()
    copy_new_cluster(primary)
    primary.start()
    standby.base_backup_from(primary)
    standby.start()
    # Many dirty pages slow down the checkpoint after the promotion. Until it ends, the control file has the old timeline.
    primary.psql("CREATE TABLE pages AS SELECT generate_series(1, 100000)")
    eventually(lambda: standby.psql("SELECT to_regclass('pages')") == "pages")
    standby.psql("SELECT pg_promote()")
    promoted = await read_server_facts(standby)
    assert (promoted.in_recovery, promoted.timeline) == (False, 2)


@pytest.mark.extended
async def test_standby_restarted_without_upstream_reports_its_full_position(make_postgres: ServerFactory) -> None:
    primary = make_postgres()
    standby = make_postgres()
    copy_new_cluster(primary)
    primary.start()
    standby.base_backup_from(primary)
    standby.start()
    primary.wait_streaming()
    write_wal(primary, 100)
    primary.stop()
    before = await read_server_facts(standby)
    standby.stop()
    standby.start()  # this resets the receive position to the start of a segment, or to null
    after = await read_server_facts(standby)
    assert after.lsn >= before.lsn
    assert (after.received_lsn or 0) < after.lsn
    assert after.receiver is None


# ------------------------------------------------------------------ levels


@pytest.mark.parametrize("level", list(Level))
async def test_a_healthy_pair_is_healthy_at_every_level(pair: tuple[PostgresServer, PostgresServer], level: Level) -> None:
    for server, role in zip(pair, ("primary", "standby"), strict=True):
        result = await probe(server, level, role=role, max_lag="16MiB")
        assert (result.status, result.sentence.split(";")[0].split(" ")[0]) == (Status.HEALTHY, "Postgres"), result


@pytest.mark.parametrize("level", [Level.READINESS, Level.DEEP])
async def test_the_wrong_role_is_unhealthy(pair: tuple[PostgresServer, PostgresServer], level: Level) -> None:
    primary, standby = pair
    assert "is a primary (expected role: standby)" in (await probe(primary, level, role="standby")).sentence
    result = await probe(standby, level, role="primary")
    assert result.status is Status.UNHEALTHY
    assert "is a standby (expected role: primary)" in result.sentence


async def test_unprivileged_role_suffices_except_at_the_deep_level(pair: tuple[PostgresServer, PostgresServer]) -> None:
    login: dict[str, Any] = {"dsn": dsn(pair[0], "plain"), "password": PASSWORDS["plain"]}
    assert (await probe(pair[0], Level.LIVENESS, **login)).status is Status.HEALTHY
    assert (await probe(pair[0], Level.READINESS, role="primary", **login)).status is Status.HEALTHY
    deep = await probe(pair[0], Level.DEEP, **login)
    assert deep.status is Status.UNKNOWN
    assert "pg_monitor" in deep.sentence
    assert (await probe(pair[0], Level.DEEP, role="standby", **login)).causes == ("wrong_role", "permission_denied")
    assert (await probe(pair[0], Level.DEEP, query="SELECT false", **login)).causes == ("unexpected_content", "permission_denied")


@pytest.mark.extended
async def test_read_only_primary_is_not_ready(postgres: PostgresServer) -> None:
    postgres.psql("ALTER SYSTEM SET default_transaction_read_only = on")
    postgres.psql("SELECT pg_reload_conf()")

    async def is_reported() -> bool:
        result = await probe(postgres, Level.READINESS, role="primary")
        return result.status is Status.UNHEALTHY and "read-only" in result.sentence

    await eventually_async(is_reported)


async def test_slow_query_of_another_session_is_degraded(pair: tuple[PostgresServer, PostgresServer]) -> None:
    async with connected(pair[0].socket_dsn()) as other:
        sleeping = asyncio.create_task(query_value(other, "SELECT 1 FROM pg_sleep(30)", "x"))

        async def is_reported() -> bool:
            result = await probe(pair[0], Level.DEEP, slow_after="100ms")
            return result.status is Status.DEGRADED and "a query has been running for" in result.sentence

        await eventually_async(is_reported)
        sleeping.cancel()
        with pytest.raises(asyncio.CancelledError):
            await sleeping
    pair[0].psql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(30)%' AND pid <> pg_backend_pid()")


async def test_replication_lag_is_reported_on_standby_and_primary(pair: tuple[PostgresServer, PostgresServer]) -> None:
    primary, standby = pair
    standby.psql("SELECT pg_wal_replay_pause()")
    try:
        write_wal(primary, 200)

        async def is_reported_by_both() -> bool:
            results = [await probe(server, Level.DEEP, max_lag="64kB") for server in pair]
            return all(result.status is Status.DEGRADED and "max_lag" in result.sentence for result in results)

        await eventually_async(is_reported_by_both)
    finally:
        standby.psql("SELECT pg_wal_replay_resume()")


@pytest.mark.extended
async def test_standby_that_is_not_streaming_is_degraded_even_without_lag(make_postgres: ServerFactory) -> None:
    primary = make_postgres()
    standby = make_postgres()
    copy_new_cluster(primary)
    primary.start()
    standby.base_backup_from(primary)
    standby.start()
    primary.wait_streaming()
    primary.kill()

    async def is_reported() -> bool:
        result = await probe(standby, Level.DEEP)
        return result.status is Status.DEGRADED and "not streaming" in result.sentence

    await eventually_async(is_reported)


@pytest.mark.extended
async def test_few_free_connections_is_degraded_and_none_is_unhealthy(
    postgres_bin: Path,
) -> None:
    with PostgresServer(bin_dir=postgres_bin, settings={"max_connections": "13"}) as server, contextlib.ExitStack() as open_connections:
        copy_new_cluster(server)
        server.start()
        for _ in range(8):
            open_connections.enter_context(psycopg.connect(server.socket_dsn("plain")))
        degraded = await probe(server, Level.DEEP)
        count_clients = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        await eventually_async(lambda: server.psql(count_clients) == "8", what="the probe's connection is gone")
        for _ in range(2):
            open_connections.enter_context(psycopg.connect(server.socket_dsn("plain")))
        full = await probe(server)
        observed = await probe_writable(server)
        ready = await probe(server, Level.READINESS, dsn=server.socket_dsn(), password=None)
    assert (ready.status, ready.sentence.endswith("is a primary; only reserved connections are left")) == (Status.DEGRADED, True)
    assert degraded.status is Status.DEGRADED
    assert "9 of 10 non-reserved connections are in use" in degraded.sentence
    assert (full.status, full.sentence.endswith("has no free connection slots")) == (Status.UNHEALTHY, True)
    assert (observed.writable, observed.reason) == (None, Reason.FULL)


# ------------------------------------------------------------------ failures of the server


@pytest.mark.parametrize("all_processes", [False, True], ids=["the postmaster", "all processes"])
async def test_frozen_server_is_unhealthy_at_the_deadline(postgres: PostgresServer, all_processes: bool) -> None:
    (postgres.signal_all if all_processes else postgres.signal_postmaster)(signal.SIGSTOP)
    result = await probe(postgres, timeout_s=0.5)
    observed = await probe_writable(postgres, timeout_s=0.5)
    assert result.status is Status.UNHEALTHY
    assert "accepted the connection but did not respond within 0.5 s" in result.sentence
    assert (observed.writable, observed.reason) == (False, Reason.TIMEOUT)


async def test_prepared_query_follows_the_server_and_can_be_prepared_again(postgres: PostgresServer) -> None:
    async with connected(postgres.dsn("quorate")) as connection:
        positions = []
        for is_prepared in (False, True, False, True):
            write_wal(postgres)
            positions.append((await read_prepared_facts(connection, TIMEOUT_S, is_prepared=is_prepared)).lsn)
    assert positions == sorted(set(positions))


async def test_query_on_an_open_connection_to_a_frozen_server_times_out(postgres: PostgresServer) -> None:
    async with connected(postgres.socket_dsn()) as connection:
        await read_facts(connection, TIMEOUT_S)
        postgres.signal_all(signal.SIGSTOP)
        started_s = time.monotonic()
        tasks = asyncio.all_tasks()
        with pytest.raises(ProbeFailed) as caught:
            await read_facts(connection, 0.3)
        assert time.monotonic() - started_s < WAIT_LIMIT_S
        assert asyncio.all_tasks() == tasks
        assert caught.value.failure.reason is Reason.TIMEOUT
        with pytest.raises(ProbeFailed):
            await read_facts(connection, 0.3)


@pytest.mark.extended
async def test_primary_waiting_for_its_wal_disk_is_detected(postgres: PostgresServer) -> None:
    """One backend is frozen during a WAL write, which looks like a hanging disk to all others."""
    loop = "DO $$ BEGIN LOOP PERFORM pg_logical_emit_message(true, 'test', repeat('x', 9999)); COMMIT; END LOOP; END $$"
    is_writing_wal_sql = (
        "SELECT wait_event_type = 'IO' AND lower(wait_event) IN ('walwrite', 'walsync') FROM pg_stat_activity WHERE pid = {}"
    )
    async with connected(postgres.socket_dsn()) as writer, connected(postgres.socket_dsn()) as other:
        assert not (await read_facts(other, TIMEOUT_S)).awaits_wal
        pid = writer.info.backend_pid
        writing = asyncio.create_task(writer.execute(loop))

        async def is_stopped_in_wal_write() -> bool:
            os.kill(pid, signal.SIGSTOP)
            await eventually_async(lambda: ") T " in Path(f"/proc/{pid}/stat").read_text())
            query = asyncio.create_task(query_value(other, is_writing_wal_sql.format(pid), "x"))
            await asyncio.wait([query], timeout=1)
            if query.done() and query.result():
                return True
            os.kill(pid, signal.SIGCONT)
            await query  # it may have stopped with a lock that every snapshot needs
            return False

        await eventually_async(is_stopped_in_wal_write)
        observed = [await read_facts(other, TIMEOUT_S) for _ in range(2)]
        assert [(facts.awaits_wal, facts.lsn) for facts in observed] == [(True, observed[0].lsn)] * 2
        postgres.kill()
        with pytest.raises(psycopg.OperationalError):
            await writing


async def test_cancelled_query_on_a_frozen_server_ends_at_once(postgres: PostgresServer) -> None:
    async with connected(postgres.socket_dsn()) as connection:
        postgres.signal_all(signal.SIGSTOP)
        tasks = asyncio.all_tasks()
        query = asyncio.create_task(query_value(connection, "SELECT 1", "x"))
        await eventually_async(lambda: connection.info.transaction_status is psycopg.pq.TransactionStatus.ACTIVE)
        query.cancel()
        started_s = time.monotonic()
        with pytest.raises(asyncio.CancelledError):
            await query
        assert time.monotonic() - started_s < WAIT_LIMIT_S
        assert asyncio.all_tasks() == tasks  # psycopg alone would still wait for the server


async def test_query_is_limited_by_a_server_side_timeout(pair: tuple[PostgresServer, PostgresServer]) -> None:
    async with connected(pair[0].dsn()) as connection:
        with pytest.raises(ProbeFailed, match="did not complete the query") as caught:
            await query_value(connection, bounded_sql("SELECT 1 FROM pg_sleep(30)", 0.1), "x")
    assert caught.value.failure.reason is Reason.TIMEOUT


async def test_statement_timeout_does_not_leak_into_a_pooled_session(pair: tuple[PostgresServer, PostgresServer]) -> None:
    async with connected(pair[0].dsn()) as connection:
        assert await query_value(connection, bounded_sql("SHOW statement_timeout", 20), "x") == "20s"
        assert await query_value(connection, "SHOW statement_timeout", "x") == "0"


async def test_server_killed_during_a_session_is_reported(postgres: PostgresServer) -> None:
    async with connected(postgres.socket_dsn()) as connection:
        postgres.kill()
        with pytest.raises(ProbeFailed) as caught:
            await read_facts(connection, TIMEOUT_S)
    assert caught.value.failure.reason in {Reason.CLOSED, Reason.STOPPING}  # a backend may still send a shutdown message
    assert (await probe(postgres)).sentence.endswith("refuses connections")
    assert (await probe(postgres, dsn=postgres.socket_dsn(), password=None)).status is Status.UNHEALTHY


async def test_terminated_backend_is_reported(pair: tuple[PostgresServer, PostgresServer]) -> None:
    async with connected(pair[0].dsn()) as connection:
        pid = connection.info.backend_pid
        pair[0].psql(f"SELECT pg_terminate_backend({pid})")
        eventually(lambda: str(pid) not in pair[0].psql("SELECT pid FROM pg_stat_activity").split())
        with pytest.raises(ProbeFailed) as caught:
            await read_facts(connection, TIMEOUT_S)
    assert caught.value.failure.reason in {Reason.STOPPING, Reason.CLOSED}


async def test_server_that_is_shutting_down_is_not_writable(postgres: PostgresServer) -> None:
    with psycopg.connect(postgres.socket_dsn()):
        postgres.signal_postmaster(signal.SIGTERM)  # smart: waits for that session

        async def is_reported() -> bool:
            return (await probe(postgres)).sentence.endswith("is shutting down")

        await eventually_async(is_reported)
        observed = await probe_writable(postgres)
    assert (observed.writable, observed.reason) == (False, Reason.STOPPING)
    assert (await probe(postgres)).status is Status.UNHEALTHY


@pytest.mark.extended
async def test_standby_that_is_not_consistent_yet_is_reported_as_starting(make_postgres: ServerFactory) -> None:
    primary = make_postgres()
    standby = make_postgres()
    copy_new_cluster(primary)
    primary.start()
    standby.base_backup_from(primary)
    primary.stop()
    for segment in (standby.data_dir / "pg_wal").glob("0*"):
        segment.unlink()  # it never becomes consistent
    standby.start(wait=False)

    async def is_reported() -> bool:
        return (await probe(standby)).sentence.endswith("is starting up and does not accept connections yet")

    await eventually_async(is_reported)
    observed = await probe_writable(standby)
    assert (observed.writable, observed.reason) == (False, Reason.STARTING)


# ------------------------------------------------------------------ configuration errors


@pytest.mark.parametrize(
    ("options", "message", "status"),
    [
        ({"password": "wrong"}, "wrong or missing password", Status.UNKNOWN),
        ({"password": None}, "wrong or missing password", Status.UNKNOWN),
        ({"user": "nobody"}, "wrong or missing password", Status.UNKNOWN),
        ({"database": "nope"}, 'database "nope" does not exist', Status.UNHEALTHY),
        ({"extra": "sslmode=require"}, "does not support TLS", Status.UNHEALTHY),
        ({"extra": "sslmode=verify-full sslrootcert=/no/such/file"}, "TLS", Status.UNHEALTHY),
        ({"extra": "sslmode=sometimes"}, "TLS", Status.UNKNOWN),
    ],
    ids=["wrong password", "no password", "no role", "no database", "no TLS", "no CA file", "bad option"],
)
async def test_failed_login_is_reported_without_triggering_an_action(
    pair: tuple[PostgresServer, PostgresServer],
    options: dict[str, str | None],
    message: str,
    status: Status,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PGPASSFILE", "/dev/null")
    password = options.get("password", PASSWORDS["quorate"])
    conninfo = dsn(pair[0], **{key: str(value) for key, value in options.items() if key != "password"})
    result = await probe(pair[0], dsn=conninfo, password=password)
    assert result.status is status
    assert result.is_alert_only is (status is Status.UNHEALTHY)
    assert message in result.sentence
    observed = await is_writable(parse_target(conninfo, None if password is None else SecretStr(password)), TIMEOUT_S)
    assert observed.writable is None
    assert observed.sentence == result.sentence


async def test_a_password_file_is_read_at_each_run(pair: tuple[PostgresServer, PostgresServer], tmp_path: Path) -> None:
    file = tmp_path / "password"
    missing = await probe(pair[0], password=None, password_file=file)
    file.write_text("\n")
    empty = await probe(pair[0], password=None, password_file=file)
    file.write_text(PASSWORDS["quorate"] + "\n")
    valid = await probe(pair[0], password=None, password_file=file)
    assert [result.status for result in (missing, empty, valid)] == [Status.UNKNOWN, Status.UNKNOWN, Status.HEALTHY]
    assert missing.sentence == f"password_file: cannot read {file}: No such file or directory"
    assert empty.sentence == f"password_file: {file}: the first line is empty; expected the secret"


async def test_certificate_from_another_ca_is_unhealthy(postgres_bin: Path, tmp_path: Path) -> None:
    trusted_ca = trustme.CA()
    other_ca = trustme.CA()
    trusted_ca.cert_pem.write_to_path(str(tmp_path / "ours.pem"))
    other_ca.cert_pem.write_to_path(str(tmp_path / "other.pem"))
    with PostgresServer(bin_dir=postgres_bin) as server:
        initdb_with_tls(server, trusted_ca)
        server.start()
        trusted = await probe(server, dsn=dsn(server, extra=f"sslmode=verify-full sslrootcert={tmp_path / 'ours.pem'}"))
        untrusted = await probe(server, dsn=dsn(server, extra=f"sslmode=verify-full sslrootcert={tmp_path / 'other.pem'}"))
    assert trusted.status is Status.HEALTHY
    assert untrusted.status is Status.UNHEALTHY
    assert "certificate verification" in untrusted.sentence


# ------------------------------------------------------------------ writability probe of voters


async def test_writability_probe_distinguishes_primary_from_standby(pair: tuple[PostgresServer, PostgresServer]) -> None:
    primary, standby = pair
    observed = await probe_writable(primary)
    assert (observed.writable, observed.reason, observed.sentence) == (True, None, f"Postgres at 127.0.0.1:{primary.port} accepts writes")
    observed = await probe_writable(standby)
    assert (observed.writable, observed.reason) == (False, Reason.READ_ONLY)


async def test_no_session_is_left_behind(pair: tuple[PostgresServer, PostgresServer]) -> None:
    for level in Level:
        await probe(pair[0], level)
    await probe_writable(pair[0])
    eventually(lambda: pair[0].psql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'quorate'") == "0")


@pytest.mark.extended
def test_closing_a_killed_test_server_removes_shared_memory_and_files(postgres_bin: Path) -> None:
    server = PostgresServer(bin_dir=postgres_bin)
    try:
        copy_new_cluster(server)
        server.start()
        segment = (server.data_dir / "postmaster.pid").read_text().splitlines()[6].split()[1]
        server.kill()
        assert any(line.split()[1] == segment for line in Path("/proc/sysvipc/shm").read_text().splitlines())
    finally:
        server.close()
    assert not any(line.split()[1] == segment for line in Path("/proc/sysvipc/shm").read_text().splitlines())
    assert not server.directory.exists()


async def test_min_standbys_applies_only_to_a_primary(pair: tuple[PostgresServer, PostgresServer]) -> None:
    primary, standby = pair
    results = [await probe(server, Level.DEEP, min_standbys=minimum) for server, minimum in ((primary, 1), (primary, 2), (standby, 2))]
    assert [(result.status, result.causes) for result in results] == [
        (Status.HEALTHY, ()),
        (Status.DEGRADED, ("too_few_standbys",)),
        (Status.HEALTHY, ()),
    ]
