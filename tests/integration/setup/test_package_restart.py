"""The package's postinst, with a real agent and a stand-in for systemctl."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.demo.throwaway_postgres import free_port
from tests.polling import WAIT_LIMIT_S
from tests.unit.agent.daemon.test_app import ROOT, running_agent

pytestmark = [pytest.mark.slow, pytest.mark.extended]

CONFIG = """\
coordination: {{local: {{path: {folder}/store.db}}}}
state_dir: ${{STATE_OF_THE_UNIT}}
api: {{tokens_file: {folder}/tokens.yaml}}
nodes: {{pg1: {{api: "127.0.0.1:{port}"}}}}
checks: {{own: {{type: tcp, address: "127.0.0.1:{port}", every: 1s}}}}
"""
SYSTEMCTL = """\
case $1 in
    list-units) echo "quorate-agent@pg1.service loaded active running quorate agent" ;;
    show) echo {pid} ;;
    try-restart) echo "restarted $2" ;;
esac"""


def upgrade(folder: Path, pid: int) -> subprocess.CompletedProcess[str]:
    """Run postinst with `folder` in place of the host's directories."""
    programs = {"systemctl": SYSTEMCTL.format(pid=pid), "getent": "", "python3": f'shift; cd {ROOT}; exec {sys.executable} "$@"'}
    (folder / "bin").mkdir(exist_ok=True)
    for name, text in programs.items():
        (folder / "bin" / name).write_text(f"#!/bin/sh\n{text}\n")
        (folder / "bin" / name).chmod(0o755)
    script = (ROOT / "config/debian/postinst").read_text()
    script = script.replace("/opt/quorate", str(folder)).replace("/run/systemd/system", str(folder))
    environment = {"PATH": f"{folder}/bin:{os.environ['PATH']}"}
    command = ["sh", "-c", script, "postinst", "configure", "0.6.0"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=4 * WAIT_LIMIT_S, check=True)


async def test_upgrade_restarts_only_an_agent_that_would_start(program_dir: Path) -> None:
    config = program_dir / "quorate.yaml"
    tokens = program_dir / "tokens.yaml"
    text = CONFIG.format(folder=program_dir, port=free_port())
    config.write_text(text)
    tokens.write_text("tokens: [{name: anna, roles: [operator], token: annas-long-token}]\n")
    tokens.chmod(0o600)
    async with running_agent(config, "--node", "pg1", environment={"STATE_OF_THE_UNIT": str(program_dir / "state")}) as agent:
        await agent.wait_for_line("own is healthy")
        result = await asyncio.to_thread(upgrade, program_dir, agent.process.pid)
        assert (result.stdout, result.stderr) == ("restarted quorate-agent@pg1.service\n", "")
        tokens.chmod(0o644)
        result = await asyncio.to_thread(upgrade, program_dir, agent.process.pid)
        assert (result.stdout, str(tokens) in result.stderr) == ("", True)
        tokens.chmod(0o600)
        config.write_text(text + "unknown_key: 1\n")
        result = await asyncio.to_thread(upgrade, program_dir, agent.process.pid)
        assert (result.stdout, f"{config}:6" in result.stderr) == ("", True)
        assert agent.process.returncode is None
