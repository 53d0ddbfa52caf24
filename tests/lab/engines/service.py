"""A pair of real Traefiks behind a VIP. Each forwards requests to a backend on its own host.

The agents start the Traefiks as their `program`, and the client sends requests to the VIP. A sampler on each member records which one has
the VIP.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import yaml

from agent.watchdog.process import service_pids
from tests.install import needs
from tests.lab.client import Plan
from tests.lab.engines.base import Keys, LeaderIsNamedBy, Tree
from tests.lab.host import BACKEND, LabHost
from tests.lab.network import LabFailed
from tests.lab.scenario import GROUP

PORT = 80
BACKEND_PORT = 9000
STATIC = """\
global: {{checkNewVersion: false, sendAnonymousUsage: false}}
entryPoints:
  web: {{address: ":{port}", transport: {{lifeCycle: {{requestAcceptGraceTimeout: 2s}}}}}}
  traefik: {{address: "127.0.0.1:8080", transport: {{lifeCycle: {{requestAcceptGraceTimeout: 2s}}}}}}
ping: {{}}
api: {{insecure: true}}
providers: {{file: {{filename: {dynamic}, watch: false}}}}
"""
DYNAMIC = f"""\
http:
  routers: {{all: {{rule: "PathPrefix(`/`)", service: web}}}}
  services: {{web: {{loadBalancer: {{servers: [{{url: "http://127.0.0.1:{BACKEND_PORT}"}}]}}}}}}
"""
CHECK: Tree = {"type": "http", "level": "readiness", "url": f"http://127.0.0.1:{PORT}/", "every": "200ms", "timeout": "300ms", "fall": 1}
READY: Tree = {"type": "traefik", "level": "readiness", "url": "http://127.0.0.1:8080", "every": "200ms", "timeout": "1s", "fall": 1}
"""A second check. If a scenario's group lists it in `health`, leadership moves when Traefik drains."""


class ServiceLab:
    """The engine `service`."""

    client = "tests.lab.http_client"
    named_by = LeaderIsNamedBy.LEASE

    def __init__(self) -> None:
        self.check = dict(CHECK)
        self._vip = ""

    def what_is_missing(self) -> tuple[str, str] | None:
        part = needs.PARTS["Traefik"]
        return None if part.find() is not None else (part.left_out, part.how)

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        if settings:
            raise LabFailed("engine service takes no settings")
        folder = directory(host)
        folder.mkdir()
        (host.folder / "backend").mkdir()
        (host.folder / "dynamic.yaml").write_text(DYNAMIC, encoding="utf-8")
        (host.folder / "traefik.yaml").write_text(STATIC.format(port=PORT, dynamic=host.folder / "dynamic.yaml"), encoding="utf-8")

    def environment(self, host: LabHost) -> Mapping[str, str]:
        del host
        return {}

    def start_beside(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start the backend."""
        command = [
            sys.executable,
            "-m",
            "http.server",
            "--bind",
            "127.0.0.1",
            "--directory",
            str(host.folder / "backend"),
            str(BACKEND_PORT),
        ]
        host.host.keep(BACKEND, command, host.folder / "backend.log", environment)

    def keys(self, members: Sequence[LabHost], secrets: Path) -> Keys:  # noqa: ARG002 - this engine has no secrets
        section: Tree = {"runs": "everywhere", "port": PORT, "health": ["edge"]}
        own: dict[str, Tree] = {host.name: {"directory": str(directory(host)), "program": [*program(host)]} for host in members}
        names = [host.name for host in members]
        return Keys(section, own, {"edge": {**self.check, "on": names}, "edge-ready": {**READY, "on": names}})

    def plan(self, folder: Path, members: Sequence[LabHost], vip: str | None, every_s: float) -> Plan:
        self._vip = vip or ""
        return Plan(str(folder), [f"{address}:{PORT}" for address in ([vip] if vip else [host.address for host in members])], {}, every_s)

    def processes(self, host: LabHost) -> Sequence[int]:
        return service_pids(str(directory(host)), 0)

    def logs(self, host: LabHost) -> Sequence[Path]:
        return (host.folder / "edge.quorate.log",)

    def leaders(self, members: Sequence[LabHost]) -> list[LabHost]:
        """Return the members that have the VIP."""
        return [host for host in members if host.can_act and self._vip in host.host.run(["ip", "-o", "address"]).stdout]

    def is_complete(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        """Return whether the service runs on every member or, with `runs: leader`, on the leader only."""
        alone = yaml.safe_load(leader.config_file.read_text(encoding="utf-8"))["groups"][GROUP]["service"]["runs"] == "leader"
        return all(host.can_act and bool(self.processes(host)) is (host is leader or not alone) for host in members)

    def present(self, leader: LabHost, timeout_s: float) -> frozenset[int] | None:  # noqa: ARG002
        """Return None, because requests are not stored."""
        return None


def directory(host: LabHost) -> Path:
    """Return Traefik's working directory. The lab treats every process that runs in it as part of the service."""
    return host.folder / "edge"


def program(host: LabHost) -> list[str]:
    """Return the command that starts Traefik."""
    return [str(needs.find("Traefik")), f"--configFile={host.folder / 'traefik.yaml'}"]
