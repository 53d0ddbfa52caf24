from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from agent.group.crash_points import ENVIRONMENT_VARIABLE, CrashPoint

PASS = """
import os, sys
from pathlib import Path
from agent.group.crash_points import CrashPoint
CrashPoint(os.environ, Path(sys.argv[1])).before_step(sys.argv[2], sys.argv[3])
"""


def pass_by(state_dir: Path, wanted: str | None, command: str, step: str) -> int:
    environment = {} if wanted is None else {ENVIRONMENT_VARIABLE: wanted}
    program = [sys.executable, "-c", PASS, str(state_dir), command, step]
    return subprocess.run(program, env=environment, cwd=Path(__file__).parents[4], check=False, timeout=240).returncode


def test_it_dies_at_its_step_once(tmp_path: Path) -> None:
    wanted = "PromoteService/seal"
    assert pass_by(tmp_path, wanted, "PromoteService", "seal") == -signal.SIGKILL
    assert (tmp_path / "crashed").exists()
    assert pass_by(tmp_path, wanted, "PromoteService", "seal") == 0


@pytest.mark.parametrize("wanted", [None, "", "PromoteService/promote", "StartService/seal", "PromoteService/seal/x"])
def test_every_other_step_is_passed(tmp_path: Path, wanted: str | None) -> None:
    CrashPoint({} if wanted is None else {ENVIRONMENT_VARIABLE: wanted}, tmp_path).before_step("PromoteService", "seal")
    assert not (tmp_path / "crashed").exists()


def test_a_file_names_one_death(tmp_path: Path) -> None:
    point = tmp_path / "point"
    wanted = f"@{tmp_path}/point"
    assert pass_by(tmp_path, wanted, "PromoteService", "seal") == 0
    point.write_text("PromoteService/promote")
    assert pass_by(tmp_path, wanted, "PromoteService", "seal") == 0
    assert pass_by(tmp_path, wanted, "PromoteService", "promote") == -signal.SIGKILL
    assert not point.exists()
    assert pass_by(tmp_path, wanted, "PromoteService", "promote") == 0


def test_without_the_variable_no_file_is_looked_at(tmp_path: Path) -> None:
    (tmp_path / "point").write_text("PromoteService/seal")
    assert pass_by(tmp_path, None, "PromoteService", "seal") == 0
    assert pass_by(tmp_path, "", "PromoteService", "seal") == 0
