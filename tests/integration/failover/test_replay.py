"""Tests that `quorate replay` reproduces the decisions that real agents recorded during a Postgres failover."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from agent.demo.cluster import MEMBERS
from tests.lab.decision_replay import replay_all
from tests.polling import eventually_async
from tests.servers.group import ClusterOptions, running_group

pytestmark = pytest.mark.extended


def run_replay(*argv: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "agent", "replay", *map(str, argv), "--output", "json"]
    return subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)


async def test_recorded_decisions_of_a_failover_are_reproduced(postgres_bin: Path) -> None:
    async with running_group(ClusterOptions(bin_dir=postgres_bin)) as group:
        group.cluster.kill_service(group.leader)
        new_leader = await group.new_leader()
        assert await group.wait_healthy() == new_leader
        await eventually_async(lambda: new_leader in group.sampler.wrote(), what="the sampler has seen the new leader write")
        assert group.sampler.wrote() == (group.leader, new_leader)
        assert group.sampler.overlap_s() <= 0, group.logs()
        for name in MEMBERS:
            await group.cluster.supervisor.stop(f"agent {name}")
        directories = [group.state_dir(name) / "records" for name in MEMBERS]
        summary = replay_all(file for directory in directories for file in directory.glob("*.json"))
        assert summary.problems == ()
        assert summary.nodes == set(MEMBERS)
        assert {"bootstrap", "release-lease", "acquire-lease", "promote"} <= summary.rules
        assert summary.records > 3 * len(MEMBERS)
        result = run_replay(*directories)
        assert (result.returncode, result.stderr) == (0, "")
        output = json.loads(result.stdout)
        assert (output["replayed"], output["different"]) == (summary.records, 0)
        _tamper_with(next(file for file in sorted(directories[0].glob("*.json")) if json.loads(file.read_text())["commands"]))
        result = run_replay(*directories)
        assert (result.returncode, json.loads(result.stdout)["different"]) == (1, 1)


def _tamper_with(file: Path) -> None:
    """Change the record so that its commands differ from the replayed decision."""
    record = json.loads(file.read_text())
    file.write_text(json.dumps(record | {"commands": []}))
