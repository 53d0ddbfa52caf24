import json
from pathlib import Path

from tests.unit.agent.cli.conftest import Run


def test_ha_status_prints_the_agents_json(quorate: Run, config: Path) -> None:
    config.write_text(config.read_text() + "gates: {ha: {needs: [answers, silent]}}\nha: {primary: answers, secondary: silent, gate: ha}\n")
    result = quorate("ha-status", "--config", config, "--node", "pg1")
    assert (result.code, result.err) == (0, "")
    assert json.loads(result.out) == {
        "enabled": True,
        "primary": {"cloudspace_name": "runners", "region": "dfw-1", "nodepool_name": "runners-pool"},
        "secondary": {"cloudspace_name": "runners-2", "region": "ord-1", "nodepool_name": "runners-2-pool"},
        "gate_passed": False,
    }


def test_ha_status_without_ha_section_is_a_usage_error(quorate: Run, config: Path) -> None:
    result = quorate("ha-status", "--config", config)
    assert (result.code, result.err) == (64, "quorate: the configuration has no ha section\n")
