"""A pair of real Traefiks behind a VIP. Each forwards requests to a backend on its own host.

The agents start the Traefiks as their `program`, and the client sends requests to the VIP. A sampler on each member records which one has
the VIP.
"""

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import yaml

from agent.watchdog.process import service_pids
from tests.install import needs
from tests.lab.engines.base import ConfigTree, EngineConfig, LeaderSource
from tests.lab.host import BACKEND, LabHost
from tests.lab.measurement.postgres_client import Plan
from tests.lab.network import LabFailed
from tests.lab.scenario import GROUP

PORT = 80
BACKEND_PORT = 9000
STATIC_CONFIG = """\
global: {{checkNewVersion: false, sendAnonymousUsage: false}}
entryPoints:
  web: {{address: ":{port}", transport: {{lifeCycle: {{requestAcceptGraceTimeout: 2s}}}}}}
  traefik: {{address: "127.0.0.1:8080", transport: {{lifeCycle: {{requestAcceptGraceTimeout: 2s}}}}}}
ping: {{}}
api: {{insecure: true}}
providers: {{file: {{filename: {dynamic}, watch: false}}}}
"""
DYNAMIC_CONFIG = f"""\
http:
  routers: {{all: {{rule: "PathPrefix(`/`)", service: web}}}}
  services: {{web: {{loadBalancer: {{servers: [{{url: "http://127.0.0.1:{BACKEND_PORT}"}}]}}}}}}
"""
CHECK: ConfigTree = {
    "type": "http",
    "level": "readiness",
    "url": f"http://127.0.0.1:{PORT}/",
    "every": "200ms",
    "timeout": "300ms",
    "fall": 1,
}
READINESS_CHECK: ConfigTree = {
    "type": "traefik",
    "level": "readiness",
    "url": "http://127.0.0.1:8080",
    "every": "200ms",
    "timeout": "1s",
    "fall": 1,
}
"""A second check. If a scenario's group lists it in `health`, leadership moves when Traefik drains."""


class ServiceLab:
    """The engine `service`."""

    client_module = "tests.lab.measurement.http_client"
    leader_source = LeaderSource.LEASE

    def __init__(self) -> None:
        self.check = dict(CHECK)
        self._vip = ""

    def missing_requirement(self) -> tuple[str, str] | None:
        part = needs.PARTS["Traefik"]
        return None if part.find() is not None else (part.left_out, part.hint)

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        if settings:
            raise LabFailed("engine service takes no settings")
        directory = service_dir(host)
        directory.mkdir()
        (host.directory / "backend").mkdir()
        (host.directory / "dynamic.yaml").write_text(DYNAMIC_CONFIG)
        (host.directory / "traefik.yaml").write_text(STATIC_CONFIG.format(port=PORT, dynamic=host.directory / "dynamic.yaml"))

    def environment(self, host: LabHost) -> Mapping[str, str]:
        del host
        return {}

    def start_companions(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start the backend."""
        command = [
            sys.executable,
            "-m",
            "http.server",
            "--bind",
            "127.0.0.1",
            "--directory",
            str(host.directory / "backend"),
            str(BACKEND_PORT),
        ]
        host.host.start_unit(BACKEND, command, host.directory / "backend.log", environment)

    def config(self, members: Sequence[LabHost], secrets: Path) -> EngineConfig:  # noqa: ARG002 - this engine has no secrets
        section: ConfigTree = {"runs": "everywhere", "port": PORT, "health": ["edge"]}
        member_configs: dict[str, ConfigTree] = {
            host.name: {"directory": str(service_dir(host)), "program": [*traefik_command(host)]} for host in members
        }
        names = [host.name for host in members]
        return EngineConfig(section, member_configs, {"edge": {**self.check, "on": names}, "edge-ready": {**READINESS_CHECK, "on": names}})

    def client_plan(self, directory: Path, members: Sequence[LabHost], vip: str | None, every_s: float) -> Plan:
        self._vip = vip or ""
        return Plan(
            str(directory), [f"{address}:{PORT}" for address in ([vip] if vip else [host.address for host in members])], {}, every_s
        )

    def processes(self, host: LabHost) -> Sequence[int]:
        return service_pids(str(service_dir(host)), 0)

    def logs(self, host: LabHost) -> Sequence[Path]:
        return (host.directory / "edge.quorate.log",)

    def leaders(self, members: Sequence[LabHost]) -> list[LabHost]:
        """Return the members that have the VIP."""
        return [host for host in members if host.is_running and self._vip in host.host.run(["ip", "-o", "address"]).stdout]

    def has_all_standbys(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        """Return whether the service runs on every member or, with `runs: leader`, on the leader only."""
        runs_on_leader_only = yaml.safe_load(leader.config_file.read_text())["groups"][GROUP]["service"]["runs"] == "leader"
        return all(host.is_running and bool(self.processes(host)) is (host is leader or not runs_on_leader_only) for host in members)

    def read_row_ids(self, leader: LabHost, timeout_s: float) -> frozenset[int] | None:  # noqa: ARG002
        """Return None, because requests are not stored."""
        return None


def service_dir(host: LabHost) -> Path:
    """Return Traefik's working directory. The lab treats every process that runs in it as part of the service."""
    return host.directory / "edge"


def traefik_command(host: LabHost) -> list[str]:
    """Return the command that starts Traefik."""
    return [str(needs.find("Traefik")), f"--configFile={host.directory / 'traefik.yaml'}"]
