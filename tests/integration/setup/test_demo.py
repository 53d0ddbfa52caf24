"""Tests the first command in the README, run as a new user would run it."""

from __future__ import annotations

import json
import subprocess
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
