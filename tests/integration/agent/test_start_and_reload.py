"""Tests that the manual's minimal configuration starts in an empty directory, and that `quorate config reload` reports its result."""

from __future__ import annotations

import asyncio
import re
import sys
from pathlib import Path

import pytest

from agent.cli.main import run
from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually_async

pytestmark = pytest.mark.slow
MANUAL = Path(__file__).parents[3] / "docs/configuration.md"


async def test_agent_starts_and_reloads_with_the_minimal_documented_configuration(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    new_address = f"127.0.0.1:{free_port()}"
    text = (
        'state_dir: /var/lib/quorate\nnodes: {local: {api: "127.0.0.1:8480"}}\n'
        + re.findall(r"(?s)```yaml\n(.*?)```", MANUAL.read_text())[0]
    )
    text = (
        text.replace("/var/lib", str(tmp_path)).replace("127.0.0.1:8480", address).replace("https://shop.example.test", f"http://{address}")
    )
    file = tmp_path / "quorate.yaml"

    async def reload(content: str) -> int:
        file.write_text(content)
        return await asyncio.to_thread(run, ["config", "reload", "--config", str(file)])

    async def checks_at(api: str) -> list[str]:
        return [check.name for check in (await eventually_async(lambda: fetch_status(api))).checks]

    assert await reload(text) == 1
    supervisor = Supervisor()
    supervisor.start(Program("agent", [sys.executable, "-m", "agent", "agent", "--config", str(file)], tmp_path / "log"))
    try:
        assert await checks_at(address) == ["shop"]
        assert await reload(text.replace("shop:", "store:")) == 0
        assert await reload(text + "unknown_key: 1\n") == 78
        assert await reload(text + f"coordination: {{local: {{path: {tmp_path}/other.sqlite}}}}\n") == 78, "valid, but the agent refuses it"
        assert await checks_at(address) == ["store"]
        assert await reload(text.replace(address, new_address)) == 0, "the agent restarts itself"
        assert await checks_at(new_address) == ["shop"]
    finally:
        await supervisor.close()
