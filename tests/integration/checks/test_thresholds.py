"""The user's own query in the postgres check, and the queue length and cluster state in the redis check, with real servers."""

from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

from agent.demo.throwaway_postgres import free_port
from checks.base import AnyCheck, Level, Result, RunLog, Status
from checks.measuring import measure
from checks.postgres.check import PostgresCheck, PostgresOptions
from checks.redis.check import RedisCheck, RedisOptions
from tests.plugins.left_out import require_part
from tests.polling import eventually, eventually_async
from tests.servers.pgbouncer import DATABASE, PgBouncerServer
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster
from tests.servers.redis import RedisServer

FAILED = (Status.UNKNOWN, ("query_failed",), None)


@pytest.fixture(scope="module")
def postgres(postgres_bin: Path) -> Iterator[PostgresServer]:
    with PostgresServer(bin_dir=postgres_bin) as server:
        copy_new_cluster(server)
        server.start()
        server.psql("CREATE TABLE jobs AS SELECT generate_series(1, 5) AS id; GRANT ALL ON jobs TO quorate; CREATE TABLE secret ()")
        server.psql("CREATE FUNCTION purge() RETURNS int LANGUAGE sql AS 'DELETE FROM jobs RETURNING id'")
        yield server


async def outcome(check: AnyCheck, metric: str, timeout_s: float = 60.0) -> tuple[Status, tuple[str, ...], float | None]:
    """Run the check twice, so that a reused connection is covered, and return its status, its causes and the value of `metric`."""
    try:
        await check.probe(timeout_s, RunLog())
        result = await check.probe(timeout_s, RunLog())
    finally:
        await check.close()
    values = {sample.metric: sample.value for sample in measure(type(check), result.facts).samples}
    return result.status, result.causes, values.get(metric)


def postgres_check(server: PostgresServer, level: Level = Level.LIVENESS, **options: object) -> PostgresCheck:
    dsn = f"host=127.0.0.1 port={server.port} user=quorate dbname=postgres"
    return PostgresCheck(level, PostgresOptions.model_validate({"dsn": dsn, "password": PASSWORDS["quorate"], **options}))


@pytest.mark.parametrize(
    ("query", "limits", "expected"),
    [
        ("SELECT count(*) FROM jobs WHERE 'a%' LIKE 'a%'; -- all", {"degraded_above": 5}, (Status.HEALTHY, (), 5)),
        ("SELECT avg(id) FROM jobs", {"degraded_above": 2.5, "unhealthy_above": 3}, (Status.DEGRADED, ("value_too_high",), 3)),
        ("SELECT interval '2 min'", {"degraded_above": 1, "unhealthy_above": 60}, (Status.UNHEALTHY, ("value_too_high",), 120)),
        ("VALUES (0)", {"unhealthy_below": 1}, (Status.UNHEALTHY, ("value_too_low",), 0)),
        ("SELECT true", {}, (Status.HEALTHY, (), 1)),
        ("SELECT false", {}, (Status.UNHEALTHY, ("unexpected_content",), 0)),
        ("SELECT max(id) FROM jobs WHERE false", {}, FAILED),
        ("SELECT 'NaN'::numeric", {}, FAILED),
        ("SELECT 'infinity'::date", {}, FAILED),
        ("SELECT 'text'", {}, FAILED),
        ("SELECT generate_series(1, 1000000000)", {}, FAILED),
        ("SELECT count(*) FROM secret", {}, FAILED),
        ("SELECT 1 / 0", {}, FAILED),
        ("DELETE FROM jobs RETURNING 1", {}, FAILED),
        ("SELECT purge()", {}, FAILED),
        ("SELECT 1; COMMIT; DELETE FROM jobs", {}, FAILED),
    ],
)
async def test_query_is_evaluated_and_changes_nothing(postgres: PostgresServer, query: str, limits: dict, expected: object) -> None:
    assert await outcome(postgres_check(postgres, query=query, **limits), "quorate_postgres_query_value") == expected
    assert postgres.psql("SELECT count(*) FROM jobs") == "5"


@pytest.mark.parametrize("query", ["SELECT 1 FROM pg_sleep(600)", "SELECT count(*) FROM jobs"])
async def test_slow_or_blocked_query_is_alert_only_and_stops_on_the_server(postgres: PostgresServer, query: str) -> None:
    check = postgres_check(postgres, query=query)
    with psycopg.connect(f"host=127.0.0.1 port={postgres.port} user=quorate dbname=postgres password={PASSWORDS['quorate']}") as migration:
        migration.execute("LOCK TABLE jobs")

        async def has_reached_the_query() -> Result | None:
            result = await check.probe(1.0, RunLog())
            return result if "running the query" in " ".join(result.log) else None

        result = await eventually_async(has_reached_the_query)
        await check.close()
        eventually(lambda: postgres.psql("SELECT count(*) FROM pg_stat_activity WHERE wait_event IN ('PgSleep', 'relation')") == "0")
    assert (result.status, result.causes, result.is_alert_only) == (Status.UNHEALTHY, ("slow_query",), True)


