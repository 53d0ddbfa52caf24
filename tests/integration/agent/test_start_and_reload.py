"""Tests that the manual's minimal configuration starts in an empty directory, and that `quorate config reload` reports its result."""

import asyncio
import contextlib
import itertools
import os
import re
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.cli.main import run
from agent.demo.client import fetch_status
from agent.demo.supervisor import Program, Supervisor
from agent.demo.throwaway_postgres import free_port
from agent.toolkit.clients.http_session import open_session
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


@pytest.mark.extended
async def test_agent_in_the_image_follows_its_config_map_and_outlives_an_invalid_one(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    file = tmp_path / "quorate.yaml"
    environment = {"QUORATE_CONFIG": str(file), "QUORATE_RELOAD": "auto", "QUORATE_CONFIG_FALLBACK": str(tmp_path / "copy/loaded.yaml")}
    versions = itertools.count()

    def deliver(check: str, more: str = "") -> None:
        """Replace the file as the kubelet does."""
        directory = tmp_path / f"..{next(versions)}"
        directory.mkdir()
        head = f'state_dir: {tmp_path}/state\nnodes: {{local: {{api: "{address}"}}}}\n'
        (directory / file.name).write_text(f'{head}checks: {{{check}: {{type: http, url: "http://{address}/livez"}}}}\n{more}')
        (tmp_path / "..new").symlink_to(directory.name)
        (tmp_path / "..new").replace(tmp_path / "..data")

    async def wait_for(check: str, *, is_refused: bool) -> None:
        async def is_reached() -> bool:
            status = await fetch_status(address)
            return status is not None and ([item.name for item in status.checks], bool(status.state_problems)) == ([check], is_refused)

        async def is_in_metrics() -> bool:
            async with open_session() as session, session.get(f"http://{address}/metrics") as response:
                return f"\nquorate_config_last_reload_successful {float(not is_refused)}\n" in await response.text()

        await eventually_async(is_reached)
        await eventually_async(is_in_metrics)

    @contextlib.asynccontextmanager
    async def running_agent() -> AsyncIterator[None]:
        supervisor = Supervisor()
        supervisor.start(Program("agent", [sys.executable, "-m", "agent", "agent"], tmp_path / "log", environment))
        try:
            yield
        finally:
            await supervisor.close()

    deliver("first")
    file.symlink_to("..data/quorate.yaml")
    async with running_agent():
        await wait_for("first", is_refused=False)
        deliver("second")
        await wait_for("second", is_refused=False)
        deliver("third", "api: [")
        await wait_for("second", is_refused=True)
    for more in ("api: [", f"api: {{tokens_file: {tmp_path}/missing.yaml}}"):
        deliver("third", more)
        async with running_agent():
            await wait_for("second", is_refused=True)
            command = await asyncio.create_subprocess_exec(sys.executable, "-m", "agent", "status", env=os.environ | environment)
            assert await command.wait() == 0
            deliver("second")
            await wait_for("second", is_refused=False)
