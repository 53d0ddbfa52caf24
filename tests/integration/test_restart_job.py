"""Tests of `quorate restart` with real agents and Postgres.

No backups or drills are configured, so only the job's marker wakes the agents.
"""

from __future__ import annotations

import json
from pathlib import Path

from tests.integration.test_operators import PATIENT, quorate
from tests.servers.group import ClusterOptions, TestGroup, running_group


def postmaster(group: TestGroup, name: str) -> str:
    return (group.cluster.directory / name / "data" / "postmaster.pid").read_text().split()[0]


async def test_a_restart_of_the_leader_continues_without_its_command(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin, lease=PATIENT)) as group:
        old = group.leader
        standby = group.others[0]
        before = postmaster(group, standby)
        code, said = await quorate(group, "restart", "main", standby, "--node", old)
        assert (code, said.splitlines()[-1]) == (0, f"done: the service on {standby} was restarted and is streaming again")
        assert (postmaster(group, standby) != before, await group.whole()) == (True, old)

        code, said = await quorate(group, "restart", "main", old, "--node", standby, "--reason", "a test", "--detach", "--output", "json")
        identity = json.loads(said[said.index("{") :])["identity"]
        code, said = await quorate(group, "job", "show", identity, "--follow")
        assert code == 0, said
        assert await group.whole() != old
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
