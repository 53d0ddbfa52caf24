"""Real name servers on loopback, for tests: BIND with its secondaries, and PowerDNS with its HTTP API. Both accept dynamic updates.

with BindServer(binary) as primary, BindServer(binary, primary=primary) as secondary:
    secondary.start(); primary.start(also_notify=[secondary])

The lab runs the same servers on a separate host: `at` gives the location, and `prepare` returns the command.
"""

import base64
import secrets
import sqlite3
import subprocess
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import dns.exception
import dns.message
import dns.query
import dns.rdatatype

from agent.demo.throwaway_postgres import free_port
from tests.features import require_ipv6_loopback
from tests.install.needs import SQLITE_BACKEND, SQLITE_SCHEMA, powerdns_file
from tests.install.parts import find_program
from tests.servers.one_process import OneProcess

ZONE = "example.test"
ZONE_TEXT = f"""$ORIGIN {ZONE}.
$TTL 60
@ IN SOA ns1 hostmaster 1 3600 600 86400 1
@ IN NS ns1
@ IN NS ns2
ns1 IN A 127.0.0.1
ns2 IN AAAA ::1
"""


@dataclass(frozen=True)
class ServerLocation:
    """The location of a server that is started by the lab."""

    directory: Path
    address: str
    port: int = 53
    api_port: int = 8081


def write_key(directory: Path, name: str, secret: str) -> Path:
    """Write a key file in the format of tsig-keygen and return its path."""
    file = directory / f"{name}-{secret[:6].replace('/', '_')}.key"
    file.write_text(f'key "{name}" {{\n\talgorithm hmac-sha256;\n\tsecret "{secret}";\n}};\n', encoding="ascii")
    return file


def answers(address: str, port: int, name: str, kind: str, timeout_s: float = 30.0) -> dict[str, int]:
    """Query the server over UDP, as resolvers do, and return each value with its TTL."""
    response = dns.query.udp(dns.message.make_query(name, kind), address, timeout=timeout_s, port=port)
    return {
        record.to_text(): records.ttl
        for records in response.answer
        for record in records
        if records.rdtype == dns.rdatatype.from_text(kind)
    }


def _serves_zone(address: str, port: int) -> bool:
    try:
        return bool(answers(address, port, ZONE, "SOA", 0.1))
    except dns.exception.DNSException, OSError:
        return False


class BindServer(OneProcess):
    """The zone's primary on 127.0.0.1, or a secondary of `primary` on ::1 with the same port, so that the NS records lead to both."""

    def __init__(
        self, binary: Path, primary: BindServer | PowerDnsServer | None = None, at: ServerLocation | None = None, records: str = ""
    ) -> None:
        if primary is not None and at is None:
            require_ipv6_loopback()
        super().__init__("bind", at and at.directory)
        self._zone_text = f"{ZONE_TEXT}{records}\n"
        self._binary = binary
        self._primary = primary
        self.address = at.address if at else "127.0.0.1" if primary is None else "::1"
        self.port = at.port if at else free_port() if primary is None else primary.port
        self.secret = base64.b64encode(secrets.token_bytes(32)).decode()
        self.key_file = write_key(self.directory, "quorate", self.secret)

    def start(self, also_notify: Sequence[BindServer] = (), *, with_views: bool = False) -> None:
        """Start the name server. If it is a primary, wait until it answers queries for the zone."""
        self.run(*self.prepare(also_notify, with_views=with_views))
        if self._primary is None:
            self.wait()

    def prepare(self, also_notify: Sequence[BindServer] = (), *, with_views: bool = False) -> list[str | Path]:
        """Write the configuration and the zone, and return the command that starts the server.

        `with_views` gives requests without the key a copy of the zone that never changes.
        """
        for file in ("zone", "unsigned"):
            (self.directory / file).write_text(self._zone_text, encoding="ascii")
        notified = "".join(f"{secondary.address} port {secondary.port}; " for secondary in also_notify)
        role = f"""type primary; file "zone"; allow-transfer {{ any; }}; notify explicit; notify-delay 0; also-notify {{ {notified} }};
            update-policy {{
                grant quorate name db.{ZONE} A AAAA CNAME; grant quorate name app.{ZONE} A AAAA CNAME; grant quorate name rw.{ZONE} A AAAA;
                grant quorate name proxy.{ZONE} A; grant quorate wildcard *.any.{ZONE} A CNAME; grant quorate zonesub TXT;
            }};"""
        if self._primary is not None:
            primaries = f"primaries {{ {self._primary.address} port {self._primary.port}; }};"
            role = f'type secondary; file "copy"; allow-notify {{ any; }}; {primaries}'
        used_option, unused_option = ("listen-on", "listen-on-v6") if self._primary is None else ("listen-on-v6", "listen-on")
        listen = f"{used_option} port {self.port} {{ {self.address}; }}; {unused_option} {{ none; }};"
        zones = f'zone "{ZONE}" {{ {role} }};'
        if with_views:
            unsigned = f'zone "{ZONE}" {{ type primary; file "unsigned"; notify no; }};'
            zones = f"view signed {{ match-clients {{ key quorate; }}; {zones} }}; view unsigned {{ {unsigned} }};"
        configuration = f"""
            include "{self.key_file}";
            options {{
                directory "{self.directory}"; {listen}
                recursion no; dnssec-validation no; pid-file none; session-keyfile "{self.directory}/session.key";
            }};
            controls {{ }};
            {zones}
        """
        (self.directory / "named.conf").write_text(configuration, encoding="ascii")
        return [self._binary, "-g", "-n", "1", "-c", self.directory / "named.conf"]

    def wait(self) -> None:
        """Wait until the server answers for the zone."""
        self.wait_for_startup(self._is_ready)

    def _is_ready(self) -> bool:
        """BIND keeps running although it has no address or no zone."""
        log = self.log_file.read_text(errors="replace")
        assert not any(text in log for text in ("not listening on any interfaces", "not loaded due to errors")), "it cannot serve the zone"
        return _serves_zone(self.address, self.port)

    def update(self, *lines: str) -> None:
        """Change the zone as an operator would, with nsupdate and the same key."""
        text = "\n".join([f"server {self.address} {self.port}", f"zone {ZONE}", *lines, "send", ""])
        command = [find_program("nsupdate") or "nsupdate", "-v", "-k", self.key_file]
        subprocess.run(command, input=text, text=True, check=True, capture_output=True, timeout=240)


