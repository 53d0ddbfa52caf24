from __future__ import annotations

import json
from pathlib import Path

from tests.unit.agent.cli.conftest import Run


def test_it_prints_what_the_agent_says(quorate: Run, config: Path) -> None:
    config.write_text(config.read_text() + "gates: {ha: {needs: [answers, silent]}}\nha: {primary: answers, secondary: silent, gate: ha}\n")
    ran = quorate("ha-status", "--config", config, "--node", "pg1")
    assert (ran.code, ran.err) == (0, "")
    assert json.loads(ran.out) == {
        "enabled": True,
        "primary": {"cloudspace_name": "runners", "region": "dfw-1", "nodepool_name": "runners-pool"},
        "secondary": {"cloudspace_name": "runners-2", "region": "ord-1", "nodepool_name": "runners-2-pool"},
        "gate_passed": False,
    }


def test_without_the_section_it_is_wrong_usage(quorate: Run, config: Path) -> None:
    ran = quorate("ha-status", "--config", config)
    assert (ran.code, ran.err) == (64, "quorate: the configuration has no ha section\n")
