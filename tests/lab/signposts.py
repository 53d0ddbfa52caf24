"""The DNS names that point to the leader. The name server runs on the client's host, and the samplers on the observer's.

A real BIND or PowerDNS serves `db.example.test`, so it survives the failure of any member. A service in Consul's catalogue is looked up
through Consul's DNS interface.
"""

from __future__ import annotations

import signal
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.install import needs
from tests.lab import measures
from tests.lab.engines.base import Tree
from tests.lab.measures import Samples, read_samples
from tests.lab.network import ROOT, Host, LabFailed
from tests.lab.scenario import Followers
from tests.lab.watching import Said
from tests.lab.wire import now_ns
from tests.servers.name_servers import ZONE, At, BindServer, PowerDnsServer

PARTS = {"bind": "BIND", "powerdns": "PowerDNS"}
"""The program that each value of `follows_leader: {dns: ...}` needs."""
NAME = "db"
CONSUL_DNS_PORT = 8600
UNIT = "name server"
FRESH_NS = 500_000_000


@dataclass
class Signposts:
    """The DNS names of one lab. `members` and `consul` map host names to addresses."""

    followers: Followers
    folder: Path
    keeper: Host
    eye: Host
    members: Mapping[str, str]
    consul: Mapping[str, str]
    dns: Tree | None = None
    """The `dns` section for quorate.yaml, or None if there is no name server."""
    back_ns: int = 0
    """When the name server was last resumed."""
    _command: Sequence[str] = ()
    _names: dict[str, Path] = field(default_factory=dict)
    _down_by: signal.Signals | None = None

    def start(self) -> None:
        """Start the name server, and a sampler for each name."""
        self.folder.mkdir()
        if self.followers.dns is not None:
            server = self._server(self.followers.dns)
            self._command = [str(word) for word in server.prepare()]
            self._run()
            self._ask_for(f"{NAME}.{ZONE}", server.port, [server.address])
        if self.followers.consul_service is not None:
            self._ask_for(f"{self.followers.consul_service}.service.consul", CONSUL_DNS_PORT, list(self.consul.values()))

    def _server(self, kind: str) -> BindServer | PowerDnsServer:
        part = needs.PARTS[PARTS[kind]]
        if (binary := part.find()) is None:
            raise LabFailed(f"{part.left_out}; {part.how}")
        at = At(self.folder, self.keeper.address)
        common: Tree = {"name": NAME, "zone": ZONE}
        if kind == "bind":
            bind = BindServer(binary, at=at)
            self.dns = {"provider": "rfc2136", **common, "server": bind.address, "tsig_file": str(bind.key_file), "secondaries": []}
            return bind
        power = PowerDnsServer(binary, at)
        self.dns = {"provider": "powerdns", **common, "url": power.url, "api_key_file": str(power.key_file)}
        return power

    def _run(self) -> None:
        self.keeper.keep(UNIT, self._command, self.folder / "server.log")

    def _ask_for(self, name: str, port: int, servers: Sequence[str]) -> None:
        self._names[name] = self.folder / f"{name}.samples"
        members = [f"{member}={address}" for member, address in self.members.items()]
        command = ["-m", "tests.lab.name_sampler", str(self._names[name]), name, str(port), ",".join(servers), *members]
        self.eye.keep(name, [sys.executable, *command], self.folder / f"{name}.log", {"PYTHONPATH": str(ROOT)})

    # ------------------------------------------------------------------ faults of the name server

    def stop(self, *, stay_dead: bool) -> None:
        """Freeze the name server, so that requests hang. With `stay_dead`, kill it instead, so that connections are refused."""
        self._down_by = signal.SIGKILL if stay_dead else signal.SIGSTOP
        if stay_dead:
            self.keeper.hold(UNIT)
        else:
            self.keeper.signal(UNIT, signal.SIGSTOP)

    def go_on(self) -> None:
        """Resume or restart the name server with its previous data, if it is down."""
        if self._down_by is None:
            return
        self.back_ns = now_ns()
        if self._down_by is signal.SIGKILL:
            self._run()
        else:
            self.keeper.signal(UNIT, signal.SIGCONT)
        self._down_by = None

    # ------------------------------------------------------------------ measurements

    def samples(self) -> dict[str, Samples]:
        """Return, for each name, when it pointed to which member."""
        return {name: read_samples(file.read_text(encoding="utf-8")) for name, file in self._names.items() if file.exists()}

    def point_to(self, member: str) -> bool:
        """Return whether every name currently points to `member`."""
        since_ns = now_ns() - FRESH_NS
        spans = [samples.spans.get(member, ())[-1:] for samples in self.samples().values()]
        return len(spans) == len(self._names) and all(span and span[0].last_answered_ns > since_ns for span in spans)

    def lag_s(self, writable: Samples, from_ns: int) -> float | None:
        """Return the longest update lag of any name, or None if there are no names or one was never updated."""
        lags = [measures.name_lag_s(writable, samples, from_ns, self.back_ns) for samples in self.samples().values()]
        known = [round(lag, 3) for lag in lags if lag is not None]
        return max(known, default=None) if len(known) == len(lags) else None

    def said(self) -> list[Said]:
        """Return a timeline entry for each time that a name began to point to a member."""
        return [
            Said(span.first_answered_ns, f"{name} points to {member}")
            for name, samples in self.samples().items()
            for member, spans in samples.spans.items()
            for span in spans
        ]