class PowerDnsServer(OneProcess):
    """A PowerDNS server with an SQLite backend and its HTTP API."""

    def __init__(self, binary: Path, at: ServerLocation | None = None, records: str = "") -> None:
        super().__init__("pdns", at and at.directory)
        self._zone_text = f"{ZONE_TEXT}{records}\n"
        self._binary = binary
        self.address = at.address if at else "127.0.0.1"
        self.port = at.port if at else free_port()
        self.api_port = at.api_port if at else free_port()
        self.api_key = secrets.token_hex(16)
        self.key_file = self.directory / "api.key"
        self.key_file.write_text(f"{self.api_key}\n", encoding="ascii")
        self.secret = base64.b64encode(secrets.token_bytes(32)).decode()
        self.tsig_file = write_key(self.directory, "quorate", self.secret)

    @property
    def url(self) -> str:
        return f"http://{self.address}:{self.api_port}"

    def start(self) -> None:
        """Start it, and wait until it answers for the zone."""
        self.run(*self.prepare())
        self.wait()

    def wait(self) -> None:
        self.wait_for_startup(lambda: _serves_zone(self.address, self.port))

    def prepare(self) -> list[str | Path]:
        """Write the configuration, create the zone if it is missing, and return the command that starts the server."""
        backend = powerdns_file(SQLITE_BACKEND)
        schema = powerdns_file(SQLITE_SCHEMA)
        assert backend is not None
        assert schema is not None
        settings = {
            "module-dir": backend.parent,
            "launch": "gsqlite3",
            "gsqlite3-database": self.directory / "pdns.sqlite3",
            "socket-dir": self.directory,
            "local-address": self.address,
            "local-port": self.port,
            "api": "yes",
            "api-key": self.api_key,
            "webserver": "yes",
            "webserver-address": self.address,
            "webserver-port": self.api_port,
            "webserver-allow-from": "127.0.0.0/8,192.0.2.0/24",
            "cache-ttl": 0,
            "query-cache-ttl": 0,
            "negquery-cache-ttl": 0,
            "security-poll-suffix": "",
            "dnsupdate": "yes",
            "allow-dnsupdate-from": "127.0.0.0/8",
            "primary": "yes",
        }
        (self.directory / "pdns.conf").write_text("".join(f"{name}={value}\n" for name, value in settings.items()), encoding="ascii")
        if not (self.directory / "pdns.sqlite3").exists():
            with closing(sqlite3.connect(self.directory / "pdns.sqlite3")) as store:
                store.executescript(schema.read_text())
            (self.directory / "zone").write_text(self._zone_text, encoding="ascii")
            self.pdnsutil("load-zone", ZONE, str(self.directory / "zone"))
            self.pdnsutil("import-tsig-key", "quorate", "hmac-sha256", self.secret)
            self.pdnsutil("set-meta", ZONE, "TSIG-ALLOW-DNSUPDATE", "quorate")
        return [self._binary, f"--config-dir={self.directory}", "--guardian=no", "--daemon=no", "--disable-syslog"]

    def pdnsutil(self, *args: str) -> None:
        command = [find_program("pdnsutil") or "pdnsutil", f"--config-dir={self.directory}", *args]
        subprocess.run(command, check=True, capture_output=True, timeout=240)
