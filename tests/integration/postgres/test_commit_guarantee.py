"""Tests, on groups of real servers, of the ways in which a commit can return without the synchronous standby."""

import asyncio
import os
import signal
from functools import partial
from pathlib import Path

import aiohttp
import psycopg
import pytest

from actions.postgres.instance import slot_name, stream_name
from agent.demo.cluster import GROUP
from agent.reporting.status import GroupStatus, Level
from tests.polling import eventually_async
from tests.servers.freezing import freeze
from tests.servers.group import ClusterOptions, TestGroup, running_group
from tests.servers.postgres import PASSWORDS

pytestmark = [pytest.mark.slow, pytest.mark.extended]
WAIT_S = 30


async def status_when(group: TestGroup, node: str, condition, description: str) -> GroupStatus:
    async def matching() -> GroupStatus | None:
        status = await group.status(node)
        return status if status is not None and condition(status) else None

    return await eventually_async(matching, WAIT_S, description)


def problem_of(status: GroupStatus, node: str) -> str:
    return next(member.problem for member in status.members if member.name == node)


def change(group: TestGroup, node: str, statement: str) -> None:
    """Run the statement and reload, so that the agent reads the settings at once instead of at its next interval."""
    group.cluster.servers[node].psql(statement)
    group.cluster.servers[node].psql("SELECT pg_reload_conf()")


async def lost_bytes_in_failover_from(group: TestGroup, leader: str) -> int | None:
    survivor = next(name for name in group.cluster.api if name != leader)

    async def entries() -> list[dict]:
        async with aiohttp.ClientSession() as session, session.get(f"http://{group.cluster.api[survivor]}/api/v1/history/{GROUP}") as reply:
            return [entry for entry in await reply.json() if entry["previous_leader"] == leader != entry["leader"]]

    group.cluster.servers[leader].kill()
    return (await eventually_async(entries, WAIT_S, "the history has the failover"))[0]["lost_bytes"]


async def test_settings_that_weaken_commits_degrade_the_group_and_make_the_loss_unknown(postgres_bin: Path) -> None:
    exceptions = {"roles": ["metrics"], "settings": ["full_page_writes"]}
    async with running_group(ClusterOptions(bin_dir=postgres_bin, postgres={"durability_exceptions": exceptions})) as group:
        leader = group.leader
        standby = group.others[0]
        primary = group.cluster.servers[leader]

        async def expect(node: str, *words: str) -> None:
            status = await status_when(group, standby, lambda s: all(word in problem_of(s, node) for word in words), f"{node}: {words}")
            assert status.verdict.level is Level.FAIR

        change(group, standby, "ALTER SYSTEM SET fsync = off")
        await expect(standby, "fsync is off")
        change(group, standby, "ALTER SYSTEM RESET fsync")
        change(group, leader, "ALTER DATABASE postgres SET synchronous_commit = 'False'")
        await expect(leader, "synchronous_commit is False", "database postgres")
        session = psycopg.connect(f"host=127.0.0.1 port={primary.port} user=plain password={PASSWORDS['plain']} dbname=postgres")
        with session:
            change(group, leader, "ALTER SYSTEM SET synchronous_commit = local")
            await expect(leader, "synchronous_commit is local", "the server")  # although the database's setting hides it
            primary.psql("ALTER SYSTEM RESET synchronous_commit")
            change(group, leader, "ALTER DATABASE postgres RESET synchronous_commit")
            await expect(leader, "older sessions of database postgres")
            assert session.execute("SHOW synchronous_commit").fetchone() == ("off",)

        primary.psql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename <> 'postgres' AND datname = 'postgres'")
        primary.psql("CREATE ROLE metrics LOGIN; ALTER ROLE metrics SET synchronous_commit = off")
        change(group, leader, "ALTER SYSTEM SET full_page_writes = off")
        await status_when(group, standby, lambda s: s.verdict.level is Level.GOOD, "the declared exceptions are accepted")
        assert await lost_bytes_in_failover_from(group, leader) is None


