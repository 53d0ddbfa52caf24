"""Tests of what the agent reports about failing real servers: the cause of an exit, refused writes, replay lag and differences."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from actions.postgres.instance import slot_name
from actions.postgres.managed_files import ParameterFiles
from actions.redis import lifecycle as redis_lifecycle
from agent.cli.commands.config_commands import precondition_messages
from agent.configuration.loader import parse
from agent.decision.view import Inventory, ServiceState, ServiceView
from agent.engines.contract import Service
from agent.engines.postgres.adapter import PostgresAdapter
from agent.engines.postgres.inventory import read_inventory
from agent.engines.postgres.reader import target_of
from agent.engines.redis.adapter import RedisAdapter
from agent.reporting.inventories import differing_settings
from agent.toolkit import restarting
from checks.base import RunLog
from checks.network import Progress
from checks.postgres.client import connect
from tests.lab.servers.consul.consul import Acl, loopback_cluster
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import Member, member, new_server, shorten_deadline, standby_of
from tests.servers.redis_member import RedisMember
from tests.unit.agent.preconditions.running import compare_inventories

pytestmark = [pytest.mark.slow, pytest.mark.extended]
POLICY = Path(__file__).parents[3] / "config" / "consul" / "policy.hcl"


@dataclass
class Pair:
    """A primary and its standby, each with the adapter through which its agent observes it."""

    a: Member
    b: Member
    primary: PostgresAdapter
    standby: PostgresAdapter


@pytest.fixture
async def pair(request: pytest.FixtureRequest) -> AsyncIterator[Pair]:
    async with AsyncExitStack() as stack:
        settings = getattr(request, "param", {})
        primary = stack.enter_context(new_server(oldest_and_newest()[-1], settings=settings))
        primary.start()
        standby = stack.enter_context(standby_of(primary, "b", settings=settings))
        primary.wait_streaming(1)
        a, b = [await stack.enter_async_context(member(server, node)) for server, node in ((primary, "a"), (standby, "b"))]
        adapters = PostgresAdapter(a.instance, {"b": b.upstream}, 1.0), PostgresAdapter(b.instance, {"a": a.upstream}, 1.0)
        for adapter in adapters:
            stack.push_async_callback(adapter.close)
            adapter.start_upkeep()
        yield Pair(a, b, *adapters)


async def wait_for_view(service: Service, condition: Callable[[ServiceView], object]) -> ServiceView:
    """Poll as the agent does, until the condition holds."""
    views: list[ServiceView] = []

    async def matches() -> bool:
        views[:] = [await service.read(WAIT_LIMIT_S)]
        return bool(condition(views[0]))

    await eventually_async(matches)
    return views[0]


# ------------------------------------------------------------------ findings


@pytest.mark.parametrize("pair", [{"archive_mode": "on", "archive_command": "false"}], indirect=True)
async def test_a_fault_does_not_end_because_its_test_cannot_run(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    async def wait_for_findings(*expected: tuple[str, str, bool]) -> ServiceView:
        return await wait_for_view(pair.primary, lambda view: tuple((f.name, f.state, f.is_pending) for f in view.findings) == expected)

    monkeypatch.setattr(restarting, "UPKEEP_INTERVAL_S", 0.2)
    server = pair.a.server
    server.psql("SELECT pg_switch_wal()")
    assert (await wait_for_findings(("archiving_failed", "failed", False))).unhealthy_reason == ""
    server.psql("ALTER FUNCTION pg_ls_archive_statusdir RENAME TO hidden")
    await wait_for_findings(("maintenance", "unknown", True))
    server.psql("ALTER FUNCTION hidden RENAME TO pg_ls_archive_statusdir")
    server.psql("ALTER SYSTEM SET archive_command = 'true'")
    server.psql("SELECT pg_reload_conf(), pg_switch_wal()")
    await wait_for_findings()


# ------------------------------------------------------------------ the last error


@pytest.mark.parametrize("pair", [{}, {"logging_collector": "on"}], indirect=True, ids=["stderr", "logging_collector"])
async def test_a_standby_that_exits_during_replay_reports_the_fatal_error(pair: Pair) -> None:
    directory = pair.a.server.data_dir.with_name("fast_space")
    pair.b.server.psql("SELECT pg_wal_replay_pause()")
    pair.a.server.psql(f"COPY (SELECT WHERE false) TO PROGRAM 'mkdir {directory}'")
    pair.a.server.psql(f"CREATE TABLESPACE fast LOCATION '{directory}'")
    directory.rename(directory.with_name("elsewhere"))
    await asyncio.to_thread(_resume_replay, pair.b)
    observation = await wait_for_view(pair.standby, lambda observation: observation.state is ServiceState.DOWN)
    assert observation.error == f'FATAL:  directory "{directory}" does not exist'


def _resume_replay(standby: Member) -> None:
    with suppress(RuntimeError):  # the server may exit before it answers
        standby.server.psql("SELECT pg_wal_replay_resume()")


async def test_redis_may_load_for_longer_than_start_timeout(redis_binary: Path) -> None:
    slow = {"key-load-delay": "10000", "loading-process-events-interval-bytes": "1024", "rdbcompression": "no"}
    with RedisMember(redis_binary, "n1", slow) as redis:
        await redis.do(redis_lifecycle.Start(redis.instance))
        await redis.ask("CONFIG", "SET", "replica-read-only", "no")
        await redis.ask("EVAL", "for n = 1, 600 do redis.call('SET', n, string.rep('x', 1024)) end", 0)
        await redis.ask("SAVE")
        redis.kill()
        service = RedisAdapter(redis.instance, {}, {}, 1.0)
        action = redis_lifecycle.Start(redis.instance)
        starting = asyncio.ensure_future(action.apply(redis.guard))
        await wait_for_view(service, lambda observation: "loading" in observation.error)
        shorten_deadline(action, 3.0)  # loading takes at least 6 s
        await starting
        assert (await redis.ask("DBSIZE"), (await service.read(WAIT_LIMIT_S)).error) == (600, "")
        await service.close()


async def test_config_check_tests_the_consul_token() -> None:
    with loopback_cluster(require_part("Consul"), servers=1, acl=Acl()) as cluster:

        async def check(token: str) -> tuple[str, ...]:
            text = f"""
                coordination: {{consul: {{url: "{cluster.urls[0]}", token: "{token}"}}}}
                nodes: {{r1: {{}}}}
                groups: {{cache: {{engine: redis, members: {{r1: {{}}}}, redis: {{data_dir: /data, config_file: /redis.conf}}}}}}
            """
            _, errors = await precondition_messages(parse(text, "f", {}), "r1")
            return errors

        policy = POLICY.read_text()
        assert await check(cluster.create_token(policy)) == ()
        (read_only,) = await check(cluster.create_token(policy.replace('"write"', '"read"')))
        assert "Permission denied" in read_only
        (expired,) = await check("aaaaaaaa-aaaa-4aaa-8aaa-aaaaaaaaaaaa")
        assert "ACL not found" in expired


# ------------------------------------------------------------------ refused writes


@pytest.mark.parametrize(
    ("setting", "value", "cause"), [("maxmemory", 1, "out_of_memory"), ("min-replicas-to-write", 1, "too_few_replicas")]
)
async def test_redis_reports_refused_writes_and_stays_eligible(redis_binary: Path, setting: str, value: int, cause: str) -> None:
    with RedisMember(redis_binary, "n1") as redis:
        service = RedisAdapter(redis.instance, {}, {}, 1.0)
        await service.start(redis.guard)
        await service.promote(None, (), redis.guard)
        await redis.ask("CONFIG", "SET", setting, value)
        observation = await wait_for_view(service, lambda observation: observation.write_refusal)
        assert (observation.state, observation.refusal_cause, observation.unhealthy_reason) == (ServiceState.PRIMARY, cause, "")
        await redis.ask("CONFIG", "SET", setting, 0)
        assert (await service.read(WAIT_LIMIT_S)).write_refusal == ""
        await service.close()


async def test_read_only_default_is_reported_as_refusing_writes_only_if_it_is_server_wide(pair: Pair) -> None:
    server = pair.a.server
    server.psql("ALTER SYSTEM SET default_transaction_read_only = on")
    server.psql("SELECT pg_reload_conf()")
    observation = await wait_for_view(pair.primary, lambda observation: observation.write_refusal)
    assert (observation.state, observation.refusal_cause, observation.unhealthy_reason) == (ServiceState.PRIMARY, "read_only", "")
    server.psql("ALTER SYSTEM RESET default_transaction_read_only")
    server.psql("SELECT pg_reload_conf()")
    await eventually_async(lambda: server.psql("SHOW default_transaction_read_only") == "off")
    server.psql("ALTER ROLE postgres SET default_transaction_read_only = on")
    await pair.primary.close()  # a role's setting applies to new sessions
    assert (await pair.primary.read(WAIT_LIMIT_S)).write_refusal == ""


async def test_blocked_replay_is_reported_as_lag_and_as_the_cause_of_hanging_commits(pair: Pair) -> None:
    primary = pair.a.server
    standby = pair.b.server
    primary.psql("ALTER SYSTEM SET synchronous_standby_names = '*'")
    primary.psql("SELECT pg_reload_conf()")
    await eventually_async(lambda: primary.psql("SELECT sync_state FROM pg_stat_replication") == "sync")
    standby.psql("SELECT pg_wal_replay_pause()")
    primary.psql("SELECT pg_logical_emit_message(true, 'test', repeat('x', 1000000))")
    await wait_for_view(pair.standby, lambda observation: (observation.replay_lag_bytes or 0) > 1_000_000)
    assert (await pair.primary.read(WAIT_LIMIT_S)).write_refusal == ""
    commit = asyncio.create_task(asyncio.to_thread(primary.psql, "SET synchronous_commit = remote_apply; CREATE TABLE t ()"))
    observation = await wait_for_view(pair.primary, lambda observation: observation.refusal_cause == "standby_replay")
    assert (observation.state, observation.unhealthy_reason, commit.done()) == (ServiceState.PRIMARY, "", False)
    standby.psql("SELECT pg_wal_replay_resume()")
    await commit
    assert (await pair.primary.read(WAIT_LIMIT_S)).write_refusal == ""
    await wait_for_view(pair.standby, lambda observation: observation.replay_lag_bytes == 0)


# ------------------------------------------------------------------ what a failover would lose


@pytest.mark.parametrize("pair", [{"wal_level": "logical"}], indirect=True)
async def test_slots_and_hba_rules_that_only_the_primary_has_are_reported(pair: Pair) -> None:
    primary = pair.a.server
    primary.psql("SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')")
    for name in ("barman", slot_name("b")):
        primary.psql(f"SELECT pg_create_physical_replication_slot('{name}')")
    rules = Path(primary.psql("SHOW hba_file"))
    before = rules.read_text()
    added = "# a comment\nhost replication backup 127.0.0.9/32 trust\nhost all shop 127.0.0.9/32 scram-sha-256\n"
    rules.write_text(added + before)
    inventories = await inventories_of(a=pair.primary, b=pair.standby)
    assert [sentence for _, sentence in compare_inventories("postgres", *inventories.values())] == [
        "logical replication slot debezium is lost if pg2 is promoted",
        "physical replication slot barman is lost if pg2 is promoted",
        "pg_hba.conf differs between pg1 and pg2 (only on pg1: line 3)",
    ]


async def inventories_of(**services: Service) -> dict[str, Inventory]:
    inventories = {
        name: (await wait_for_view(service, lambda observation: observation.inventory)).inventory for name, service in services.items()
    }
    return {name: inventory for name, inventory in inventories.items() if inventory is not None}


@pytest.mark.parametrize("pair", [{"cluster_name": "15/main"}], indirect=True)
async def test_a_cluster_name_that_the_agent_overrides_needs_no_restart(pair: Pair) -> None:
    """Debian sets it in postgresql.conf. After a reload, Postgres flags it although the command line takes precedence."""
    server = pair.b.server
    server.stop()
    options = f"-c config_file={server.config_file} -c cluster_name=quorate/b"
    server.run("pg_ctl", "start", "-w", "-D", str(server.data_dir), "-l", str(server.log_file), "-o", options)
    parameters = ParameterFiles(pair.b.instance)
    for text, expected in (("", ()), ("cluster_name = 'mine'\n", ("cluster_name",))):
        parameters.write(text)
        server.psql("SELECT pg_reload_conf()")
        await eventually_async(lambda: server.psql("SELECT name FROM pg_settings WHERE pending_restart") == "cluster_name")
        async with await connect(target_of(pair.b.instance), Progress(RunLog())) as connection:
            assert (await read_inventory(connection, WAIT_LIMIT_S)).pending_restart == expected


async def test_differing_or_pending_postgres_settings_are_reported_without_secrets(pair: Pair) -> None:
    changes = {
        pair.a.server: {"archive_command": "PASSWORD=hunter2 true", "synchronous_commit": "remote_write", "temp_buffers": "8MB"},
        pair.b.server: {"archive_command": "true", "max_files_per_process": "999", "recovery_min_apply_delay": "1ms"},
    }
    for server, settings in changes.items():
        for name, value in {**settings, "work_mem": f"{server.port}kB"}.items():
            server.psql(f"ALTER SYSTEM SET {name} = '{value}'")
        server.psql("SELECT pg_reload_conf()")
        await eventually_async(lambda server=server: server.psql("SHOW work_mem") != "4MB")
    inventories = await inventories_of(a=pair.primary, b=pair.standby)
    a, b = (server.psql("SHOW work_mem") for server in changes)
    assert compare_inventories("postgres", *inventories.values()) == [
        ("pending_restart", "pg2 needs a restart to apply max_files_per_process"),
        ("same_settings", "archive_command differs between members (pg1: value 1; pg2: value 2)"),
        ("same_settings", "synchronous_commit differs between members (pg1: remote_write; pg2: default)"),
        ("same_settings", f"work_mem differs between members (pg1: {a}; pg2: {b})"),
    ]
    assert "hunter2" not in repr(inventories)
    pair.b.server.stop()
    assert (await wait_for_view(pair.standby, lambda observation: observation.state is ServiceState.DOWN)).inventory is None


async def test_differing_redis_settings_are_reported(redis_binary: Path) -> None:
    with RedisMember(redis_binary, "a") as redis, RedisMember(redis_binary, "b", {"maxmemory-policy": "allkeys-lru"}) as other:
        async with AsyncExitStack() as stack:
            a, b = (RedisAdapter(server.instance, {}, {}, 1.0) for server in (redis, other))
            for service in (a, b):
                stack.push_async_callback(service.close)
                service.start_upkeep()
                await service.start(redis.guard)
            assert differing_settings(await inventories_of(a=a, b=b)) == {"maxmemory-policy": {"a": "noeviction", "b": "allkeys-lru"}}
