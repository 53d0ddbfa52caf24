import json
from pathlib import Path

import pytest

from agent.cli.commands import check_commands
from agent.cli.commands.check_commands import EXIT_CODES
from checks.base import Result, RunLog, Status
from checks.tcp import TcpCheck
from tests.unit.agent.cli.conftest import Run


@pytest.fixture
def probe_results(monkeypatch: pytest.MonkeyPatch) -> dict[str, Result]:
    """Return a dict of canned results for tcp checks, by address or "*". A check without an entry really connects."""
    results: dict[str, Result] = {}
    real = TcpCheck.probe

    async def probe(self: TcpCheck, timeout_s: float, log: RunLog) -> Result:
        return results.get(self.options.address) or results.get("*") or await real(self, timeout_s, log)

    monkeypatch.setattr(TcpCheck, "probe", probe)
    return results


def test_healthy_check_exits_0(quorate: Run, config: Path) -> None:
    result = quorate("check", "--config", config, "--node", "pg1")
    assert (result.code, result.err) == (0, "")
    assert [text in result.out for text in ("answers", "tcp", "readiness", "healthy")] == [True] * 4


def test_unhealthy_check_exits_2(quorate: Run, config: Path) -> None:
    result = quorate("check", "silent", "--config", config, "--node", "pg2", "--output", "json")
    assert result.code == 2
    document = json.loads(result.out)
    assert (document["status"], [c["name"] for c in document["checks"]]) == ("unhealthy", ["silent"])


@pytest.mark.parametrize("status", list(Status))
def test_exit_codes_are_those_of_monitoring_plugins(status: Status, quorate: Run, config: Path, probe_results: dict[str, Result]) -> None:
    probe_results["*"] = Result(status, "it says | so\nin two lines", 0.25)
    result = quorate("check", "--config", config, "--node", "pg1", "--output", "nagios")
    assert result.code == EXIT_CODES[status.value]
    first, second = result.out.splitlines()
    assert first.startswith(f"QUORATE {('OK', 'WARNING', 'CRITICAL', 'UNKNOWN')[result.code]} - ")
    assert first.endswith(" | 'answers'=0.250000s;;;0;2")
    assert second.endswith(": answers: it says / so in two lines")


def test_unhealthy_ranks_worse_than_unknown() -> None:
    order = check_commands._SEVERITY_ORDER
    assert order.index("unhealthy") > order.index("unknown") > order.index("degraded") > order.index("healthy")
    assert set(order) == set(EXIT_CODES) == {status.value for status in Status}


def test_hanging_check_is_cancelled_and_reported_as_unknown(quorate: Run, config: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def hang(*_: object) -> Result:
        import asyncio  # noqa: PLC0415 - only used here

        await asyncio.Event().wait()
        raise AssertionError

    monkeypatch.setattr(TcpCheck, "probe", hang)
    monkeypatch.setattr(check_commands, "GRACE_S", -1.9)
    result = quorate("check", "--config", config, "--node", "pg1")
    assert result.code == 3
    assert "within 0.1 s" in result.out


@pytest.mark.parametrize(
    ("name", "sentence"),
    [("anwers", "unknown check anwers"), ("silent", "runs on pg2, not on pg1")],
)
def test_unknown_check_or_check_of_another_node_is_a_usage_error(name: str, sentence: str, quorate: Run, config: Path) -> None:
    result = quorate("check", name, "--config", config, "--node", "pg1")
    assert (result.code, result.out) == (64, "")
    assert sentence in result.err


def test_node_without_checks_exits_3(quorate: Run, config: Path) -> None:
    config.write_text(config.read_text().replace("on: [pg1]", "on: [pg2]"))
    result = quorate("check", "--config", config, "--node", "pg1")
    assert (result.code, result.out) == (3, "no checks are configured for this node\n")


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
    (document,) = json.loads(quorate("check", "--config", file, "--output", "json").out)["checks"]
    assert document["causes"] == ["command_reports_problem"]
    assert document["measurements"][1] == {"metric": "quorate_exec_value_seconds", "value": 0.25, "labels": {"label": "wait"}}
