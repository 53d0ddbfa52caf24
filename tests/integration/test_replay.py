"""Tests that `quorate replay` reproduces the decisions that real agents recorded during a Postgres failover."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from agent.demo.cluster import MEMBERS
from tests.lab.replaying import replay_all
from tests.polling import eventually_async
from tests.servers.group import ClusterOptions, running_group


def replayed(*argv: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "agent", "replay", *map(str, argv), "--output", "json"]
    return subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)


async def test_the_records_of_a_failover_are_decided_again(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as group:
        group.cluster.kill_service(group.leader)
        heir = await group.new_leader()
        assert await group.whole() == heir
        await eventually_async(lambda: heir in group.sampler.wrote(), what="the sampler has seen the new leader write")
        assert group.sampler.wrote() == (group.leader, heir)
        assert group.sampler.overlap_s() <= 0, group.logs()
        for name in MEMBERS:
            await group.cluster.supervisor.stop(f"agent {name}")
        folders = [group.state_dir(name) / "records" for name in MEMBERS]
        told = replay_all(file for folder in folders for file in folder.glob("*.json"))
        assert told.problems == ()
        assert told.nodes == set(MEMBERS)
        assert {"form-group", "give-up", "take-vacancy", "promote"} <= told.rules
        assert told.records > 3 * len(MEMBERS)
        asked = replayed(*folders)
        assert (asked.returncode, asked.stderr) == (0, "")
        answer = json.loads(asked.stdout)
        assert (answer["replayed"], answer["different"]) == (told.records, 0)
        _forge(next(file for file in sorted(folders[0].glob("*.json")) if json.loads(file.read_text())["commands"]))
        asked = replayed(*folders)
        assert (asked.returncode, json.loads(asked.stdout)["different"]) == (1, 1)


def _forge(file: Path) -> None:
    """Change the record so that its commands differ from the replayed decision."""
    record = json.loads(file.read_text())
    file.write_text(json.dumps(record | {"commands": []}))
