"""pytest's workers run exactly the tests of a tier, and a failed run leaves no process behind."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.polling import WAIT_LIMIT_S
from tests.tidy.code import ROOT

EXAMPLE = """
import os, pytest
from tests.plugins.left_out import left_out

@pytest.mark.smoke
def test_crash():
    os.system(f"setsid sleep 600 > /dev/null 2>&1 & echo $! > '{__file__}.pid'")
    assert False

@pytest.mark.extended
def test_costly(): pass

@pytest.mark.smoke
def test_privileged(): left_out("no root", "")

def test_unmarked(): left_out("no root", "")
"""


@pytest.mark.parametrize(
    ("tier", "expected"),
    [
        ("--default", {"crash": "FAILED", "privileged": "SKIPPED", "unmarked": "FAILED"}),
        ("--smoke", {"crash": "FAILED", "privileged": "FAILED"}),
        ("--shard=rest", {"crash": "FAILED", "costly": "PASSED", "privileged": "FAILED", "unmarked": "FAILED"}),
    ],
)
def test_a_tier_runs_its_tests_and_ends_their_processes(tmp_path, tier, expected):
    file = tmp_path / "test_example.py"
    file.write_text(EXAMPLE)
    plugins = [f"-ptests.plugins.{name}" for name in ("left_out", "orphans", "tiers")]
    command = [sys.executable, "-m", "pytest", *plugins, "-v", "-n1", "--forbid-skips", tier, file]
    output = subprocess.run(command, check=False, capture_output=True, text=True, cwd=ROOT, timeout=WAIT_LIMIT_S).stdout
    assert {name: outcome for outcome, name in re.findall(r"%\] (\w+) .*::test_(\w+)", output)} == expected
    assert not Path("/proc", Path(f"{file}.pid").read_text().strip()).exists()
