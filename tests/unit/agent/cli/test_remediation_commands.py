from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.cli.remediation_commands import line_of
from agent.reporting.status import RemediationStatus
from tests.unit.agent.cli.conftest import Run, running
from tests.unit.agent.web.face import Face

SECTIONS = """
alerts: {alertmanagers: ["http://192.0.2.41:9093"]}
remediations:
  shop-hangs: {matchers: [alertname=ShopDown], node: pg1, confirm: {answers: 1}, steps: [{restart: {container: shop}}]}
  disk-full: {matchers: [alertname=DiskFull], node: "{instance}", confirm: {answers: 1}, steps: [{restart: {container: shop}}]}
"""


def test_what_was_done_is_listed_and_what_asks_is_agreed_to(quorate: Run, config: Path) -> None:
    ran = quorate("remediation", "list", "--config", config, "--node", "pg1")
    assert (ran.code, ran.err) == (0, "")
    assert all(part in ran.out for part in ("approval needed", "quorate remediation approve r1"))
    assert json.loads(quorate("remediation", "list", "--config", config, "--node", "pg1", "--output", "json").out)[0]["identity"] == "r1"
    assert quorate("remediation", "approve", "r1", "--config", config, "--node", "pg1").out == "approved\n"
    assert quorate("remediation", "approve", "../r1", "--config", config).code == 64


def test_all_of_them_are_paused_and_go_on(quorate: Run, config: Path) -> None:
    for word, said in (("pause", "remediations are paused"), ("resume", "remediations are resumed")):
        assert quorate("remediation", word, "--reason", "storage work", "--config", config, "--node", "pg1").out.startswith(said)


def test_a_run_is_one_line() -> None:
    run = RemediationStatus("r1", "shop-hangs", "edge1", "ShopDown", "helped", "shop is well again", 10.0)
    assert line_of(run, 130.0) == "r1  shop-hangs on edge1 (alert ShopDown, 2 min ago), fixed: shop is well again"


@pytest.mark.parametrize(
    ("labels", "said"),
    [
        ({"alertname": "ShopDown"}, "ShopDown would trigger shop-hangs on pg1\n"),
        ({"alertname": "Other"}, "no remediation matches"),
        (
            {"alertname": "DiskFull", "instance": "web9:9100"},
            "disk-full was not started for DiskFull because its label instance (web9:9100)",
        ),
    ],
)
def test_a_saved_message_can_be_tried(labels: dict[str, str], said: str, quorate: Run, config: Path, tmp_path: Path) -> None:
    config.write_text(config.read_text() + SECTIONS)
    message = tmp_path / "alert.json"
    message.write_text(json.dumps({"alerts": [{"status": "firing", "labels": labels}]}))
    assert quorate("remediation", "try", message, "--config", config).out.startswith(said)


def test_a_file_that_is_no_message_is_one_line(quorate: Run, config: Path, tmp_path: Path) -> None:
    message = tmp_path / "alert.json"
    assert quorate("remediation", "try", message, "--config", config).err == f"quorate: cannot read {message}: No such file or directory\n"
    message.write_text("hello")
    assert "in JSON" in quorate("remediation", "try", message, "--config", config).err


@pytest.mark.parametrize("words", [["list"], ["approve", "r1"]])
def test_the_operator_sees_every_command_that_an_approval_covers(words: list[str], quorate: Run, config: Path) -> None:
    steps = '{command: {run: [/bin/fix, "two words", --password=hunter2]}}, {restart: {container: shop}}'
    config.write_text(config.read_text() + SECTIONS.replace("{restart: {container: shop}}", steps))
    lines = quorate("remediation", *words, "--config", config).out.splitlines()
    assert [line.partition(": ")[2] for line in lines[1:]] == ["run /bin/fix 'two words' --password=********", "restart container shop"]


def test_a_pause_reaches_each_coordinator_or_fails(quorate: Run, config: Path, face: Face) -> None:
    other = Face()
    with running(other) as port:
        config.write_text(config.read_text().replace('api: "127.0.0.1:1"', f'api: "localhost:{port}"'))
        assert quorate("remediation", "pause", "--config", config).code == 0
        assert (len(face.heard), len(other.heard)) == (1, 1)
    ran = quorate("remediation", "pause", "--config", config)
    assert (ran.code, ran.out) == (3, "")
