"""Tests the first command in the README, run as a new user would run it."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]


def test_make_demo_shows_a_failover_without_a_lost_row() -> None:
    assert "\n$ make demo " in (ROOT / "README.md").read_text(encoding="utf-8")
    command = ["env", "-u", "MAKEFLAGS", "-u", "MAKELEVEL", "make", "demo", "ARGS=--output json"]  # independent of the outer `make test`
    result = subprocess.run(command, cwd=ROOT, check=False, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr + result.stdout
    report = json.loads(result.stdout)
    assert (report["lost"], report["rejoined"], [step["step"] for step in report["steps"]][:2]) == (0, True, ["detected", "fenced"])


@pytest.mark.parametrize(
    ("program", "cause"),
    [("agent", r"The agent pg\d keeps exiting \(out of luck\)"), ("pg_ctl", r"pg\d reports: .*out of luck")],
)
def test_a_group_that_cannot_start_ends_the_demo_early_with_the_cause(program, cause, postgres_bin, tmp_path):
    """Either the agents exit as they start, or pg_ctl fails for a standby."""
    (tmp_path / "sitecustomize.py").write_text(
        "import os, sys\nif '--node' in sys.orig_argv:\n    os.write(2, b'out of luck\\n')\n    os._exit(1)\n" if program == "agent" else ""
    )
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        bin_dir = Path(name)
        bin_dir.chmod(0o755)
        for path in postgres_bin.iterdir():
            refusal = 'case "$*" in *pg2/*) echo out of luck; exit 1;; esac' if path.name == program else ""
            (bin_dir / path.name).write_text(f'#!/bin/sh\n{refusal}\nexec "{path}" "$@"\n')
            (bin_dir / path.name).chmod(0o755)
        command = [sys.executable, "-m", "agent", "demo", "--pg-bin", name]
        result = subprocess.run(command, check=False, capture_output=True, text=True, env=os.environ | {"PYTHONPATH": str(tmp_path)})
    (message,) = (line for line in result.stderr.splitlines() if not line.startswith("…"))
    assert result.returncode == 1
    assert re.match(rf"quorate: the group cannot start\. {cause}", message)
