from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from agent.cli.agent_start import parse_options

ROOT = Path(__file__).parents[4]


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        ([], {}),
        (["--config", "/a.yaml", "--node=pg1"], {"config": "/a.yaml", "node": "pg1"}),
        (["-c", "/a.yaml"], {"config": "/a.yaml"}),
        (["--help"], None),
        (["--config"], None),
        (["--node", "pg1", "more"], None),
    ],
)
def test_agent_options_are_parsed_without_the_full_parser(args: list[str], expected: dict[str, str] | None) -> None:
    assert parse_options(args) == expected


def test_agent_start_reports_errors_like_other_commands(tmp_path: Path) -> None:
    for args, code, message in ((["--config", str(tmp_path / "none.yaml")], 78, "No such file"), (["--nod", "pg1"], 64, "No such option")):
        process = subprocess.run(
            [sys.executable, "-m", "agent", "agent", *args], check=False, capture_output=True, text=True, cwd=ROOT, timeout=240
        )
        assert (process.returncode, message in process.stderr, process.stderr.count("\n")) == (code, True, 1), process.stderr
