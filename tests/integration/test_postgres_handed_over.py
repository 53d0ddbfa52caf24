"""Tests of `config check --node` before quorate takes over an existing Postgres, and of `leave` when it hands it back."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from actions.postgres.instance import slot_name
from agent.configuration.loader import load
from agent.engines.postgres.leave import hand_back
from agent.engines.postgres.preflight import validate
from tests.servers.postgres import PASSWORDS, PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server, standby_of

pytestmark = pytest.mark.slow
FILE = """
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

KEPT = "      keep_slots: [archive]\n"


@pytest.fixture(params=oldest_and_newest()[:1])
def pair(request: pytest.FixtureRequest) -> Iterator[tuple[PostgresServer, PostgresServer]]:
    with new_server(request.param) as primary:
        primary.start()
        with standby_of(primary, "b") as standby:
            yield primary, standby


def write_file(folder: Path, pair: tuple[PostgresServer, PostgresServer], more: str = "") -> Path:
    text = FILE.format(folder=folder, a=pair[0], b=pair[1], passwords=PASSWORDS)
    (folder / "quorate.yaml").write_text(text + more)
    return folder / "quorate.yaml"


async def test_a_slot_that_a_failover_would_lose_is_told_before(pair: tuple[PostgresServer, PostgresServer], tmp_path: Path) -> None:
    for name in ("archive", slot_name("b")):
        pair[0].psql(f"SELECT pg_create_physical_replication_slot('{name}')")
    found = await validate(load(write_file(tmp_path, pair), {}), "main", "a")
    (told,) = [line for line in found.warnings if "slot" in line]
    assert told.startswith("group main: replication slot archive ")
    assert "`keep_slots`" in told
    kept = await validate(load(write_file(tmp_path, pair, KEPT), {}), "main", "a")
    assert not [line for line in kept.warnings if "slot" in line]


async def test_a_standby_that_was_handed_back_waits_for_nobody_once_it_is_promoted(
    pair: tuple[PostgresServer, PostgresServer], tmp_path: Path
) -> None:
    """The standby is a former leader and still has its synchronous_standby_names."""
    standby = pair[1]
    standby.psql("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (\"quorate/a\")'")
    standby.psql("SELECT pg_reload_conf()")
    standby.psql("SELECT pg_create_physical_replication_slot('archive', true)")
    assert (await hand_back(load(write_file(tmp_path, pair, KEPT), {}), "main", "b")).startswith("a standby")
    assert standby.psql("SELECT count(*) FROM pg_replication_slots") == "0", "no agent would advance the slot any more"
    standby.psql("SELECT pg_promote()")
    assert standby.psql("SHOW synchronous_standby_names") == ""
    standby.psql("CREATE TABLE t AS SELECT 1")


async def test_leave_reports_a_standby_that_does_not_replicate(
    pair: tuple[PostgresServer, PostgresServer], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.engines.postgres.leave.STREAMING_WITHIN_S", 0.5)
    pair[0].stop()
    assert "NOT replicating" in await hand_back(load(write_file(tmp_path, pair), {}), "main", "b")
