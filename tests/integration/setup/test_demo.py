"""Tests the first command in the README, run as a new user would run it."""

import json
import os
import re
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from tests.polling import WAIT_LIMIT_S, eventually

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]


def test_make_demo_shows_a_failover_without_a_lost_row() -> None:
    assert "\n$ make demo " in (ROOT / "README.md").read_text()
    command = ["env", "-u", "MAKEFLAGS", "-u", "MAKELEVEL", "make", "demo", "ARGS=--output json"]  # independent of the outer `make test`
    result = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr + result.stdout
    report = json.loads(result.stdout)
    assert (report["lost"], report["rejoined"], [step["step"] for step in report["steps"]][:2]) == (0, True, ["detected", "fenced"])


@pytest.mark.parametrize(
    ("program", "cause"),
    [("agent", r"The agent pg\d keeps exiting \(out of luck\)"), ("pg_ctl", r"pg\d reports: .*out of luck")],
)
def test_a_group_that_cannot_start_ends_the_demo_early_with_the_cause(program, cause, postgres_bin, tmp_path, program_dir):
    """Either the agents exit as they start, or pg_ctl fails for a standby."""
    (tmp_path / "sitecustomize.py").write_text(
        "import os, sys\nif '--node' in sys.orig_argv:\n    os.write(2, b'out of luck\\n')\n    os._exit(1)\n" if program == "agent" else ""
    )
    for path in postgres_bin.iterdir():
        refusal = 'case "$*" in *pg2/*) echo out of luck; exit 1;; esac' if path.name == program else ""
        (program_dir / path.name).write_text(f'#!/bin/sh\n{refusal}\nexec "{path}" "$@"\n')
        (program_dir / path.name).chmod(0o755)
    command = [sys.executable, "-m", "agent", "demo", "--pg-bin", program_dir]
    result = subprocess.run(command, check=False, capture_output=True, text=True, env=os.environ | {"PYTHONPATH": str(tmp_path)})
    (message,) = (line for line in result.stderr.splitlines() if not line.startswith("…"))
    assert result.returncode == 1
    assert re.match(rf"quorate: the group cannot start\. {cause}", message)


def test_watched_demo_has_checks_at_each_level_and_no_outage_but_the_kill(tmp_path):
    log = tmp_path / "log"
    with (
        log.open("w") as output,
        subprocess.Popen([sys.executable, "-m", "agent", "demo", "--watch"], stdout=output, stderr=output) as demo,
    ):
        try:
            config = eventually(lambda: re.search(r"--config (\S+)\n", log.read_text()), what=f"the demo is watched; see {log}")[1]
            with urllib.request.urlopen(re.search(r"http://\S+/metrics", log.read_text())[0], timeout=WAIT_LIMIT_S) as response:  # noqa: S310
                metrics = response.read().decode()
            command = [sys.executable, "-m", "agent", "uptime", "--output", "json", "--config", config]
            uptime = json.loads(subprocess.run(command, check=True, capture_output=True, timeout=WAIT_LIMIT_S).stdout)
        finally:
            demo.terminate()
    killed = re.search(r"kill +0.0 ms +(\w+)", log.read_text())[1]
    spared = [row for row in uptime["subjects"] if row["kind"] == "check" and row["node"] != killed]
    assert [(row["down_s"], row["outages"]) for row in spared] == [(0, 0)] * 6
    assert [row["outages"] for row in uptime["subjects"] if row["kind"] == "group"] == [1], json.dumps(uptime["outages"])
    assert set(re.findall(r'^quorate_check_status\{.*level="(\w+)"', metrics, re.MULTILINE)) == {"liveness", "readiness", "deep"}
