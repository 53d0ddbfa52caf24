"""Tests that a non-root agent keeps its capabilities when a reload restarts it, and that Postgres inherits none."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from agent.toolkit.system.capabilities import CAP_NET_ADMIN
from tests.features import USER_NAMESPACE, require_user_namespace

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
PROGRAM = """
import asyncio, json, os, sys
from pathlib import Path
from agent.daemon import app
from agent.toolkit.system.program import Tail, run_to_end

def capabilities_of(pid):
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return {line[:6]: int(line[7:], 16) for line in lines if line.startswith("Cap")}

async def run(program, *arguments):
    output = Tail(4096)
    code = await run_to_end((f"{sys.argv[1]}/{program}", *arguments), os.environ, 60.0, output)
    assert code == 0, output.text

async def start():
    if "RESTARTED" not in os.environ:
        os.environ["RESTARTED"] = "yes"
        return app.RESTART_REQUIRED
    data = Path(sys.argv[2])
    await run("initdb", "-D", str(data), "-A", "trust", "-N")
    await run("pg_ctl", "start", "-s", "-w", "-D", str(data), "-l", str(data) + ".log", "-o", f"-c listen_addresses= -k {data}")
    try:
        json.dump([capabilities_of("self"), capabilities_of((data / "postmaster.pid").read_text().split()[0])], sys.stdout)
    finally:
        await run("pg_ctl", "stop", "-s", "-m", "immediate", "-D", str(data))

class Started:
    def __init__(self, *_): pass
    run = staticmethod(start)

before = capabilities_of("self")["CapAmb"]
assert before or "RESTARTED" in os.environ, "no ambient capabilities: the test would prove nothing"
app.App = Started
app.run_agent(Path("/nowhere"), None)
"""


@pytest.mark.smoke
def test_the_agent_keeps_its_capabilities_over_a_restart_and_postgres_inherits_none(postgres_bin: Path, tmp_path: Path) -> None:
    require_user_namespace()
    program = [*USER_NAMESPACE, sys.executable, "-c", PROGRAM, str(postgres_bin), str(tmp_path / "d")]
    result = subprocess.run(program, cwd=ROOT, capture_output=True, text=True, timeout=120, check=False)
    assert result.returncode == 0, result.stderr
    agent, postmaster = json.loads(result.stdout)
    assert agent["CapEff"] & (1 << CAP_NET_ADMIN)
    assert (postmaster["CapAmb"], postmaster["CapEff"], postmaster["CapPrm"]) == (0, 0, 0)
