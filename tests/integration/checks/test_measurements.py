"""Tests of the measurements that checks export, and the failures that they detect, with real servers."""

import json
import socket
import ssl
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

import psycopg
import pytest
import trustme

from agent.configuration.check_kinds import build_check
from agent.configuration.loader import parse
from checks.base import AnyCheck, Result, RunLog, Status
from checks.measuring import measure
from checks.postgres.maintenance import MAX_TRANSACTION_AGE
from tests.integration.checks.test_http import serving
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.postgres import PASSWORDS, PostgresServer, all_bin_dirs, copy_new_cluster, oldest_and_newest
from tests.servers.redis import RedisServer

pytestmark = pytest.mark.extended

MIB = 1 << 20


def build_configured_check(**options: object) -> AnyCheck:
    """Return the check that a configuration file with these options defines."""
    config = {"nodes": {"a": {}}, "coordination": {"local": {"path": "/var/lib/quorate/coordination.sqlite"}}, "checks": {"it": options}}
    return build_check(parse(json.dumps(config), "quorate.yaml", {}).checks["it"])


async def run_check(timeout_s: float = 20.0, **options: object) -> tuple[Result, dict[str, float]]:
    """Run a check once and return its result and measurements.

    Each measurement's key is the metric name without its prefix, followed by its label values.
    """
    check = build_configured_check(**options)
    try:
        result = await check.probe(timeout_s, RunLog())
    finally:
        await check.close()
    samples = measure(type(check), result.facts).samples
    names = (sample.metric.removeprefix(f"quorate_{check.kind}_").removeprefix("quorate_") for sample in samples)
    return result, {" ".join((name, *sample.labels.values())): sample.value for name, sample in zip(names, samples, strict=True)}


async def run_postgres_check(server: PostgresServer, user: str = "quorate", **options: object) -> tuple[Result, dict[str, float]]:
    dsn = f"host=127.0.0.1 port={server.port} user={user} dbname=postgres"
    return await run_check(20.0, **{"type": "postgres", "level": "deep", "dsn": dsn, "password": PASSWORDS[user], **options})


@pytest.mark.parametrize("version", oldest_and_newest() or ["none"])
async def test_postgres_check_exports_measurements_and_detects_failures(version: str, postgres_bin: Path) -> None:
    bin_dir = all_bin_dirs().get(version, postgres_bin)
    settings = {"max_connections": "23", "max_slot_wal_keep_size": "256MB"}
    with (
        PostgresServer(bin_dir=bin_dir, settings=settings) as primary,
        PostgresServer(bin_dir=bin_dir) as standby,
        ExitStack() as open_connections,
    ):
        copy_new_cluster(primary)
        primary.start()
        standby.base_backup_from(primary, name="pg2")
        standby.start()
        primary.wait_streaming()
        primary.psql("SELECT pg_create_physical_replication_slot('stalled', true)")
        result, before = await run_postgres_check(primary)
        assert result.status is Status.HEALTHY, result
        assert [before[name] for name in ("in_recovery", "standbys", "max_connections", "slot_active stalled")] == [0, 1, 20, 0]
        assert before["database_size_bytes postgres"] > MIB
        assert before.keys() >= {"standby_lag_bytes pg2", "standby_lag_seconds pg2", "commits_total postgres", "start_timestamp_seconds"}

        standby.psql("SELECT pg_wal_replay_pause()")
        result, paused = await run_postgres_check(standby)
        assert (result.status, result.causes, paused["replay_paused"]) == (Status.DEGRADED, ("replay_paused",), 1)
        standby.stop()
        eventually(lambda: primary.psql("SELECT count(*) FROM pg_stat_replication") == "0")

        primary.psql("DO $$ BEGIN FOR i IN 1..500 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$")
        for _ in range(2):
            primary.psql("SELECT pg_logical_emit_message(true, 'test', 'x'); SELECT pg_switch_wal()")
        sessions = [open_connections.enter_context(psycopg.connect(primary.socket_dsn("plain"))) for _ in range(9)]
        sessions[0].execute("SELECT 1")
        result, after = await run_postgres_check(primary, min_standbys=1)
        assert (result.causes, after["standbys"], after["sessions idle_in_transaction"]) == (("too_few_standbys",), 0, 1)
        assert after["headroom_ratio connections"] == pytest.approx(1 - after["connections"] / 20)
        assert after["connections"] >= 10
        assert after["longest_transaction_seconds"] >= after["longest_idle_in_transaction_seconds"] > 0
        assert before["headroom_ratio transaction_ids"] - after["headroom_ratio transaction_ids"] >= 500 / MAX_TRANSACTION_AGE
        assert after["slot_retained_bytes stalled"] >= 32 * MIB
        assert after["headroom_ratio slot_wal"] <= 1 - 16 / 256 < before["headroom_ratio slot_wal"]

        primary.psql("REVOKE SELECT ON pg_stat_database FROM PUBLIC")
        result, restricted = await run_postgres_check(primary)
        assert (result.status, "connections" in restricted, "commits_total postgres" in restricted) == (Status.HEALTHY, True, False)
        result, _ = await run_postgres_check(primary, "plain")
        assert (result.status, result.causes) == (Status.UNKNOWN, ("permission_denied",))
        result, _ = await run_postgres_check(primary, password="wrong")
        assert (result.status, result.causes) == (Status.UNKNOWN, ("authentication_failed",))

        count_clients = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        eventually(lambda: primary.psql(count_clients) == "9")
        for _ in range(11):
            open_connections.enter_context(psycopg.connect(primary.socket_dsn("plain")))
        result, _ = await run_postgres_check(primary)
        assert (result.status, result.causes) == (Status.UNHEALTHY, ("connections_exhausted",))

        open_connections.close()
        primary.stop()
        result, values = await run_postgres_check(primary)
        assert (result.causes, values) == (("connection_refused",), {})


