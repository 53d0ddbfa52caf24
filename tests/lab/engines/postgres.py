"""Postgres in the lab. Data directories are copied from a template, and the client writes rows and probes every member."""

import json
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from pathlib import Path

from actions.postgres.instance import stream_name
from tests.install import needs
from tests.lab.engines.base import ConfigTree, EngineConfig, LeaderSource
from tests.lab.engines.postgres_template import copy_template
from tests.lab.host import PORT, LabHost, disk_path
from tests.lab.measurement.postgres_client import Plan
from tests.lab.steps import Disk
from tests.servers.postgres import OS_USER, PostgresServer, find_bin_dir, processes_in

LOCAL_SAMPLE_S = 0.05
SETTINGS = {
    "listen_addresses": "*",
    "max_connections": "200",
    "log_line_prefix": "%m [%p] ",
    "dynamic_shared_memory_type": "sysv",  # needs no disk space, and is freed when the host dies
}
BUSY_SETTINGS = {"shared_buffers": "1GB", "max_connections": "400", "max_wal_size": "4GB"}
HBA = """\
local all         all                               trust
local replication all                               trust
host  all         plain      192.0.2.0/24           trust
host  all         all        192.0.2.0/24           scram-sha-256
host  all         all        2001:db8::/64          scram-sha-256
host  all         all        127.0.0.1/32           scram-sha-256
host  replication replicator 192.0.2.0/24           scram-sha-256
host  replication replicator 2001:db8::/64          scram-sha-256
"""
"""The lab's client connects without a password, because hashing one costs more CPU time than its query."""


class PostgresLab:
    """The engine `postgres`."""

    client_module = "tests.lab.measurement.postgres_client"
    leader_source = LeaderSource.LEASE

    def missing_requirement(self) -> tuple[str, str] | None:
        part = needs.PARTS["Postgres"]
        return None if part.find() is not None or find_bin_dir() is not None else (part.left_out, part.hint)

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        bin_dir = find_bin_dir()
        assert bin_dir is not None
        overrides = {name: str(value) for name, value in {**(BUSY_SETTINGS if host.busy else {}), **settings}.items()}
        host.server = PostgresServer(disk_path(host.directory, Disk.DATA), PORT, bin_dir, settings={**SETTINGS, **overrides})
        copy_template(bin_dir, host.server.data_dir, host.busy.scale if host.busy else 0, is_used=host.has_used_database)
        host.server.write_config()
        (host.server.config_dir / "pg_hba.conf").write_text(HBA, encoding="ascii")

    def environment(self, host: LabHost) -> Mapping[str, str]:
        """Return the server's paths and psql's variables for the superuser. `$AS_POSTGRES COMMAND` runs as the server's OS user."""
        user = f"setpriv --reuid={OS_USER} --regid=nogroup --clear-groups" if OS_USER else ""
        if host.server is None:
            return {"BIN": str(find_bin_dir()), "AS_POSTGRES": user}
        server = host.server
        paths = {"DATA": server.data_dir, "CONF": server.config_file, "BIN": server.bin_dir, "LOG": self.logs(host)[0]}
        login = {"PGHOST": server.socket_dir, "PGPORT": PORT, "PGUSER": "postgres", "PGDATABASE": "postgres", "AS_POSTGRES": user}
        return {key: str(value) for key, value in {**paths, **login}.items()}

    def start_companions(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start a second sampler on the local socket, so that a server that accepts writes only locally is reported separately."""
        if host.busy is not None:  # the load needs the CPU time
            return
        directory = host.directory / "local"
        directory.mkdir(exist_ok=True)
        conninfo = f"{_server(host).socket_dsn('plain')} options='-c synchronous_commit=local'"
        plan = Plan(str(directory), members={host.name: conninfo}, sample_s=LOCAL_SAMPLE_S)
        (directory / "plan.json").write_text(json.dumps(asdict(plan)))
        command = [sys.executable, "-m", self.client_module, str(directory / "plan.json")]
        host.host.start_unit("sampler", command, host.directory / "sampler.log", environment)

    def config(self, members: Sequence[LabHost], secrets: Path) -> EngineConfig:
        def login(role: str) -> ConfigTree:
            return {"user": role, "password_file": str(secrets / role)}

        server = _server(members[-1])
        section: ConfigTree = {
            "admin": {"user": "postgres"},
            "monitor": login("quorate"),
            "replication": login("replicator"),
            "rewind": login("quorate_rewind"),
            "port": PORT,
            **({"os_user": OS_USER} if OS_USER else {}),
            "bin_dir": str(server.bin_dir),
            "data_dir": str(server.data_dir),
            "socket_dir": str(server.socket_dir),
        }
        return EngineConfig(section, {host.name: _member_config(_server(host)) for host in members})

    def client_plan(self, directory: Path, members: Sequence[LabHost], vip: str | None, every_s: float) -> Plan:
        targets = [members[0].conninfo(vip)] if vip is not None else [host.conninfo() for host in members]
        samples = {host.name: host.conninfo(options="-c synchronous_commit=local") for host in members}
        return Plan(str(directory), targets, samples, every_s)

    def processes(self, host: LabHost) -> Sequence[int]:
        return sorted(processes_in(_server(host).data_dir))

    def logs(self, host: LabHost) -> Sequence[Path]:
        return (host.directory / "pg" / "data.quorate.log",)

    def leaders(self, members: Sequence[LabHost]) -> list[LabHost]:
        return [host for host in members if host.psql("SELECT pg_is_in_recovery()") == "f"]

    def has_all_standbys(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        streaming = leader.psql("SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'")
        names = set((streaming or "").split())
        return {stream_name(host.name) for host in members if host is not leader} <= names

    def read_row_ids(self, leader: LabHost, timeout_s: float) -> frozenset[int] | None:
        rows = leader.psql("SELECT id FROM lab_ledger", timeout_s)
        return None if rows is None else frozenset(int(row) for row in rows.split())


def _server(host: LabHost) -> PostgresServer:
    assert host.server is not None
    return host.server


def _member_config(server: PostgresServer) -> ConfigTree:
    return {"config_file": str(server.config_file), "socket_dir": str(server.socket_dir), "data_dir": str(server.data_dir)}
