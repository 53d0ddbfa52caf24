"""The drivers of the benchmark with a busy database. Both tools get the same lab: hosts, disks, Consul servers, data, load and client."""

from __future__ import annotations

import json
import shlex
from abc import ABC, abstractmethod
from pathlib import Path

from tests.bench import floor, patroni
from tests.bench.contenders import Contender, PatroniSettings, Product
from tests.bench.testbed import LEADER, as_postgres
from tests.lab import busy
from tests.lab.engines.postgres import BUSY_SETTINGS
from tests.lab.group_file import API_PORT
from tests.lab.host import LabHost, disk_path
from tests.lab.lab import Lab
from tests.lab.network import LabFailed
from tests.lab.scenario import Busy, CoordinatorSpec, Scenario, Script, Start
from tests.lab.steps import Disk
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.ownership import chown_tree

STANDBYS_SQL = """
SELECT count(*), count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')) > 0 FROM pg_stat_replication
WHERE state = 'streaming' AND replay_lsn IS NOT NULL
"""
"""A base backup streams too, but replays nothing."""


class BusyDriver(ABC):
    """Runs three members with synchronous replication under one tool. Close `lab` afterwards."""

    def __init__(self, contender: Contender) -> None:
        scenario = Scenario(
            busy=Busy(),
            start=Start(leader=LEADER),
            coordinator=CoordinatorSpec(type=contender.coordinator),
            group={"durability": "sync"},
            before=(Script(host=LEADER, shell=shlex.join(["start_with_release", contender.release])),) if contender.release else (),
        )
        self.lab = Lab(scenario, lambda _line: None)

    @abstractmethod
    def start(self) -> None:
        """Start the members, the load and the client."""

    @abstractmethod
    def boot(self, host: LabHost) -> None:
        """Start a host that has died."""

    @abstractmethod
    def switch_over(self, primary: LabHost) -> None:
        """Request a switchover through the tool's API, and wait until the member that it chooses is the leader."""

    def healthy_primary(self) -> LabHost | None:
        """Return the primary if there is exactly one, both standbys stream from it, and one of them is synchronous."""
        primary = self.lab.primary()
        return primary if primary is not None and primary.psql(STANDBYS_SQL) == "2|t" else None

    def has_synchronous_standby(self) -> bool:
        primary = self.lab.primary()
        return primary is not None and (primary.psql(STANDBYS_SQL) or "").endswith("|t")

    def run_script(self, host: LabHost, script: str) -> None:
        self.lab.run_script(host, script)
        if self.lab.script_failures:
            raise LabFailed(self.lab.script_failures[0])


class BusyQuorate(BusyDriver):
    """quorate with the settings that `quorate init` writes."""

    def start(self) -> None:
        self.lab.start()

    def boot(self, host: LabHost) -> None:
        host.boot()

    def switch_over(self, primary: LabHost) -> None:
        body = json.dumps({"kind": "switchover", "group": "main"})
        token = '-H "Authorization: Bearer $(< "$QUORATE_TOKEN_FILE")"'
        self.run_script(primary, f"curl -sS --fail-with-body {token} --json '{body}' http://{primary.address}:{API_PORT}/api/v1/intents")
        eventually(lambda: self.lab.leader() != primary.name, WAIT_LIMIT_S, "another member has the lease")


class BusyFloor(BusyQuorate):
    """The servers that quorate has set up, without its agents, watchdogs and packet filters."""

    def start(self) -> None:
        super().start()
        eventually(self.healthy_primary, WAIT_LIMIT_S, "both standbys stream")
        for unit in ("agent", "watchdog"):
            for host in self.lab.members():
                host.kill_unit(unit, stay_dead=True)
        for host in self.lab.members():
            host.host.namespaces.nft("flush ruleset")

    def switch_over(self, primary: LabHost) -> None:
        floor.switch_over(self.lab, primary, self.run_script)


class BusyPatroni(BusyDriver):
    """Patroni with `synchronous_mode` and `use_pg_rewind`. It adopts the data directories that the lab has prepared."""

    def __init__(self, contender: Contender, settings: PatroniSettings) -> None:
        super().__init__(contender)
        self._settings = settings

    def start(self) -> None:
        lab = self.lab
        lab.make_hosts()
        for host in lab.members():
            host.coordinator.start()
            host.prepare({})
            self._configure(host)
        busy.flush_data_disks(lab.members())
        lab.observer.start()
        self._start_patroni(lab.hosts[LEADER])
        eventually(lab.primary, WAIT_LIMIT_S, "Patroni has a primary")
        for host in lab.members():
            if host.name != LEADER:
                self._start_patroni(host)
        eventually(self.healthy_primary, WAIT_LIMIT_S, "both standbys stream")
        lab.start_client()

    def boot(self, host: LabHost) -> None:
        host.boot_without_quorate()
        self._start_patroni(host)

    def switch_over(self, primary: LabHost) -> None:
        body = json.dumps({"leader": primary.name})
        self.run_script(primary, f"curl -sS --fail-with-body -d '{body}' http://{primary.address}:{patroni.API_PORT}/switchover")

    def _configure(self, host: LabHost) -> None:
        server = host.server
        assert server is not None
        config = patroni.configuration(host.name, host.address, self._settings, server.data_dir, server.bin_dir, is_sync=True)
        config["bootstrap"]["dcs"]["postgresql"] = {"use_pg_rewind": True, "parameters": BUSY_SETTINGS}
        config["postgresql"] |= {"config_dir": str(server.config_dir), "pgpass": str(host.directory / "pgpass")}
        _config_file(host).write_text(json.dumps(config), encoding="utf-8")
        chown_tree(disk_path(host.directory, Disk.DATA), 0, 0)  # `as_postgres` maps root
        if host.name == LEADER:
            (server.data_dir / "standby.signal").unlink()

    def _start_patroni(self, host: LabHost) -> None:
        command = [*as_postgres(), str(require_part("Patroni")), str(_config_file(host))]
        host.host.start_unit("patroni", command, host.directory / "patroni.log")


def _config_file(host: LabHost) -> Path:
    return host.directory / "patroni.yaml"


def create_driver(contender: Contender) -> BusyDriver:
    if contender.product is Product.FLOOR:
        return BusyFloor(contender)
    return BusyPatroni(contender, contender.settings) if isinstance(contender.settings, PatroniSettings) else BusyQuorate(contender)
