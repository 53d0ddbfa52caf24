"""The DNS names that point to the leader. The name server runs on the client's host, and the samplers on the observer's.

A real BIND or PowerDNS serves `db.example.test`, so it survives the failure of any member. A service in Consul's catalogue is looked up
through Consul's DNS interface.
"""

import signal
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.install import needs
from tests.lab.engines.base import ConfigTree
from tests.lab.measurement import measures
from tests.lab.measurement.measures import Samples, read_samples
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.processes import TimelineEntry
from tests.lab.network import ROOT, Host, LabFailed
from tests.lab.scenario import Routing
from tests.servers.name_servers import ZONE, BindServer, PowerDnsServer, ServerLocation

PARTS = {"bind": "BIND", "powerdns": "PowerDNS"}
"""The program that each value of `follows_leader: {dns: ...}` needs."""
NAME = "db"
FULL_NAME = f"{NAME}.{ZONE}"
CONSUL_DNS_PORT = 8600
UNIT = "name server"
MAX_SAMPLE_AGE_NS = 500_000_000


@dataclass
class DnsEndpoints:
    """The DNS names of one lab. `members` and `consul` map host names to addresses."""

    routing: Routing
    directory: Path
    server_host: Host
    observer_host: Host
    members: Mapping[str, str]
    consul: Mapping[str, str]
    dns: ConfigTree | None = None
    """The `dns` section for quorate.yaml, or None if there is no name server."""
    resumed_ns: int = 0
    """When the name server was last resumed."""
    _command: Sequence[str] = ()
    _sample_files: dict[str, Path] = field(default_factory=dict)
    _stop_signal: signal.Signals | None = None

    def start(self) -> None:
        """Start the name server, and a sampler for each name."""
        self.directory.mkdir()
        if self.routing.dns is not None:
            server = self._create_server(self.routing.dns)
            self._command = [str(arg) for arg in server.prepare()]
            self._start_server()
            self._start_sampler(FULL_NAME, server.port, [server.address])
        if self.routing.consul_service is not None:
            self._start_sampler(f"{self.routing.consul_service}.service.consul", CONSUL_DNS_PORT, list(self.consul.values()))

    def _create_server(self, kind: str) -> BindServer | PowerDnsServer:
        part = needs.PARTS[PARTS[kind]]
        if (binary := part.find()) is None:
            raise LabFailed(f"{part.left_out}; {part.hint}")
        location = ServerLocation(self.directory, self.server_host.address)
        common: ConfigTree = {"name": NAME, "zone": ZONE}
        records = "\n".join(self.routing.dns_records)
        if kind == "bind":
            bind = BindServer(binary, at=location, records=records)
            self.dns = {"provider": "rfc2136", **common, "server": bind.address, "tsig_file": str(bind.key_file), "secondaries": []}
            return bind
        powerdns = PowerDnsServer(binary, location, records)
        self.dns = {"provider": "powerdns", **common, "url": powerdns.url, "api_key_file": str(powerdns.key_file)}
        self.dns["name_servers"] = [powerdns.address]
        return powerdns

    def _start_server(self) -> None:
        self.server_host.start_unit(UNIT, self._command, self.directory / "server.log")

    def _start_sampler(self, name: str, port: int, servers: Sequence[str]) -> None:
        self._sample_files[name] = self.directory / f"{name}.samples"
        members = [f"{member}={address}" for member, address in self.members.items()]
        command = ["-m", "tests.lab.measurement.dns_sampler", str(self._sample_files[name]), name, str(port), ",".join(servers), *members]
        self.observer_host.start_unit(name, [sys.executable, *command], self.directory / f"{name}.log", {"PYTHONPATH": str(ROOT)})

    # ------------------------------------------------------------------ faults of the name server

    def stop(self, *, stay_dead: bool) -> None:
        """Freeze the name server, so that requests hang. With `stay_dead`, kill it instead, so that connections are refused."""
        self._stop_signal = signal.SIGKILL if stay_dead else signal.SIGSTOP
        if stay_dead:
            self.server_host.stop_unit(UNIT)
        else:
            self.server_host.signal(UNIT, signal.SIGSTOP)

    def resume(self) -> None:
        """Resume or restart the name server with its previous data, if it is down."""
        if self._stop_signal is None:
            return
        self.resumed_ns = now_ns()
        if self._stop_signal is signal.SIGKILL:
            self._start_server()
        else:
            self.server_host.signal(UNIT, signal.SIGCONT)
        self._stop_signal = None

    # ------------------------------------------------------------------ measurements

    def samples(self) -> dict[str, Samples]:
        """Return, for each name, when it pointed to which member."""
        return {name: read_samples(file.read_text()) for name, file in self._sample_files.items() if file.exists()}

    def all_point_to(self, member: str) -> bool:
        """Return whether every name currently points to `member`."""
        since_ns = now_ns() - MAX_SAMPLE_AGE_NS
        spans = [samples.spans.get(member, ())[-1:] for samples in self.samples().values()]
        return len(spans) == len(self._sample_files) and all(span and span[0].last_answered_ns > since_ns for span in spans)

    def lag_s(self, writable: Samples, from_ns: int) -> float | None:
        """Return the longest update lag of any name, or None if there are no names or one was never updated."""
        lags = [measures.dns_lag_s(writable, samples, from_ns, self.resumed_ns) for samples in self.samples().values()]
        measured_lags = [round(lag, 3) for lag in lags if lag is not None]
        return max(measured_lags, default=None) if len(measured_lags) == len(lags) else None

    def timeline(self) -> list[TimelineEntry]:
        """Return a timeline entry for each time that a name began to point to a member."""
        return [
            TimelineEntry(span.first_answered_ns, f"{name} points to {member}")
            for name, samples in self.samples().items()
            for member, spans in samples.spans.items()
            for span in spans
        ]
