from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.agent.cli.conftest import Run


@pytest.mark.usefixtures("face")
def test_not_while_an_agent_runs_here(quorate: Run, config: Path) -> None:
    ran = quorate("leave", "pg-main", "--config", config, "--node", "pg1")
    assert ran.code == 1
    assert all(part in ran.err for part in ("pg1", "quorate pause pg-main", "systemctl stop quorate.target"))


def test_who_runs_no_server_has_nothing_to_hand_back(quorate: Run, config: Path) -> None:
    assert quorate("leave", "pg-main", "--config", config, "--node", "observer1").code == 64
