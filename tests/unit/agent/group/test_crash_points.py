import signal
import subprocess
import sys
from pathlib import Path

import pytest

from agent.group.crash_points import ENVIRONMENT_VARIABLE, CrashPoint

SCRIPT = """
import os, sys
from pathlib import Path
from agent.group.crash_points import CrashPoint
CrashPoint(os.environ, Path(sys.argv[1])).before_step(sys.argv[2], sys.argv[3])
"""


def run_step(state_dir: Path, setting: str | None, command: str, step: str) -> int:
    environment = {} if setting is None else {ENVIRONMENT_VARIABLE: setting}
    program = [sys.executable, "-c", SCRIPT, str(state_dir), command, step]
    return subprocess.run(program, env=environment, cwd=Path(__file__).parents[4], check=False, timeout=240).returncode


def test_process_is_killed_once_at_the_configured_step(tmp_path: Path) -> None:
    setting = "PromoteService/seal"
    assert run_step(tmp_path, setting, "PromoteService", "seal") == -signal.SIGKILL
    assert (tmp_path / "crashed").exists()
    assert run_step(tmp_path, setting, "PromoteService", "seal") == 0


@pytest.mark.parametrize("setting", [None, "", "PromoteService/promote", "StartService/seal", "PromoteService/seal/x"])
def test_process_is_not_killed_at_any_other_step(tmp_path: Path, setting: str | None) -> None:
    CrashPoint({} if setting is None else {ENVIRONMENT_VARIABLE: setting}, tmp_path).before_step("PromoteService", "seal")
    assert not (tmp_path / "crashed").exists()


def test_crash_point_from_a_file_triggers_once(tmp_path: Path) -> None:
    point = tmp_path / "point"
    setting = f"@{tmp_path}/point"
    assert run_step(tmp_path, setting, "PromoteService", "seal") == 0
    point.write_text("PromoteService/promote")
    assert run_step(tmp_path, setting, "PromoteService", "seal") == 0
    assert run_step(tmp_path, setting, "PromoteService", "promote") == -signal.SIGKILL
    assert not point.exists()
    assert run_step(tmp_path, setting, "PromoteService", "promote") == 0


def test_crash_point_file_is_ignored_without_the_variable(tmp_path: Path) -> None:
    (tmp_path / "point").write_text("PromoteService/seal")
    assert run_step(tmp_path, None, "PromoteService", "seal") == 0
    assert run_step(tmp_path, "", "PromoteService", "seal") == 0
