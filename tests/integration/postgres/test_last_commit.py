"""Tests with a real primary that the agent tells commits from other WAL."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import dataclass

import psycopg
import pytest

from actions.postgres.instance import parse_lsn
from agent.engines.postgres.last_commit import FLUSH_DELAY_S
from agent.engines.postgres.reader import PostgresReader
from tests.polling import WAIT_LIMIT_S
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import instance_of, new_server

pytestmark = pytest.mark.extended


@dataclass
class Primary:
    server: PostgresServer
    reader: PostgresReader

    async def settled_lsns(self) -> tuple[int, int]:
        """Return the committed and the flushed LSN, once no commit can be waiting for its flush."""
        await self.reader.read(WAIT_LIMIT_S)
        await asyncio.sleep(FLUSH_DELAY_S + 0.1)
        view = await self.reader.read(WAIT_LIMIT_S)
        return view.committed_lsn, view.position.lsn

    def session(self) -> psycopg.Connection:
        return psycopg.connect(host=str(self.server.socket_dir), port=self.server.port, user="postgres", autocommit=True)


@pytest.fixture(params=oldest_and_newest(), ids=str)
async def primary(request: pytest.FixtureRequest) -> AsyncIterator[Primary]:
    with new_server(request.param, settings={"autovacuum": "off", "max_prepared_transactions": "2"}) as server:
        server.start()
        server.psql("CREATE TABLE t (n int)")
        reader = PostgresReader(instance_of(server, "a"), {})
        yield Primary(server, reader)
        await reader.close()


async def test_checkpoints_and_segment_switches_are_not_commits(primary: Primary) -> None:
    committed, flushed = await primary.settled_lsns()
    for statement in ("CHECKPOINT", "SELECT pg_switch_wal()", "CHECKPOINT", "SELECT count(*) FROM t"):
        primary.server.psql(statement)
    later_committed, later_flushed = await primary.settled_lsns()
    assert later_committed == committed == flushed < later_flushed


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param((), ("INSERT INTO t VALUES (1)",), id="a commit"),
        pytest.param(("SET synchronous_commit = off",), ("INSERT INTO t VALUES (1)",), id="flushed later"),
        pytest.param(("BEGIN", "INSERT INTO t VALUES (1)"), ("COMMIT",), id="after a younger transaction"),
        pytest.param(("BEGIN", "INSERT INTO t VALUES (1)"), ("PREPARE TRANSACTION 'a'",), id="prepared"),
        pytest.param(("BEGIN", "INSERT INTO t VALUES (1)", "PREPARE TRANSACTION 'a'"), ("COMMIT PREPARED 'a'",), id="commit prepared"),
    ],
)
async def test_every_commit_is_included(primary: Primary, before: tuple[str, ...], after: tuple[str, ...]) -> None:
    with primary.session() as session:
        for statement in before:
            session.execute(statement)
        primary.server.psql("INSERT INTO t VALUES (2)")
        await primary.settled_lsns()
        start_lsn = parse_lsn(primary.server.psql("SELECT pg_current_wal_insert_lsn()"))
        for statement in after:
            session.execute(statement)
        committed, _ = await primary.settled_lsns()
    assert committed > start_lsn
