"""Tests of what the Postgres reader reports for a real server that is busy, frozen, on a hung disk or being restored."""

import asyncio
import contextlib
import fcntl
import os
import signal
import time

import pytest

from actions.postgres.lifecycle import Start
from actions.postgres.process import find_leftovers
from agent.decision.view import ServiceState
from agent.engines.overload import RESPONSE_LIMIT_S
from agent.engines.postgres.reader import PostgresReader
from tests.polling import eventually_async
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import instance_of, member, new_server
from tests.unit.agent.node_harness import ShiftedClock

pytestmark = pytest.mark.extended

ENDLESS_QUERY = "SELECT count(*) FROM (SELECT generate_series(1, 1e12::bigint)) AS endless"
ENDLESS_COMMITS = "DO $$ BEGIN LOOP INSERT INTO t SELECT count(*) FROM generate_series(1, 50000); COMMIT; END LOOP; END $$"


async def wait_for_state(reader, state, timeout_s=60.0):
    async def poll():
        observation = await reader.read(timeout_s)
        return observation if observation.state is state else None

    return await eventually_async(poll)


async def test_unresponsive_postgres_counts_as_busy_only_while_it_is_working():
    with new_server(oldest_and_newest()[0]) as server:
        server.start()
        reader = PostgresReader(instance_of(server, "n1"), {})
        await wait_for_state(reader, ServiceState.PRIMARY)
        query = asyncio.ensure_future(asyncio.to_thread(server.psql, ENDLESS_QUERY))
        find_query_pid = f"SELECT pid FROM pg_stat_activity WHERE query = '{ENDLESS_QUERY}' AND state = 'active'"  # noqa: S608 (a constant)
        worker = int(await eventually_async(lambda: server.psql(find_query_pid)))
        try:
            server.signal_all(signal.SIGSTOP)
            await eventually_async(lambda: is_busy(reader, expected=False))
            os.kill(worker, signal.SIGCONT)
            await eventually_async(lambda: is_busy(reader, expected=True))
        finally:
            server.kill()
            await asyncio.gather(query, return_exceptions=True)
            await reader.close()


class RealWallClock(ShiftedClock):
    def wall_s(self):
        return time.time()


async def test_primary_that_commits_is_not_hung_until_it_has_not_responded_for_too_long():
    with new_server(oldest_and_newest()[0]) as server:
        server.start()
        server.psql("CREATE TABLE t (n bigint)")
        clock = RealWallClock()
        reader = PostgresReader(instance_of(server, "n1"), {}, clock)
        await wait_for_state(reader, ServiceState.PRIMARY)
        query = asyncio.ensure_future(asyncio.to_thread(server.psql, ENDLESS_COMMITS))
        await eventually_async(lambda: server.psql("SELECT count(*) > 0 FROM t") == "t")
        status_backend = reader.crash_indicator_pid()
        try:
            server.signal_postmaster(signal.SIGSTOP)
            os.kill(status_backend, signal.SIGSTOP)
            assert (await wait_for_state(reader, ServiceState.UNKNOWN, 0.2)).is_overloaded
            clock.shift_s += RESPONSE_LIMIT_S
            assert (await reader.read(0.2)).state is ServiceState.HUNG
            server.signal_all(signal.SIGCONT)
            await wait_for_state(reader, ServiceState.PRIMARY)
        finally:
            server.kill()
            await asyncio.gather(query, return_exceptions=True)
            await reader.close()


async def is_busy(reader, *, expected):
    return (await wait_for_state(reader, ServiceState.HUNG, 0.2)).is_busy is expected


async def test_restore_counts_as_pending_while_a_recovery_target_is_set_and_quorate_has_not_started_the_server():
    with new_server(oldest_and_newest()[0], settings={"restore_command": "false"}) as server:
        reader = PostgresReader(instance_of(server, "n1"), {})
        (server.data_dir / "recovery.signal").touch()
        assert (await wait_for_state(reader, ServiceState.DOWN)).pending_restore == ""
        with (server.data_dir / "postgresql.auto.conf").open("a") as file:
            file.write("recovery_target_name = 'before_the_drop'\n")
        assert "before_the_drop" in (await wait_for_state(reader, ServiceState.DOWN)).pending_restore
        async with member(server, "n1") as node:
            await node.do(Start(node.instance, node.session))
        assert (await wait_for_state(reader, ServiceState.STANDBY)).pending_restore == ""
        await reader.close()
        server.stop()
        assert (await wait_for_state(reader, ServiceState.DOWN)).pending_restore == ""


@contextlib.contextmanager
def blocked(path):
    """Make every attempt to open the file wait, as on a hung disk."""
    with path.open("r+b") as file:
        fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)  # which is ignored
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        yield


async def test_killed_primary_keeps_its_last_position_while_its_control_file_cannot_be_read():
    with new_server(oldest_and_newest()[0]) as server:
        server.start()
        reader = PostgresReader(instance_of(server, "n1"), {})
        primary = await wait_for_state(reader, ServiceState.PRIMARY)
        server.kill()
        with blocked(server.data_dir / "global" / "pg_control"):
            views = [await wait_for_state(reader, ServiceState.DOWN) for _ in range(3)]
            assert {(view.is_waiting_for_disk, view.position) for view in views} == {(True, primary.position)}
            assert len(find_leftovers("pg_controldata", server.data_dir)) == 1

        async def is_read():
            view = await reader.read(1.0)
            return not view.is_waiting_for_disk and view.position == primary.position

        await eventually_async(is_read)
        await reader.close()
