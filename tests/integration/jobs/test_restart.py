"""Tests of `quorate restart` with real agents and Postgres.

No backups or drills are configured, so only the job's marker wakes the agents.
"""

import json
from pathlib import Path

import pytest

from tests.integration.failover.test_operator_commands import LONG_LEASE, quorate
from tests.servers.group import ClusterOptions, TestGroup, running_group

pytestmark = pytest.mark.extended


def postmaster_pid(group: TestGroup, name: str) -> str:
    return (group.cluster.directory / name / "data" / "postmaster.pid").read_text().split()[0]


async def test_restart_job_for_the_leader_continues_after_the_cli_detaches(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=LONG_LEASE)) as group:
        old = group.leader
        standby = group.others[0]
        before = postmaster_pid(group, standby)
        code, output = await quorate(group, "restart", "main", standby, "--node", old)
        assert (code, output.splitlines()[-1]) == (0, f"done: the service on {standby} was restarted and is streaming again")
        assert (postmaster_pid(group, standby) != before, await group.wait_healthy()) == (True, old)

        code, output = await quorate(group, "restart", "main", old, "--node", standby, "--reason", "a test", "--detach", "--output", "json")
        identity = json.loads(output[output.index("{") :])["identity"]
        code, output = await quorate(group, "job", "show", identity, "--follow")
        assert code == 0, output
        assert await group.wait_healthy() != old
        assert group.sampler.overlap_s() <= 0

        assert (await quorate(group, "pause", "main", "--yes"))[0] == 0
        assert (await quorate(group, "restart", "main", old))[0] == 1
        assert (await quorate(group, "restart", "main", "pg9"))[0] == 64
        jobs = json.loads((await quorate(group, "job", "list", "main", "--output", "json"))[1])
        assert jobs["open"] == []
        assert [(job["parameters"], job["why"], job["outcome"]) for job in jobs["reports"]] == [
            ({"member": old, "switchover": True}, "a test", "succeeded"),
            ({"member": standby, "switchover": False}, "", "succeeded"),
        ]
