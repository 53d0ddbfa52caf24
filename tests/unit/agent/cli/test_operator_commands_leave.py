from pathlib import Path

import pytest

from tests.unit.agent.cli.conftest import Run


@pytest.mark.usefixtures("fake_agent")
def test_leave_is_refused_while_the_local_agent_runs(quorate: Run, config: Path) -> None:
    result = quorate("leave", "pg-main", "--config", config, "--node", "pg1")
    assert result.code == 1
    assert all(part in result.err for part in ("pg1", "quorate pause pg-main", "systemctl stop quorate.target"))


def test_refusal_in_a_container_names_no_host_command(quorate: Run, config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("QUORATE_IN_CONTAINER", "yes")
    result = quorate("leave", "pg-main", "--config", config, "--node", "pg1")
    assert "Run `quorate pause pg-main`, stop the agent's container on every node, then retry" in result.err


def test_leave_on_a_non_member_is_a_usage_error(quorate: Run, config: Path) -> None:
    assert quorate("leave", "pg-main", "--config", config, "--node", "observer1").code == 64
