"""Tests of `config check --node` before quorate takes over an existing Postgres, and of `leave` when it hands it back."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.postgres.instance import slot_name
from agent.cli.commands.config_commands import precondition_messages
from agent.configuration.loader import load
from agent.engines.postgres.leave import hand_back
from tests.servers.postgres import PASSWORDS, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server, standby_of
from tests.unit.agent.preconditions.running import failures

pytestmark = [pytest.mark.slow, pytest.mark.extended]
CONFIG = """
state_dir: {folder}/state
coordination: {{local: {{path: {folder}/c.sqlite}}}}
nodes: {{a: {{api: "127.0.0.1:8481"}}, b: {{api: "127.0.0.1:8482"}}}}
groups:
  main:
    engine: postgres
    members:
      a: {{data_dir: {a.data_dir}, socket_dir: {a.socket_dir}, port: {a.port}, config_file: {a.config_file}}}
      b: {{data_dir: {b.data_dir}, socket_dir: {b.socket_dir}, port: {b.port}, config_file: {b.config_file}}}
    postgres:
      bin_dir: {a.bin_dir}
      monitor: {{user: quorate, password: {passwords[quorate]}}}
      replication: {{user: replicator, password: {passwords[replicator]}}}
      rewind: {{user: quorate_rewind, password: {passwords[quorate_rewind]}}}
"""

KEEP_SLOTS = "      keep_slots: [archive]\n"


@pytest.fixture(params=oldest_and_newest()[:1])
def pair(request: pytest.FixtureRequest) -> Iterator[tuple[PostgresServer, PostgresServer]]:
    with new_server(request.param) as primary:
        primary.start()
        with standby_of(primary, "b") as standby:
            yield primary, standby


def write_config(directory: Path, pair: tuple[PostgresServer, PostgresServer], extra: str = "") -> Path:
    text = CONFIG.format(folder=directory, a=pair[0], b=pair[1], passwords=PASSWORDS)
    (directory / "quorate.yaml").write_text(text + extra)
    return directory / "quorate.yaml"


async def test_config_check_names_each_problem_of_the_server_until_it_is_repaired(
    pair: tuple[PostgresServer, PostgresServer], tmp_path: Path
) -> None:
    async def problems(extra: str = "") -> list[tuple[str, str]]:
        found = await failures(load(write_config(tmp_path, pair, extra), {}), "a", "postgres_setup")
        return [(result.name, result.subject) for result in found]

    assert await problems() == []
    for name in ("archive", slot_name("b")):
        pair[0].psql(f"SELECT pg_create_physical_replication_slot('{name}')")
    assert await problems() == [("existing_slots", "archive")]
    for extra, name in (
        ("admin: {user: quorate}", "postgres_admin"),
        ("parameters: {work_mem: lots}", "valid_parameters"),
        ("logical_slots: failover\n    durability: sync", "slot_synchronisation"),
    ):
        assert [found for found, _ in await problems(f"{KEEP_SLOTS}      {extra}\n")] == [name]
    pair[0].psql("ALTER SYSTEM SET hot_standby = off")
    pair[0].psql("ALTER SYSTEM SET full_page_writes = off")
    pair[0].stop()
    pair[0].start()
    assert await problems(KEEP_SLOTS) == [("replication_settings", "hot_standby"), ("durable_settings", "")]
    pair[0].psql("ALTER SYSTEM RESET ALL")
    pair[0].psql("ALTER SYSTEM SET wal_log_hints = off")
    pair[0].stop()
    pair[0].run("pg_checksums", "--disable", str(pair[0].data_dir))
    pair[0].start()
    assert await problems(KEEP_SLOTS) == [("rewindable", "")]
    pair[0].psql("ALTER SYSTEM SET wal_log_hints = on")
    pair[0].stop()
    pair[0].start()
    assert await problems(KEEP_SLOTS) == []


async def test_config_check_fails_only_for_the_nodes_own_server(pair: tuple[PostgresServer, PostgresServer], tmp_path: Path) -> None:
    configuration = load(write_config(tmp_path, pair), {})
    before, _ = await precondition_messages(configuration, "a")
    pair[1].stop()
    pair[0].psql("ALTER ROLE replicator NOLOGIN")
    warnings, (error,) = await precondition_messages(configuration, "a")
    assert ("from a to a" in error, warnings) == (True, before)
    warnings, errors = await precondition_messages(configuration, "b")
    assert errors == ()
    assert [sum(text in warning for warning in warnings) for text in ("from b to a", "not tested [postgres_admin]")] == [1, 1]


async def test_standby_promoted_after_leave_waits_for_no_sync_standby(pair: tuple[PostgresServer, PostgresServer], tmp_path: Path) -> None:
    """The standby is a former leader and still has its synchronous_standby_names."""
    standby = pair[1]
    standby.psql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (\"quorate/a\")'")
    standby.psql("SELECT pg_reload_conf()")
    standby.psql("SELECT pg_create_physical_replication_slot('archive', true)")
    assert (await hand_back(load(write_config(tmp_path, pair, KEEP_SLOTS), {}), "main", "b")).startswith("a standby")
    assert standby.psql("SELECT count(*) FROM pg_replication_slots") == "0", "no agent would advance the slot any more"
    standby.psql("SELECT pg_promote()")
    assert standby.psql("SHOW synchronous_standby_names") == ""
    standby.psql("CREATE TABLE t AS SELECT 1")


async def test_leave_reports_a_standby_that_does_not_replicate(
    pair: tuple[PostgresServer, PostgresServer], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.engines.postgres.leave.STREAMING_WITHIN_S", 0.5)
    pair[0].stop()
    assert "NOT replicating" in await hand_back(load(write_config(tmp_path, pair), {}), "main", "b")
