"""Tests of two real agents with the same node name, as a copied configuration or a cloned host produces."""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
import yaml

from agent.demo import client
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.reporting.status import MemberStatus
from tests.polling import eventually_async


def start(folder: Path, copy: str, api: str, supervisor: Supervisor) -> Path:
    """Start an agent for the witness `edge1` and return its log file."""
    tree = {
        "state_dir": str(folder / copy),
        "coordination": {"local": {"path": str(folder / "coordination.sqlite")}},
        "nodes": {"pg1": {"api": "127.0.0.1:1"}, "edge1": {"api": api}},
        "groups": {
            "main": {
                "engine": "postgres",
                "members": {"pg1": {"data_dir": "/nowhere/pg1"}},
                "witnesses": ["edge1"],
                "postgres": {"socket_dir": "/nowhere"},
            }
        },
    }
    file = folder / f"{copy}.yaml"
    log = folder / f"{copy}.log"
    file.write_text(yaml.safe_dump(tree), encoding="utf-8")
    supervisor.start(Program(copy, [sys.executable, "-m", "agent", "agent", "--config", str(file), "--node", "edge1"], log))
    return log


@pytest.fixture
async def supervisor() -> AsyncIterator[Supervisor]:
    running = Supervisor()
    yield running
    await running.close()


@pytest.mark.parametrize("serves", [True, False], ids=["own address", "address in use, restart loop"])
async def test_another_agent_of_the_same_name_is_told_with_where_it_is(tmp_path: Path, supervisor: Supervisor, serves: bool) -> None:
    api = f"127.0.0.1:{free_port()}"

    async def edge() -> MemberStatus | None:
        document = await client.fetch_status(api)
        return document.groups[0].members[-1] if document is not None and document.groups else None

    async def is_well() -> bool:
        seen = await edge()
        return seen is not None and seen.healthy

    async def is_told() -> bool:
        seen = await edge()
        return (
            seen is not None and seen.problem.startswith("two agents use this node name") and seen.problem.count("(127.0.0.1, process") == 2
        )

    log = start(tmp_path, "one", api, supervisor)
    await eventually_async(is_well, 60, "the first agent is healthy")
    start(tmp_path, "copy", f"127.0.0.1:{free_port()}" if serves else api, supervisor)
    await eventually_async(is_told, 60, "the status reports both agents")
    async with aiohttp.ClientSession(trust_env=False) as session, session.get(f"http://{api}/api/v1/explain/main") as response:
        assert "edge1: two agents use this node name" in await response.text()
    assert "name.taken_twice" in log.read_text(encoding="utf-8")
