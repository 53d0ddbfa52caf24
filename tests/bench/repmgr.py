"""The repmgrd driver: its configuration, startup and health check.

It is set up for automatic failover as its documentation describes. Postgres is started with pg_ctl and never restarted, as with Debian's
unit. repmgrd uses no Consul, lease or fencing.
"""

from pathlib import Path

from tests.bench.contenders import RepmgrSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.postgres_peer import PostgresPeerDriver
from tests.bench.testbed import HBA, LEADER, MEMBERS, POSTGRES_SETTINGS, Testbed, as_postgres
from tests.lab.network import Host, LabFailed
from tests.polling import eventually

CONNECT_TIMEOUT_S = 2
"""The value in the examples of repmgr's documentation."""
MONITORING_MESSAGE = "starting monitoring of node"
MONITORING_UPSTREAM_MESSAGE = "monitoring upstream node"


def configuration(host: Host, settings: RepmgrSettings, data_dir: Path, bin_dir: Path) -> str:
    """Return repmgr.conf for this host."""
    file = data_dir.parent / "repmgr.conf"
    values = {
        "node_id": str(MEMBERS[host.name]),
        "node_name": host.name,
        "conninfo": f"host={host.address} user=repmgr dbname=repmgr connect_timeout={CONNECT_TIMEOUT_S}",
        "data_directory": str(data_dir),
        "pg_bindir": str(bin_dir),
        "failover": "automatic",
        "promote_command": f"{bin_dir / 'repmgr'} standby promote -f {file} --log-to-file",
        "follow_command": f"{bin_dir / 'repmgr'} standby follow -f {file} --log-to-file --upstream-node-id=%n",
        "monitor_interval_secs": str(settings.monitor_interval_s),
        "reconnect_attempts": str(settings.reconnect_attempts),
        "reconnect_interval": str(settings.reconnect_interval_s),
        "log_file": str(data_dir.parent / "repmgrd.log"),
    }
    return "".join(f"{name}='{value}'\n" for name, value in values.items())


class Repmgr(PostgresPeerDriver):
    """Three hosts, each with Postgres and repmgrd."""

    agent_units = ("repmgrd",)

    def __init__(self, testbed: Testbed, settings: RepmgrSettings) -> None:
        super().__init__(testbed)
        self._settings = settings

    def start_service(self) -> None:
        """Start the primary, clone and register the standbys, and start the daemons, in the documentation's order."""
        for host in self.testbed.hosts.values():
            self._host_dir(host).mkdir()
            text = configuration(host, self._settings, self._host_dir(host) / "data", self.testbed.bin_dir)
            (self._host_dir(host) / "repmgr.conf").write_text(text)
        self._start_primary(self.testbed.hosts[LEADER])
        standbys = [host for name, host in self.testbed.hosts.items() if name != LEADER]
        for host in standbys:
            self._repmgr(
                host, "-h", self.testbed.hosts[LEADER].address, "-U", "repmgr", "-d", "repmgr", "standby", "clone", "--fast-checkpoint"
            )
            self._start_postgres(host)
            self._repmgr(host, "standby", "register")
        self.wait_streaming()
        for host in self.testbed.hosts.values():
            program = str(self.testbed.bin_dir / "repmgrd")
            command = [*as_postgres(), program, "-f", str(self._host_dir(host) / "repmgr.conf"), "--daemonize=false", "--no-pid-file"]
            host.start_unit("repmgrd", command, self._host_dir(host) / "repmgrd.out")
        eventually(lambda: all(self._is_monitoring(host) for host in standbys), START_TIMEOUT_S, "both standbys' repmgrd watch the primary")

    def _host_dir(self, host: Host) -> Path:
        return self.testbed.directory / host.name

    def _start_primary(self, host: Host) -> None:
        data_dir = self._host_dir(host) / "data"
        self._run(host, str(self.testbed.bin_dir / "initdb"), "-U", "postgres", "-A", "trust", "-k", "-E", "UTF8", "-D", str(data_dir))
        settings = {**POSTGRES_SETTINGS, "shared_preload_libraries": "repmgr"}
        with (data_dir / "postgresql.conf").open("a") as file:
            file.write("".join(f"{name} = '{value}'\n" for name, value in settings.items()))
        (data_dir / "pg_hba.conf").write_text("".join(f"{line}\n" for line in HBA), encoding="ascii")
        self._start_postgres(host)
        self.make_tables()
        for statement in ("CREATE ROLE repmgr LOGIN SUPERUSER", "CREATE DATABASE repmgr OWNER repmgr"):
            if self.testbed.psql(host.name, statement) is None:
                raise LabFailed(f"{host.name} refused: {statement}")
        self._repmgr(host, "primary", "register")

    def _start_postgres(self, host: Host) -> None:
        data_dir = self._host_dir(host) / "data"
        self._run(
            host, str(self.testbed.bin_dir / "pg_ctl"), "-D", str(data_dir), "-l", str(data_dir.parent / "postgres.log"), "-w", "start"
        )

    def _repmgr(self, host: Host, *args: str) -> None:
        self._run(host, str(self.testbed.bin_dir / "repmgr"), "-f", str(self._host_dir(host) / "repmgr.conf"), *args)

    def _run(self, host: Host, *command: str) -> None:
        log = self._host_dir(host) / "start.log"
        with log.open("ab") as file:
            exit_code = host.popen([*as_postgres(), *command], stdout=file, stderr=file).wait(START_TIMEOUT_S)
        if exit_code != 0:
            raise LabFailed(f"{host.name}: {' '.join(command[:1] + command[-2:])}: {log.read_text()[-500:]}")

    def _is_monitoring(self, host: Host) -> bool:
        log = self._host_dir(host) / "repmgrd.log"
        text = log.read_text(errors="replace") if log.exists() else ""
        return MONITORING_MESSAGE in text or MONITORING_UPSTREAM_MESSAGE in text
