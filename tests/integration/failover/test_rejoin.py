"""Tests of a former primary whose new leader is replaced while it rejoins, with real servers."""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path

import pytest

from agent.demo.cluster import GROUP
from agent.demo.throwaway_postgres import PostgresFailed, PostgresServer
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended

LEASE = {"ttl": "8s", "renew": "1s", "fence_budget": "500ms"}


@pytest.fixture
def pausing_bin(postgres_bin: Path, program_dir: Path) -> Path:
    """Postgres's programs, with a pg_rewind that creates the file `rewound` after its work, and exits only when that is gone."""
    program_dir.chmod(0o777)
    for program in postgres_bin.iterdir():
        if program.name != "pg_rewind":
            (program_dir / program.name).symlink_to(program)
    (program_dir / "pg_rewind").write_text(
        f'#!/bin/sh\n"{postgres_bin}/pg_rewind" "$@" || exit\n'
        f'cd "{program_dir}"; mkdir once 2> /dev/null || exit 0\n'
        "touch rewound; while test -e rewound; do sleep 0.05; done\n"
    )
    (program_dir / "pg_rewind").chmod(0o755)
    return program_dir


async def switch_over(group: TestGroup, _leader: str, successor: str) -> None:
    arguments = ["switchover", GROUP, "--to", successor, "--yes", "--config", str(group.cluster.config_file)]
    process = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", *arguments)
    assert await process.wait() == 0


async def lose_host(group: TestGroup, leader: str, _successor: str) -> None:
    await group.cluster.supervisor.stop(f"agent {leader}", signal.SIGKILL)
    group.cluster.kill_service(leader)


async def has_sync_standby(group: TestGroup, leader: str) -> bool:
    return bool((await group.wait_for_status(leader)).sync_set)


def has_both_rows(server: PostgresServer) -> bool:
    with contextlib.suppress(PostgresFailed):
        return server.psql("SELECT sum(n) FROM kept") == "15"
    return False


@pytest.mark.parametrize("replace_leader", [switch_over, lose_host])
async def test_rewound_member_follows_the_next_leader_if_its_source_is_replaced(pausing_bin: Path, replace_leader) -> None:
    """It accepts no connection until it has the WAL that its source wrote during the rewind."""
    async with running_group(ClusterOptions(bin_dir=pausing_bin, lease=LEASE)) as group:
        servers = group.cluster.servers
        for pid in servers[group.leader].psql("SELECT pid FROM pg_stat_replication").split():
            os.kill(int(pid), signal.SIGSTOP)
        servers[group.leader].psql("SET synchronous_commit = local; CREATE TABLE diverged ()")
        await lose_host(group, group.leader, "")
        source = await group.new_leader()
        (successor,) = set(group.others) - {source}
        await asyncio.to_thread(servers[source].psql, "CREATE TABLE kept AS SELECT 7 AS n")
        group.cluster.start_agent(group.leader)
        await group.eventually((pausing_bin / "rewound").exists, "the former primary has been rewound")
        await group.eventually(lambda: has_sync_standby(group, source), "the successor is a synchronous standby")

        await replace_leader(group, source, successor)
        (pausing_bin / "rewound").unlink()

        await group.eventually(lambda: group.sampler.wrote() == (group.leader, source, successor), "the successor accepts writes")
        await asyncio.to_thread(servers[successor].psql, "SET synchronous_commit = local; INSERT INTO kept VALUES (8)")
        await group.eventually(lambda: asyncio.to_thread(has_both_rows, servers[group.leader]), "the rewound member has both rows")
        assert group.sampler.overlap_s() <= 0
