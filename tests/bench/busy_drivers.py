"""The drivers of the benchmarks with a busy database. All contenders get the same lab: hosts, disks, data, load and client."""

import json
import shlex
from abc import ABC, abstractmethod
from collections.abc import Mapping
from pathlib import Path

from tests.bench import floor, patroni
from tests.bench.contenders import Contender, PatroniSettings, Product
from tests.bench.services import REDIS
from tests.bench.testbed import LEADER, as_postgres
from tests.lab import busy
from tests.lab.engines.postgres import BUSY_SETTINGS
from tests.lab.engines.redis import PORT as REDIS_PORT
from tests.lab.engines.sentinel import start_redis
from tests.lab.group_file import API_PORT
from tests.lab.host import LabHost, disk_path
from tests.lab.lab import Lab
from tests.lab.network import LabFailed
from tests.lab.scenario import Busy, CoordinatorSpec, Scenario, Script, Start, Workload
from tests.lab.steps import Disk
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.ownership import chown_tree

STANDBYS_SQL = """
SELECT count(*), count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')) > 0 FROM pg_stat_replication
WHERE state = 'streaming' AND replay_lsn IS NOT NULL
"""
"""A base backup streams too, but replays nothing."""
THOUSAND_KEYS_PER_SCALE = 14


class BusyDriver(ABC):
    """Runs three members under one tool. Close `lab` afterwards."""

    def __init__(self, contender: Contender, scale: int) -> None:
        self.contender = contender
        self.scale = scale
        scenario = Scenario(
            engine=contender.service.engine,
            busy=Busy(scale=scale),
            workload=Workload(wait_for=1) if contender.service is REDIS and contender.is_sync else Workload(),
            start=Start(leader=LEADER),
            coordinator=CoordinatorSpec(type=contender.coordinator),
            group={**contender.durability_keys},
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
        """Return the primary if there is exactly one, both standbys stream from it, and one of them is synchronous if need be."""
        primary = self.lab.primary()
        if primary is None or self.contender.service is REDIS:
            return primary if self.lab.all_streaming() else None
        return primary if primary.psql(STANDBYS_SQL) == ("2|t" if self.contender.is_sync else "2|f") else None

    def move_coordinator_leader_from(self, primary: LabHost) -> None:
        if self.lab.observer.coordinator_leader == primary.name:
            self.lab.make_coordinator_leader(next(name for name in self.lab.hosts if name != primary.name))

    def fill_redis(self) -> None:
        """Give Redis as much data as Postgres has from its template."""
        if self.contender.service is REDIS:
            self.run_script(self.lab.hosts[LEADER], f"fill {self.scale * THOUSAND_KEYS_PER_SCALE}")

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
        self.fill_redis()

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


class WithoutTool(BusyDriver):
    """One server without a coordinator or a tool. The client still tries the addresses of all three hosts.

    Only a Redis whose client uses WAIT has replicas.
    """

    def start(self) -> None:
        lab = self.lab
        lab.make_hosts()
        for host in lab.members():
            host.prepare({})
        busy.flush_data_disks(lab.members())
        self.boot(lab.hosts[LEADER])
        for host in lab.members() if self.contender.is_sync else ():
            if host.name != LEADER:
                start_redis(host, "--replicaof", lab.hosts[LEADER].address, str(REDIS_PORT))
        eventually(self.healthy_primary, WAIT_LIMIT_S, "the server has started")
        lab.start_client()
        self.fill_redis()

    def boot(self, host: LabHost) -> None:
        if (server := host.server) is None:
            start_redis(host)
            return
        (server.data_dir / "standby.signal").unlink(missing_ok=True)
        chown_tree(disk_path(host.directory, Disk.DATA), 0, 0)  # `as_postgres` maps root
        command = [str(server.bin_dir / "postgres"), "-D", str(server.data_dir), f"--config-file={server.config_file}"]
        host.host.start_unit("postgres", [*as_postgres(), *command], host.directory / "postgres.log")

    def switch_over(self, primary: LabHost) -> None:
        raise LabFailed(f"no tool runs on {primary.name}")

    def healthy_primary(self) -> LabHost | None:
        primary = self.lab.primary()
        if primary is None or not self.contender.is_sync:
            return primary
        return primary if self.lab.engine.has_all_standbys(primary, self.lab.members()) else None


class BusyPatroni(BusyDriver):
    """Patroni with `use_pg_rewind`. It adopts the data directories that the lab has prepared."""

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
        settings = self.contender.settings
        assert server is not None
        assert isinstance(settings, PatroniSettings)
        config = patroni.configuration(host.name, host.address, settings, server.data_dir, server.bin_dir, is_sync=self.contender.is_sync)
        config["bootstrap"]["dcs"]["postgresql"] = {"use_pg_rewind": True, "parameters": BUSY_SETTINGS}
        config["postgresql"] |= {"config_dir": str(server.config_dir), "pgpass": str(host.directory / "pgpass")}
        _config_file(host).write_text(json.dumps(config))
        chown_tree(disk_path(host.directory, Disk.DATA), 0, 0)  # `as_postgres` maps root
        if host.name == LEADER:
            (server.data_dir / "standby.signal").unlink()

    def _start_patroni(self, host: LabHost) -> None:
        command = [*as_postgres(), str(require_part("Patroni")), str(_config_file(host))]
        host.host.start_unit("patroni", command, host.directory / "patroni.log")


def _config_file(host: LabHost) -> Path:
    return host.directory / "patroni.yaml"


DRIVERS: Mapping[Product, type[BusyDriver]] = {
    Product.QUORATE: BusyQuorate,
    Product.PATRONI: BusyPatroni,
    Product.FLOOR: BusyFloor,
    Product.NONE: WithoutTool,
}


def create_driver(contender: Contender, scale: int = Busy().scale) -> BusyDriver:
    return DRIVERS[contender.product](contender, scale)
