"""Tests of units that a real systemd would start without a lease."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from agent.cli.main import run
from agent.configuration.loader import parse
from agent.decision.view import ServiceState
from agent.demo.throwaway_postgres import free_port
from agent.engines.service.adapter import plain_service
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.servers.systemd import SystemdServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]
SERVICE = "[Service]\nExecStart=/bin/sleep 600\n"
INSTALL = "[Install]\nWantedBy=only.target\n"


@pytest.fixture(scope="module")
def systemd() -> Iterator[SystemdServer]:
    require_part("systemd")
    with SystemdServer() as host:
        host.start()
        for name in ("plain", "enabled", "timed", "listening", "wanted"):
            host.write(f"{name}.service", SERVICE + INSTALL)
        host.write("restarts.service", f"{SERVICE}Restart=always\n")
        host.write("timed.timer", "[Timer]\nOnActiveSec=1h\n")
        host.write("listening.socket", "[Socket]\nListenStream=/run/listening.sock\n")
        host.write("apps.target", "Wants=wanted.service\n")
        host.systemctl("enable", "--runtime", "enabled.service")
        host.systemctl("start", "timed.timer", "listening.socket", "apps.target")
        yield host


@pytest.fixture(autouse=True)
def systemctl(systemd: SystemdServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(systemd.folder), prepend=os.pathsep)
    monkeypatch.setattr("agent.toolkit.system.systemd.SYSTEMCTL_TIMEOUT_S", 60.0)


def configuration(unit: str, runs: str, directory: Path) -> str:
    return f"""
state_dir: {directory}
coordination: {{local: {{path: {directory}/coordination.sqlite}}}}
nodes: {{n1: {{address: 127.0.0.1, api: "127.0.0.1:{free_port()}"}}}}
groups:
  jobs: {{engine: service, members: {{n1: {{}}}}, service: {{runs: {runs}, unit: {unit}}}}}
"""


@pytest.mark.parametrize(
    ("unit", "runs", "advice"),
    [
        ("plain.service", "leader", ""),
        ("enabled.service", "everywhere", ""),
        ("enabled.service", "leader", "systemctl disable enabled.service"),
        ("timed.service", "leader", "systemctl disable --now timed.timer"),
        ("listening.service", "leader", "systemctl disable --now listening.socket"),
        ("wanted.service", "leader", "Remove it from the dependencies of apps.target"),
        ("restarts.service", "leader", "Set Restart=no"),
        ("misspelt.service", "leader", "does not exist"),
    ],
)
def test_config_check_reports_a_unit_that_systemd_starts_by_itself(
    unit: str, runs: str, advice: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "quorate.yaml").write_text(configuration(unit, runs, tmp_path))
    code = run(["config", "check", "--node", "n1", str(tmp_path / "quorate.yaml")])
    errors = capsys.readouterr().err
    assert code == (78 if advice else 0), errors
    assert advice in errors


async def test_enabled_unit_causes_one_warning_and_the_member_stays_eligible(tmp_path: Path) -> None:
    service = plain_service(parse(configuration("enabled.service", "leader", tmp_path), "quorate.yaml", {}), "jobs", "n1")
    with capture_logs() as lines:
        await service.start(GUARD)
        await service.start(GUARD)
    assert [(line["log_level"], "systemctl disable enabled.service" in line["reason"]) for line in lines] == [("warning", True)]
    view = await service.read(1.0)
    assert (view.state, view.unhealthy_reason) == (ServiceState.STANDBY, "")
