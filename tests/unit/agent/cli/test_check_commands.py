from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.cli import check_commands
from agent.cli.check_commands import EXIT_CODES
from checks.base import Result, RunLog, Status
from checks.tcp import TcpCheck
from tests.unit.agent.cli.conftest import Run


@pytest.fixture
def says(monkeypatch: pytest.MonkeyPatch) -> dict[str, Result]:
    """Return a dict of canned results for tcp checks, by address or "*". A check without an entry really connects."""
    said: dict[str, Result] = {}
    real = TcpCheck.probe

    async def probe(self: TcpCheck, timeout_s: float, log: RunLog) -> Result:
        return said.get(self.options.address) or said.get("*") or await real(self, timeout_s, log)

    monkeypatch.setattr(TcpCheck, "probe", probe)
    return said


def test_a_healthy_check(quorate: Run, config: Path) -> None:
    ran = quorate("check", "--config", config, "--node", "pg1")
    assert (ran.code, ran.err) == (0, "")
    assert [word in ran.out for word in ("answers", "tcp", "liveness", "healthy")] == [True] * 4


def test_an_unhealthy_check(quorate: Run, config: Path) -> None:
    ran = quorate("check", "silent", "--config", config, "--node", "pg2", "--output", "json")
    assert ran.code == 2
    told = json.loads(ran.out)
    assert (told["status"], [c["name"] for c in told["checks"]]) == ("unhealthy", ["silent"])


@pytest.mark.parametrize("status", list(Status))
def test_exit_codes_are_those_of_monitoring_plugins(status: Status, quorate: Run, config: Path, says: dict[str, Result]) -> None:
    says["*"] = Result(status, "it says | so\nin two lines", 0.25)
    ran = quorate("check", "--config", config, "--node", "pg1", "--output", "nagios")
    assert ran.code == EXIT_CODES[status.value]
    first, second = ran.out.splitlines()
    assert first.startswith(f"QUORATE {('OK', 'WARNING', 'CRITICAL', 'UNKNOWN')[ran.code]} - ")
    assert first.endswith(" | 'answers'=0.250000s;;;0;2")
    assert second.endswith(": answers: it says / so in two lines")


def test_what_is_down_weighs_more_than_what_nobody_could_ask() -> None:
    order = check_commands._WORSE
    assert order.index("unhealthy") > order.index("unknown") > order.index("degraded") > order.index("healthy")
    assert set(order) == set(EXIT_CODES) == {status.value for status in Status}


def test_a_check_that_does_not_end_is_ended(quorate: Run, config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang(*_: object) -> Result:
        import asyncio  # noqa: PLC0415 - only used here

        await asyncio.Event().wait()
        raise AssertionError

    monkeypatch.setattr(TcpCheck, "probe", hang)
    monkeypatch.setattr(check_commands, "GRACE_S", -1.9)
    ran = quorate("check", "--config", config, "--node", "pg1")
    assert ran.code == 3
    assert "within 0.1 s" in ran.out


@pytest.mark.parametrize(
    ("name", "sentence"),
    [("anwers", "unknown check anwers"), ("silent", "runs on pg2, not on pg1")],
)
def test_a_check_that_is_not_ours(name: str, sentence: str, quorate: Run, config: Path) -> None:
    ran = quorate("check", name, "--config", config, "--node", "pg1")
    assert (ran.code, ran.out) == (64, "")
    assert sentence in ran.err


def test_no_check_at_all_is_unknown(quorate: Run, config: Path) -> None:
    config.write_text(config.read_text().replace("on: [pg1]", "on: [pg2]"))
    ran = quorate("check", "--config", config, "--node", "pg1")
    assert (ran.code, ran.out) == (3, "no checks are configured for this node\n")


def test_a_file_with_one_node_needs_no_node_option(quorate: Run, tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    file.write_text('coordination: {local: {path: /c}}\nnodes: {only: {}}\nchecks: {port: {type: tcp, address: "127.0.0.1:1"}}\n')
    assert quorate("check", "-c", file).code == 2
    assert quorate("check", "-c", file, "--node", "other").code == 64


def test_a_named_check_shows_its_causes_and_measurements(quorate: Run, tmp_path: Path) -> None:
    file = tmp_path / "quorate.yaml"
    check = {"type": "exec", "command": ["sh", "-c", "echo 'late | wait=250ms queue=3MB used=40%; '; exit 1"]}
    file.write_text(json.dumps({"coordination": {"local": {"path": "/c"}}, "nodes": {"only": {}}, "checks": {"job": check}}))
    details = quorate("check", "job", "--config", file).out.partition("job:\n")[2]
    assert [" ".join(line.split()) for line in details.splitlines()] == [
        "causes command_reports_problem",
        "exit code 1",
        "value (wait) 0.25 s",
        "value (queue) 3.0 MiB",
        "value (used) 40.0%",
    ]
    (told,) = json.loads(quorate("check", "--config", file, "--output", "json").out)["checks"]
    assert told["causes"] == ["command_reports_problem"]
    assert told["measurements"][1] == {"metric": "quorate_exec_value_seconds", "value": 0.25, "labels": {"label": "wait"}}
