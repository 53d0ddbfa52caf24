"""Tests of two real agents with the same node name, as a cloned host or a copied configuration produces."""

import shutil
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

pytestmark = pytest.mark.extended


def start_agent(directory: Path, instance: str, api: str, supervisor: Supervisor) -> Path:
    """Start an agent for the witness `edge1` and return its log file."""
    tree = {
        "state_dir": str(directory / instance),
        "coordination": {"local": {"path": str(directory / "coordination.sqlite")}},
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
    file = directory / f"{instance}.yaml"
    log = directory / f"{instance}.log"
    file.write_text(yaml.safe_dump(tree))
    supervisor.start(Program(instance, [sys.executable, "-m", "agent", "agent", "--config", str(file), "--node", "edge1"], log))
    return log


@pytest.fixture
async def supervisor() -> AsyncIterator[Supervisor]:
    running = Supervisor()
    yield running
    await running.close()


@pytest.mark.parametrize("has_own_address", [True, False], ids=["own address", "address in use, restart loop"])
async def test_duplicate_node_name_is_reported_with_both_processes(tmp_path: Path, supervisor: Supervisor, has_own_address: bool) -> None:
    api = f"127.0.0.1:{free_port()}"

    async def edge_status() -> MemberStatus | None:
        document = await client.fetch_status(api)
        return document.groups[0].members[-1] if document is not None and document.groups else None

    async def is_healthy() -> bool:
        status = await edge_status()
        return status is not None and status.healthy

    async def is_duplicate_reported() -> bool:
        status = await edge_status()
        return (
            status is not None
            and status.problem.startswith("two agents use this node name")
            and status.problem.count("(127.0.0.1, process") == 2
        )

    log = start_agent(tmp_path, "one", api, supervisor)
    await eventually_async(is_healthy, 60, "the first agent is healthy")
    await eventually_async((tmp_path / "one" / "edge1" / "groups" / "main.json").exists)
    shutil.copytree(tmp_path / "one" / "edge1" / "groups", tmp_path / "copy" / "edge1" / "groups")
    start_agent(tmp_path, "copy", f"127.0.0.1:{free_port()}" if has_own_address else api, supervisor)
    await eventually_async(is_duplicate_reported, 60, "the status reports both agents")
    async with aiohttp.ClientSession(trust_env=False) as session, session.get(f"http://{api}/api/v1/explain/main") as response:
        assert "edge1: two agents use this node name" in await response.text()
    assert "name.taken_twice" in log.read_text()


async def test_agent_without_state_does_not_take_a_name_that_is_in_use(tmp_path: Path, supervisor: Supervisor) -> None:
    api, other_api = (f"127.0.0.1:{free_port()}" for _ in range(2))

    async def state_of(address: str) -> tuple[str, str]:
        document = await client.fetch_status(address)
        return (document.groups[0].situation, " ".join(document.groups[0].blocking)) if document and document.groups else ("", "")

    async def is_running() -> bool:
        return (await state_of(api))[0] == "unformed"

    async def is_refused() -> bool:
        situation, cause = await state_of(other_api)
        return situation == "not_admitted" and "takes part in main as edge1" in cause

    log = start_agent(tmp_path, "one", api, supervisor)
    await eventually_async(is_running)
    start_agent(tmp_path, "copy", other_api, supervisor)
    await eventually_async(is_refused)
    assert "name.taken_twice" not in log.read_text()