@pytest.mark.parametrize(("application", "expected"), [("pg_dump", ()), ("psql", ("slow_query",))])
async def test_running_dump_is_not_a_slow_query(postgres: PostgresServer, application: str, expected: tuple[str, ...]) -> None:
    dsn = f"host=127.0.0.1 port={postgres.port} user=quorate dbname=postgres password={PASSWORDS['quorate']}"
    with psycopg.connect(dsn, application_name=application) as client:
        client.pgconn.send_query(b"SELECT pg_sleep(600)")
        eventually(lambda: postgres.psql("SELECT now() - query_start > '0.2 s' FROM pg_stat_activity WHERE wait_event = 'PgSleep'") == "t")
        _, causes, _ = await outcome(postgres_check(postgres, Level.DEEP, slow_after="100ms"), "")
        client.cancel()
        client.close()
    assert causes == expected


async def test_server_that_lacks_a_function_is_unknown_at_the_level_that_needs_it(postgres: PostgresServer) -> None:
    postgres.psql("ALTER FUNCTION pg_control_checkpoint RENAME TO absent")
    try:
        outcomes = [(await outcome(postgres_check(postgres, level), ""))[:2] for level in (Level.READINESS, Level.DEEP)]
    finally:
        postgres.psql("ALTER FUNCTION absent RENAME TO pg_control_checkpoint")
    assert outcomes == [(Status.HEALTHY, ()), (Status.UNKNOWN, ("not_supported",))]


@pytest.mark.extended
async def test_pgbouncer_that_refuses_every_client_is_unhealthy(postgres: PostgresServer) -> None:
    with PgBouncerServer(require_part("PgBouncer"), {"pg1": postgres.port}) as bouncer:
        bouncer.settings = "max_client_conn = 3\n"
        bouncer.start()

        async def state(database: str = DATABASE) -> tuple[object, ...]:
            return (await outcome(postgres_check(postgres, dsn=f"host=127.0.0.1 port={bouncer.port} user=quorate dbname={database}"), ""))[
                :2
            ]

        assert await state() == (Status.HEALTHY, ())
        assert await state("absent") == (Status.UNHEALTHY, ("database_not_found",))
        bouncer.console(f'DISABLE "{DATABASE}"')
        assert await state() == (Status.UNHEALTHY, ("database_not_found",))
        bouncer.console(f'ENABLE "{DATABASE}"')
        with bouncer.connect(), bouncer.connect(), bouncer.connect():
            assert await state() == (Status.UNHEALTHY, ("connections_exhausted",))


async def test_deep_check_with_a_query_keeps_its_own_conditions_and_measurements(postgres: PostgresServer) -> None:
    check = postgres_check(postgres, Level.DEEP, min_standbys=1, query="SELECT 2", unhealthy_above=1)
    assert await outcome(check, "quorate_postgres_in_recovery") == (Status.UNHEALTHY, ("value_too_high", "too_few_standbys"), 0)


def redis_check(server: RedisServer, level: Level = Level.LIVENESS, **options: object) -> RedisCheck:
    return RedisCheck(level, RedisOptions.model_validate({"host": "127.0.0.1", "port": server.port, **options}))


async def test_length_of_each_kind_of_queue() -> None:
    with RedisServer(require_part("Redis")) as server:
        server.start()
        for command in (
            "RPUSH list a b",
            "ZADD zset 1 a 2 b",
            "SADD set a b",
            "HSET hash a 1 b 2",
            "SET text a",
            *["XADD stream * a 1"] * 2,
        ):
            server.do(*command.split())
        outcomes = {
            key: await outcome(redis_check(server, queue=key, degraded_above=1), "quorate_redis_queue_length")
            for key in ("list", "zset", "set", "hash", "stream", "missing", "text")
        }
    too_long = dict.fromkeys(("list", "zset", "set", "hash", "stream"), (Status.DEGRADED, ("value_too_high",), 2))
    assert outcomes == {**too_long, "missing": (Status.HEALTHY, (), 0), "text": FAILED}


async def test_renamed_command_is_unknown_at_the_level_that_needs_it() -> None:
    with RedisServer(require_part("Redis"), settings={"rename-command": "INFO hidden"}) as server:
        server.start()
        outcomes = [(await outcome(redis_check(server, level), ""))[:2] for level in (Level.LIVENESS, Level.READINESS)]
    assert outcomes == [(Status.HEALTHY, ()), (Status.UNKNOWN, ("not_supported",))]


async def test_cluster_with_unserved_slots_is_reported() -> None:
    with RedisServer(require_part("Redis"), settings={"cluster-enabled": "yes", "cluster-port": str(free_port())}) as server:
        server.start()

        async def state() -> tuple[object, ...]:
            return (await outcome(redis_check(server, Level.READINESS), ""))[:2]

        assert await state() == (Status.UNHEALTHY, ("cluster_down",))
        server.do("CLUSTER", "ADDSLOTSRANGE", "0", "16383")
        eventually(lambda: "cluster_state:ok" in server.do("CLUSTER", "INFO"))
        assert await state() == (Status.HEALTHY, ())
        server.do("CONFIG", "SET", "cluster-require-full-coverage", "no")
        server.do("CLUSTER", "DELSLOTS", "7")
        assert await state() == (Status.DEGRADED, ("primary_down",))
