import json
from pathlib import Path

import pytest

from agent.cli.commands.remediation_commands import format_run
from agent.reporting.status import RemediationStatus
from tests.unit.agent.cli.conftest import Run, running_agent
from tests.unit.agent.web.fake_agent import FakeAgent

SECTIONS = """
alerts: {alertmanagers: ["http://192.0.2.41:9093"]}
remediations:
  shop-hangs: {matchers: [alertname=ShopDown], node: pg1, confirm: {answers: 1}, steps: [{restart: {container: shop}}]}
  disk-full: {matchers: [alertname=DiskFull], node: "{instance}", confirm: {answers: 1}, steps: [{restart: {container: shop}}]}
"""


def test_runs_are_listed_and_a_waiting_run_can_be_approved(quorate: Run, config: Path) -> None:
    result = quorate("remediation", "list", "--config", config, "--node", "pg1")
    assert (result.code, result.err) == (0, "")
    assert all(part in result.out for part in ("approval needed", "quorate remediation approve r1"))
    assert json.loads(quorate("remediation", "list", "--config", config, "--node", "pg1", "--output", "json").out)[0]["identity"] == "r1"
    assert quorate("remediation", "approve", "r1", "--config", config, "--node", "pg1").out == "approved\n"
    assert quorate("remediation", "approve", "../r1", "--config", config).code == 64


def test_remediations_can_be_paused_and_resumed(quorate: Run, config: Path) -> None:
    for action, expected in (("pause", "remediations are paused"), ("resume", "remediations are resumed")):
        assert quorate("remediation", action, "--reason", "storage work", "--config", config, "--node", "pg1").out.startswith(expected)


def test_run_is_formatted_as_one_line() -> None:
    run = RemediationStatus("r1", "shop-hangs", "edge1", "ShopDown", "helped", "shop is well again", 10.0)
    assert format_run(run, 130.0) == "r1  shop-hangs on edge1 (alert ShopDown, 2 min ago), fixed: shop is well again"


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ({"alertname": "ShopDown"}, "ShopDown would trigger shop-hangs on pg1\n"),
        ({"alertname": "Other"}, "no remediation matches"),
        (
            {"alertname": "DiskFull", "instance": "web9:9100"},
            "disk-full was not started for DiskFull because its label instance (web9:9100)",
        ),
    ],
)
def test_try_shows_what_a_saved_alert_would_trigger(
    labels: dict[str, str], expected: str, quorate: Run, config: Path, tmp_path: Path
) -> None:
    config.write_text(config.read_text() + SECTIONS)
    message = tmp_path / "alert.json"
    message.write_text(json.dumps({"alerts": [{"status": "firing", "labels": labels}]}))
    assert quorate("remediation", "try", message, "--config", config).out.startswith(expected)


def test_try_with_a_missing_or_invalid_file_prints_one_error_line(quorate: Run, config: Path, tmp_path: Path) -> None:
    message = tmp_path / "alert.json"
    assert quorate("remediation", "try", message, "--config", config).err == f"quorate: cannot read {message}: No such file or directory\n"
    message.write_text("hello")
    assert "in JSON" in quorate("remediation", "try", message, "--config", config).err


@pytest.mark.parametrize("args", [["list"], ["approve", "r1"]])
def test_the_operator_sees_every_command_that_an_approval_covers(args: list[str], quorate: Run, config: Path) -> None:
    steps = '{command: {run: [/bin/fix, "two words", --password=hunter2]}}, {restart: {container: shop}}'
    config.write_text(config.read_text() + SECTIONS.replace("{restart: {container: shop}}", steps))
    lines = quorate("remediation", *args, "--config", config).out.splitlines()
    assert [line.partition(": ")[2] for line in lines[1:]] == ["run /bin/fix 'two words' --password=********", "restart container shop"]


def test_pause_is_sent_to_every_coordinator_and_fails_if_one_is_unreachable(quorate: Run, config: Path, fake_agent: FakeAgent) -> None:
    other = FakeAgent()
    with running_agent(other) as port:
        config.write_text(config.read_text().replace('api: "127.0.0.1:1"', f'api: "localhost:{port}"'))
        assert quorate("remediation", "pause", "--config", config).code == 0
        assert (len(fake_agent.calls), len(other.calls)) == (1, 1)
    result = quorate("remediation", "pause", "--config", config)
    assert (result.code, result.out) == (3, "")
