"""Writes to a group on Debian hosts, and verifies a procedure of the manual by what that client saw.

with three_hosts(package, tree) as hosts, write_load(hosts, tmp_path) as load:
    load.run_procedure("Rotate the peer key")
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.preconditions.definition import DEFAULT_INTERVAL_S
from tests.lab.installation.debian.group import GROUP, HEALTHY, findings, leader
from tests.lab.installation.debian.hosts import DebianHosts
from tests.lab.installation.debian.manual import manual_script
from tests.lab.installation.debian.tls import REDIS_CLI
from tests.lab.measurement import measures
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.redis_client import LEDGER
from tests.lab.network import ROOT
from tests.polling import eventually, limit_s

MAX_PAUSE_S = 2.0


class WriteLoad:
    """A client on a further host that writes to the VIP 50 times a second."""

    def __init__(self, hosts: DebianHosts, directory: Path) -> None:
        self.hosts = hosts
        self._ledger = directory / "ledger"

    def acknowledged(self) -> list[measures.AcknowledgedRow]:
        return measures.read_ledger(self._ledger.read_text()) if self._ledger.exists() else []

    def run_procedure(self, heading: str, page: str = "maintenance.md", *, group: str = GROUP, directory: Path = Path("/")) -> str:
        """Run the script below `heading` in `directory`, verify the result, and return its output."""
        with self.procedure(heading, group=group):
            return self.hosts.shell(manual_script(heading, page), directory)

    @contextmanager
    def procedure(self, description: str, *, group: str = GROUP, max_pause_s: float | None = MAX_PAUSE_S) -> Iterator[None]:
        """Assert that the `with` block pauses writes only briefly, leaves no finding and loses no row. `group` is the name afterwards."""
        with self.during(description, max_pause_s):
            yield
            self.wait_until_ready()
        self.assert_no_row_is_lost(group)

    @contextmanager
    def during(self, description: str, max_pause_s: float | None = None) -> Iterator[None]:
        """Print the longest write downtime that occurs during the `with` block. The limit is exact only with QUORATE_TIMED=1."""
        began_ns = self._next_write_ns()
        yield
        pause_s = max(measures.gaps_s(self.acknowledged(), began_ns, self._next_write_ns(), 0.0))
        print(f"{description}: longest write downtime {pause_s:.2f} s", flush=True)  # noqa: T201
        assert max_pause_s is None or pause_s <= limit_s(max_pause_s)

    def wait_until_ready(self) -> None:
        """Wait until the agents have repeated their tests, every group is healthy, and no running host has a finding."""
        repeated_s = time.monotonic() + DEFAULT_INTERVAL_S
        eventually(lambda: time.monotonic() > repeated_s)
        names = self.hosts.running()
        self.hosts.retry_on(names[0], HEALTHY)
        remaining: list[str] = []

        def has_no_findings() -> bool:
            remaining[:] = (finding for name in names for finding in findings(self.hosts, name))
            return not remaining

        try:
            eventually(has_no_findings)
        except AssertionError as error:
            raise AssertionError("\n".join((str(error), *remaining))) from None

    def assert_no_row_is_lost(self, group: str = GROUP) -> None:
        acknowledged = self.acknowledged()
        primary = leader(self.hosts, self.hosts.running()[0], group)
        assert measures.lost_rows(acknowledged, frozenset(map(int, self._rows_on(primary).split()))) == []

    def _rows_on(self, primary: str) -> str:
        return self.hosts.sql(primary, "TABLE lab_ledger")

    def _next_write_ns(self) -> int:
        after_ns = now_ns()
        eventually(lambda: any(row.at_ns > after_ns for row in self.acknowledged()[-1:]), 60, "a write is acknowledged")
        return self.acknowledged()[-1].at_ns


@contextmanager
def write_load(hosts: DebianHosts, directory: Path, group: str = GROUP, *, port: int = 5432, **plan_options: object) -> Iterator[WriteLoad]:
    """Create the user `shop` and its table on the group of "Three hosts", and write to this port of the VIP."""
    hosts.sql(leader(hosts, "pg1", group), "CREATE USER shop; CREATE TABLE lab_ledger (id bigint); GRANT ALL ON lab_ledger TO shop")
    for name in ("pg1", "pg2"):
        hosts.run_on(name, "sed -i '1i host all shop 192.0.2.0/24 trust' /etc/postgresql/*/main/pg_hba.conf")
        hosts.sql(name, "SELECT pg_reload_conf()")
    target = f"host=192.0.2.100 port={port} user=shop dbname=postgres sslmode=disable"
    with _client(hosts, directory, "postgres", **({"targets": [target]} | plan_options)):
        yield WriteLoad(hosts, directory)


class RedisLoad(WriteLoad):
    """The same client for a Redis with TLS."""

    def _rows_on(self, primary: str) -> str:
        return self.hosts.run_on(primary, f"REDISCLI_AUTH=$(cat /etc/quorate/redis.password) {REDIS_CLI} -e smembers {LEDGER}")


@contextmanager
def redis_load(hosts: DebianHosts, directory: Path, password_file: Path, tls_directory: Path) -> Iterator[WriteLoad]:
    with _client(hosts, directory, "redis", targets=["192.0.2.100:6379"], password_file=password_file, tls_directory=tls_directory):
        yield RedisLoad(hosts, directory)


def _client(hosts: DebianHosts, directory: Path, engine: str, **keys: object) -> subprocess.Popen[bytes]:
    plan = directory / "plan.json"
    plan.write_text(json.dumps({"folder": directory, **keys}, default=str))
    command = ["env", "-C", str(ROOT), sys.executable, "-m", f"tests.lab.measurement.{engine}_client", str(plan)]
    return hosts.network.add("client", 50).popen(command, stdin=subprocess.PIPE)
