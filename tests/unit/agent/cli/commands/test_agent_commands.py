import subprocess
import sys
from pathlib import Path

import pytest

from agent.cli.main import run
from tests.unit.agent.cli.conftest import Run


def test_agent_command_passes_config_path_and_node_name(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    received: list[tuple[Path, str | None]] = []

    def run_agent(configuration_path: Path, node: str | None) -> int:
        received.append((configuration_path, node))
        return 7

    monkeypatch.setattr("agent.cli.commands.agent_commands.run_agent", run_agent)
    assert quorate("agent", "--config", "/x.yaml", "--node", "pg1").code == 7
    assert received == [(Path("/x.yaml"), "pg1")]


@pytest.mark.extended
def test_agent_with_missing_config_prints_one_error_line_and_imports_no_client_library(tmp_path: Path) -> None:
    program = [sys.executable, "-X", "importtime", "-m", "quorate", "agent", "--config", str(tmp_path / "nowhere.yaml")]
    process = subprocess.run(program, capture_output=True, text=True, timeout=240, check=False)
    *imports, message = process.stderr.splitlines()
    assert (process.returncode, process.stdout, message) == (78, "", f"cannot read {tmp_path}/nowhere.yaml: No such file or directory")
    assert all(line.startswith("import time:") for line in imports)
    imported = {line.rpartition("|")[2].strip().partition(".")[0] for line in imports}
    assert {"structlog", "pydantic"} <= imported
    assert imported & {"requests", "aiohttp", "psycopg", "pyroute2", "redis", "sqlite3", "docker", "prometheus_client"} == set()


def test_demo_command_passes_its_options(quorate: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    received: list[object] = []

    def run_demo(pg_bin: Path | None, *, watch: bool, output: str) -> int:
        received.extend((pg_bin, watch, output))
        return 1

    monkeypatch.setattr("agent.cli.commands.agent_commands.run_demo", run_demo)
    assert quorate("demo", "--pg-bin", "/usr/bin", "--watch", "--output", "json").code == 1
    assert received == [Path("/usr/bin"), True, "json"]


def test_watchdog_command_execs_a_fresh_process(monkeypatch: pytest.MonkeyPatch) -> None:
    executed: list[list[str]] = []
    monkeypatch.setattr("os.execv", lambda _path, argv: executed.append(argv))
    run(["watchdog", "--state-dir", "/x", "--help"])
    assert executed == [[sys.executable, "-P", "-m", "agent", "watchdog", "--state-dir", "/x", "--help"]]
