"""The Patroni driver: its configuration, startup and health check.

Patroni is set up as its documentation describes. Each host runs one, which uses the local Consul server and replication slots. There is no
watchdog device, because this machine has none and Patroni does not require one by default.
"""

from __future__ import annotations

import json
from pathlib import Path

from tests.bench.contenders import PatroniSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.postgres_peer import PostgresPeerDriver
from tests.bench.testbed import HBA, LEADER, PORT, POSTGRES_SETTINGS, Testbed, as_postgres
from tests.lab.network import Host
from tests.polling import eventually

API_PORT = 8008
HEALTHY_STATES = {"running", "streaming"}


def configuration(host: Host, settings: PatroniSettings, data_dir: Path, bin_dir: Path, *, is_sync: bool) -> dict[str, object]:
    """Return Patroni's configuration for this host. The dynamic part takes effect only on the host that bootstraps."""
    parameters = {name: value for name, value in POSTGRES_SETTINGS.items() if name != "listen_addresses"}
    dynamic = {
        "ttl": settings.ttl_s,
        "loop_wait": settings.loop_wait_s,
        "retry_timeout": settings.retry_timeout_s,
        "primary_start_timeout": settings.primary_start_timeout_s,
        "synchronous_mode": is_sync,
        "postgresql": {"parameters": parameters},
    }
    return {
        "scope": "main",
        "name": host.name,
        "restapi": {"listen": f"{host.address}:{API_PORT}", "connect_address": f"{host.address}:{API_PORT}"},
        "consul": {"host": f"{host.address}:8500", "checks": list(settings.session_checks)},
        "bootstrap": {"dcs": dynamic, "initdb": [{"encoding": "UTF8"}, "data-checksums"]},
        "postgresql": {
            "listen": f"{host.address}:{PORT}",
            "connect_address": f"{host.address}:{PORT}",
            "data_dir": str(data_dir),
            "bin_dir": str(bin_dir),
            "pgpass": str(data_dir.parent / "pgpass"),
            "authentication": {
                "superuser": {"username": "postgres", "password": "postgres-pw"},
                "replication": {"username": "replicator", "password": "replicator-pw"},
            },
            "pg_hba": list(HBA),
        },
    }


class Patroni(PostgresPeerDriver):
    """Three hosts with Patroni."""

    agent_units = ("patroni",)

    def __init__(self, testbed: Testbed, settings: PatroniSettings, program: Path, *, is_sync: bool) -> None:
        super().__init__(testbed)
        self._settings = settings
        self._program = program
        self._is_sync = is_sync

    def start_service(self) -> None:
        """Start the first host alone, so that it bootstraps the cluster and becomes the primary."""
        self._start(self.testbed.hosts[LEADER])
        eventually(lambda: self.testbed.psql(LEADER, "SELECT pg_is_in_recovery()") == "f", START_TIMEOUT_S, "Patroni's first primary")
        self.make_tables()
        for name, host in self.testbed.hosts.items():
            if name != LEADER:
                self._start(host)
        self.wait_streaming()
        eventually(self._is_healthy, START_TIMEOUT_S, "Patroni reports all three as healthy")

    def _start(self, host: Host) -> None:
        directory = self.testbed.directory / host.name
        directory.mkdir()
        file = directory / "patroni.yml"
        config = configuration(host, self._settings, directory / "data", self.testbed.bin_dir, is_sync=self._is_sync)
        file.write_text(json.dumps(config), encoding="utf-8")
        host.start_unit("patroni", [*as_postgres(), str(self._program), str(file)], directory / "patroni.log")

    def _is_healthy(self) -> bool:
        host = self.testbed.hosts[LEADER]
        result = host.run(["curl", "-sf", "--max-time", "2", f"http://{host.address}:{API_PORT}/cluster"])
        if result.returncode != 0:
            return False
        members = json.loads(result.stdout)["members"]
        has_leader = any(member["name"] == LEADER and member["role"] == "leader" for member in members)
        if self._is_sync and not any(member["role"] == "sync_standby" for member in members):
            return False
        return has_leader and len(members) == len(self.testbed.hosts) and all(member["state"] in HEALTHY_STATES for member in members)