async def test_redis_check_exports_measurements_and_detects_out_of_memory() -> None:
    with RedisServer(require_part("Redis"), settings={"maxmemory": "8mb", "maxclients": "50"}) as server:
        server.start()
        options = {"type": "redis", "level": "deep", "host": "127.0.0.1", "port": server.port}
        _, before = await run_check(20.0, **options)
        server.do("SETRANGE", "large", str(2 * MIB), "x")
        server.do("STRLEN", "missing")
        with socket.create_connection(("127.0.0.1", server.port)):
            result, after = await run_check(20.0, **options)
        assert result.status is Status.HEALTHY
        assert before["headroom_ratio memory"] - after["headroom_ratio memory"] > 0.2
        assert after["headroom_ratio connections"] == pytest.approx(1 - after["clients"] / 50)
        assert [after[name] for name in ("keys 0", "misses_total", "memory_limit_bytes", "is_primary")] == [1, 1, 8 * MIB, 1]

        server.do("SETRANGE", "larger", str(8 * MIB), "x")
        assert server.raw_reply("SET", "k", "v").startswith("-OOM")
        result, full = await run_check(20.0, **options)
        assert (result.status, result.causes, full["headroom_ratio memory"]) == (Status.UNHEALTHY, ("out_of_memory",), 0)


async def test_certificate_expiring_within_three_days_is_reported(tmp_path: Path) -> None:
    authority = trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    expiry = datetime.now(UTC) + timedelta(days=3)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert("127.0.0.1", not_after=expiry).configure_cert(context)
    async with serving(context) as url:
        runs = [
            await run_check(type="tls", address=url.removeprefix("https://"), ca=str(tmp_path / "ca.pem")),
            await run_check(type="http", url=f"{url}/well", method="HEAD", ca=str(tmp_path / "ca.pem")),
            await run_check(type="http", url=f"{url}/well", verify=False),
        ]
    assert [(result.status, result.causes) for result, _ in runs] == [
        (Status.UNHEALTHY, ("certificate_expires_soon",)),
        (Status.DEGRADED, ("certificate_expires_soon",)),
        (Status.HEALTHY, ()),
    ]
    assert {values["certificate_expiry_timestamp_seconds"] for _, values in runs} == {int(expiry.timestamp())}


async def test_response_that_takes_half_the_timeout_is_slow() -> None:
    async with serving() as url:
        for timeout_s in (0.4, 4.0):  # a busy machine may miss the first deadline
            result, values = await run_check(timeout_s, type="http", url=f"{url}/slow?s={timeout_s * 0.55}")
            if result.causes != ("timeout",):
                break
    assert (result.status, result.causes, values["status_code"]) == (Status.DEGRADED, ("slow_response",), 200)


async def test_performance_data_is_exported_in_base_units() -> None:
    data = "time=250ms '/ free'=2MB;;;0 used=40% load=1.5 packets=7c heat=20C"
    result, values = await run_check(type="exec", command=["sh", "-c", f'echo "WARNING | {data}"; exit 1'])
    assert (result.status, result.causes) == (Status.DEGRADED, ("command_reports_problem",))
    expected = {"exit_code": 1, "value_seconds time": 0.25, "value_bytes / free": 2 * MIB, "value_ratio used": 0.4}
    assert values == expected | {"value load": 1.5, "value heat": 20, "events_total packets": 7}


async def test_storage_is_written_to_only_on_request() -> None:
    options = {"type": "storage", "path": "/proc"}
    assert [(await run_check(20.0, **options, **extra))[0].causes for extra in ({}, {"writes": True}, {"level": "deep"})] == [
        (),
        ("file_system_error",),
        ("file_system_error",),
    ]
