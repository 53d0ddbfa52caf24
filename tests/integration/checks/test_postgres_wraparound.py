"""The deep postgres check, with the monitor role, on servers that hold old transaction IDs or are running out of multixact IDs."""

import psycopg
import pytest

from agent.demo.throwaway_postgres import chown_to_os_user
from checks.base import Level, Status
from checks.findings import Cause
from checks.postgres.maintenance import MaintenanceFacts, read_maintenance_facts
from tests.integration.checks.test_postgres import connected, probe
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.postgres import PostgresServer, oldest_and_newest
from tests.servers.postgres_member import new_server, standby_of

pytestmark = [pytest.mark.slow, pytest.mark.extended]
MULTIXACTS = 1_800_000_000
MULTIXACTS_PER_FILE = 65536


async def facts_of(server: PostgresServer) -> MaintenanceFacts:
    async with connected(server.dsn("quorate")) as connection:
        return await read_maintenance_facts(connection, WAIT_LIMIT_S)


async def test_few_multixact_ids_left_is_degraded() -> None:
    """A prepared transaction locks a table. Otherwise the forced autovacuum would end the shortage right after the start."""
    with new_server(oldest_and_newest()[0], settings={"max_prepared_transactions": "1"}) as server:
        server.start()
        server.psql("CREATE TABLE locked (i int)")
        server.psql("BEGIN; LOCK locked; PREPARE TRANSACTION 'forgotten'")
        server.stop()
        server.run("pg_resetwal", "-m", f"{MULTIXACTS},1", str(server.data_dir))
        offsets = server.data_dir / f"pg_multixact/offsets/{MULTIXACTS // MULTIXACTS_PER_FILE:04X}"
        offsets.write_bytes(bytes(4 * MULTIXACTS_PER_FILE))
        chown_to_os_user(offsets)
        server.start()
        result = await probe(server, Level.DEEP, WAIT_LIMIT_S)
        assert (result.status, result.causes) == (Status.DEGRADED, (Cause.MULTIXACT_IDS_ALMOST_EXHAUSTED,))


@pytest.mark.parametrize("version", oldest_and_newest())
async def test_holder_of_the_oldest_transaction_id_is_named(version: str) -> None:
    settings = {"wal_level": "logical", "max_prepared_transactions": "2", "hot_standby_feedback": "on", "wal_receiver_status_interval": "1"}
    with new_server(version, settings=settings) as server:
        server.start()

        async def holder() -> tuple[str, str]:
            server.psql("SELECT txid_current()")
            oldest = (await facts_of(server)).oldest_holder
            assert oldest is not None
            return oldest.kind, oldest.name

        with standby_of(server, "b", settings=settings) as standby, psycopg.connect(standby.dsn("plain")) as report:
            report.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            eventually(lambda: server.psql("SELECT backend_xmin FROM pg_stat_replication"))
            assert await holder() == ("standby", "b")
        server.wait_streaming(0)
        server.psql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')")
        assert await holder() == ("slot", "cdc")
        server.psql("SELECT pg_drop_replication_slot('cdc')")
        with psycopg.connect(server.dsn("plain")) as session:
            session.execute("SELECT txid_current()")
            assert await holder() == ("session", f"{session.info.backend_pid} of plain")
            session.execute("PREPARE TRANSACTION 'order-7'")
        assert await holder() == ("prepared_transaction", "order-7")