@pytest.mark.parametrize(
    "names",
    ["", pytest.param('ANY 1 ("quorate/pg1", "quorate/pg2", "quorate/pg3")', marks=pytest.mark.extended)],
    ids=["cleared", "any of several"],
)
async def test_changed_names_empty_the_sync_set_until_a_standby_has_caught_up(postgres_bin: Path, names: str) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"sync_timeout": "60s"})) as group:
        servers = group.cluster.servers
        await status_when(group, group.others[0], lambda s: s.sync_set and s.heirs, "a standby could take over")
        find_receiver = "SELECT pid FROM pg_stat_wal_receiver WHERE status = 'streaming'"
        receivers = [int(await eventually_async(partial(servers[name].psql, find_receiver))) for name in group.others]
        for receiver in receivers:
            freeze(receiver)
        try:
            servers[group.leader].psql("SET synchronous_commit = local; CREATE TABLE only_here ()")
            change(group, group.leader, f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
            # The forecast in a status is that of the last decision, which can be older than the sync set beside it.
            await status_when(
                group, group.others[0], lambda s: (s.sync_set, s.heirs, s.failover_possible) == ((), (), False), "no standby is eligible"
            )
        finally:
            for receiver in receivers:
                os.kill(receiver, signal.SIGCONT)
        await status_when(group, group.leader, lambda s: s.sync_set, "a standby has qualified again")
        await group.eventually(lambda: not group.lease_record().has_unprotected_commits, "a renewal has recorded that it has every commit")
        assert await lost_bytes_in_failover_from(group, group.leader) == 0
        assert servers[await group.new_leader()].psql("SELECT count(*) FROM only_here") == "0"


async def test_only_the_wal_receiver_has_a_members_name_and_an_impostor_is_noticed(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as group:
        primary = group.cluster.servers[group.leader]
        (standby,) = (await status_when(group, group.leader, lambda s: s.sync_set, "a standby is in the sync set")).sync_set
        source = f"host=127.0.0.1 port={primary.port} user=replicator password={PASSWORDS['replicator']}"
        own_session = f"{postgres_bin}/psql -XAt '{source} dbname=postgres' -c 'SHOW application_name' > name.txt".replace("'", "''")
        group.cluster.servers[standby].psql(f"COPY (SELECT) TO PROGRAM '{own_session}; cat > /dev/null'")
        assert (group.cluster.servers[standby].data_dir / "name.txt").read_text() == "psql\n"

        directory = group.cluster.directory / "received"
        directory.mkdir()
        primary.psql("SELECT pg_create_physical_replication_slot('other')")
        arguments = ("-d", f"{source} application_name={stream_name(standby)}", "-D", directory, "--slot=other", "--synchronous")
        impostor = await asyncio.create_subprocess_exec(postgres_bin / "pg_receivewal", *arguments)
        try:
            status = await status_when(group, group.leader, lambda s: s.sync_set and standby not in s.sync_set, "another standby is chosen")
            assert status.verdict.level is Level.FAIR
            assert standby in problem_of(status, group.leader)
            query = "SELECT slot_name FROM pg_stat_replication JOIN pg_replication_slots ON active_pid = pid WHERE sync_state = 'sync'"
            assert primary.psql(query) == slot_name(status.sync_set[0])
        finally:
            impostor.kill()
            await impostor.wait()


async def test_standby_is_not_eligible_without_the_commits_that_a_restart_made_visible(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"sync_timeout": "never", "on_crash": "restart"})) as group:
        servers = group.cluster.servers
        primary = servers[group.leader]
        before = await status_when(group, group.leader, lambda s: s.sync_set, "a standby is in the sync set")
        primary.psql("CREATE TABLE orders (id int)")
        startups = [int(servers[name].psql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'startup'")) for name in group.others]
        for startup in startups:  # so that no new WAL receiver starts
            freeze(startup)
        try:
            primary.psql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
            await eventually_async(lambda: not primary.psql("SELECT pid FROM pg_stat_replication"))
            commit = asyncio.create_task(asyncio.to_thread(primary.psql, "INSERT INTO orders VALUES (1)"))
            waiting = "SELECT 1 FROM pg_stat_activity WHERE query ~ '^INSERT INTO orders' AND wait_event = 'SyncRep'"
            await eventually_async(lambda: primary.psql(waiting), WAIT_S, "the commit waits")
            primary.kill()
            await asyncio.gather(commit, return_exceptions=True)

            def is_promoted_again(status: GroupStatus) -> bool:
                return all(
                    m.state.value == "primary" and m.position_text.startswith("3/") for m in status.members if m.name == group.leader
                )

            status = await status_when(group, group.leader, is_promoted_again, "the primary is back")
            assert primary.psql("SELECT count(*) FROM orders") == "1"
            assert (status.sync_set, status.heirs) == (before.sync_set, ())
        finally:
            for startup in startups:
                os.kill(startup, signal.SIGCONT)
        await status_when(group, group.leader, lambda s: s.heirs, "a standby is eligible again")


async def test_history_claims_no_loss_of_zero_after_a_session_has_bypassed_a_stalled_standby(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, group={"sync_timeout": "60s"})) as group:
        primary = group.cluster.servers[group.leader]
        await status_when(group, group.leader, lambda s: s.sync_set, "a standby is in the sync set")
        for sender in primary.psql("SELECT pid FROM pg_stat_replication").split():
            freeze(int(sender))

        def commit_until_the_stall_is_reported(status: GroupStatus) -> bool:
            primary.psql("SET synchronous_commit = local; CREATE TABLE IF NOT EXISTS early AS SELECT 0 AS i; INSERT INTO early VALUES (1)")
            return status.sync_wait is not None and status.sync_wait.silent_s > 2

        await status_when(group, group.leader, commit_until_the_stall_is_reported, "the standby has been stalled for several polls")
        assert await lost_bytes_in_failover_from(group, group.leader) is None
        assert group.cluster.servers[await group.new_leader()].psql("SELECT to_regclass('early') IS NULL") == "t"
