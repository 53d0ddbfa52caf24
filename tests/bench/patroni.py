"""The Patroni driver: its configuration, startup and health check.

Patroni is set up as its documentation describes. Each host runs one, which uses the local Consul server and replication slots. There is no
watchdog device, because this machine has none and Patroni does not require one by default.
"""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from tests.bench.contenders import PatroniSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.postgres_peer import PostgresPeerDriver
from tests.bench.testbed import HBA, LEADER, PORT, POSTGRES_SETTINGS, Testbed, as_postgres
from tests.lab.network import Host
from tests.polling import eventually

API_PORT = 8008
HEALTHY_STATES = {"running", "streaming"}


def configuration(name: str, address: str, settings: PatroniSettings, data_dir: Path, bin_dir: Path, *, is_sync: bool) -> dict[str, Any]:
    """Return Patroni's configuration for this host. The dynamic part takes effect only on the host that bootstraps."""
    parameters = {key: value for key, value in POSTGRES_SETTINGS.items() if key != "listen_addresses"}
    dynamic = {
        "ttl": settings.ttl_s,
        "loop_wait": settings.loop_wait_s,
        "retry_timeout": settings.retry_timeout_s,
        "primary_start_timeout": settings.primary_start_timeout_s,
        "synchronous_mode": is_sync,
        "synchronous_mode_strict": settings.is_strict,
        "postgresql": {"parameters": parameters},
    }
    return {
        "scope": "main",
        "name": name,
        "restapi": {"listen": f"{address}:{API_PORT}", "connect_address": f"{address}:{API_PORT}"},
        "consul": {"host": f"{address}:8500", "checks": list(settings.session_checks)},
        "bootstrap": {"dcs": dynamic, "initdb": [{"encoding": "UTF8"}, "data-checksums"]},
        "postgresql": {
            "listen": f"{address}:{PORT}",
            "connect_address": f"{address}:{PORT}",
            "data_dir": str(data_dir),
            "bin_dir": str(bin_dir),
            "pgpass": str(data_dir.with_suffix(".pgpass")),
            "authentication": {
                "superuser": {"username": "postgres", "password": "postgres-pw"},
                "replication": {"username": "replicator", "password": "replicator-pw"},
            },
            "pg_hba": list(HBA),
        },
    }


def is_healthy(members: Sequence[Mapping[str, str]], count: int, *, is_sync: bool) -> bool:
    """Return whether these members, from Patroni's route /cluster, are a leader and its working standbys."""
    roles = {member["role"] for member in members}
    has_roles = "leader" in roles and ("sync_standby" in roles or not is_sync)
    return has_roles and len(members) == count and all(member["state"] in HEALTHY_STATES for member in members)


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
        config = configuration(host.name, host.address, self._settings, directory / "data", self.testbed.bin_dir, is_sync=self._is_sync)
        file.write_text(json.dumps(config))
        host.start_unit("patroni", [*as_postgres(), str(self._program), str(file)], directory / "patroni.log")

    def _is_healthy(self) -> bool:
        host = self.testbed.hosts[LEADER]
        result = host.run(["curl", "-sf", "--max-time", "2", f"http://{host.address}:{API_PORT}/cluster"])
        return result.returncode == 0 and is_healthy(json.loads(result.stdout)["members"], len(self.testbed.hosts), is_sync=self._is_sync)
