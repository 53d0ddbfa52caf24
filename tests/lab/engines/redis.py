"""Redis in the lab. The client adds elements to a set, with or without WAIT."""

import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from agent.watchdog.process import service_pids
from tests.install import needs
from tests.lab.engines.base import EngineConfig, LeaderSource
from tests.lab.host import LabHost, disk_path
from tests.lab.measurement.postgres_client import Plan
from tests.lab.measurement.redis_client import LEDGER
from tests.lab.steps import Disk

PORT = 6379
SETTINGS = {"port": PORT, "bind": "*", "protected-mode": "no"}
QUICK_SETTINGS = {"save": '""', "repl-diskless-sync-delay": 0}
"""Outside the busy profile nothing is saved, so a restarted server is empty, and only replicated data survives a failure."""


class RedisLab:
    """The engine `redis`."""

    client_module = "tests.lab.measurement.redis_client"
    leader_source: LeaderSource = LeaderSource.LEASE

    def missing_requirement(self) -> tuple[str, str] | None:
        part = needs.PARTS["Redis"]
        return None if part.find() is not None else (part.left_out, part.hint)

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        data_dir(host).mkdir(parents=True)
        lines = {**SETTINGS, **({} if host.busy else QUICK_SETTINGS), **settings, "dir": data_dir(host), "unixsocket": _socket(host)}
        config_file(host).write_text("".join(f"{name} {value}\n" for name, value in lines.items()))

    def environment(self, host: LabHost) -> Mapping[str, str]:
        return {} if host.is_witness else {"DATA": str(data_dir(host)), "CONF": str(config_file(host)), "SOCKET": str(_socket(host))}

    def start_companions(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Do nothing, because Redis needs no companion processes."""

    def config(self, members: Sequence[LabHost], secrets: Path) -> EngineConfig:
        del secrets
        program = needs.PARTS["Redis"].find()
        assert program is not None
        path_getters = {"data_dir": data_dir, "config_file": config_file, "socket": _socket}
        member_configs = {host.name: {key: str(get_path(host)) for key, get_path in path_getters.items()} for host in members}
        return EngineConfig({"port": PORT, "bin_dir": str(program.parent)}, {name: dict(keys) for name, keys in member_configs.items()})

    def client_plan(self, directory: Path, members: Sequence[LabHost], vip: str | None, every_s: float) -> Plan:
        targets = [f"{vip}:{PORT}"] if vip is not None else [f"{host.address}:{PORT}" for host in members]
        return Plan(str(directory), targets, {host.name: f"{host.address}:{PORT}" for host in members}, every_s)

    def processes(self, host: LabHost) -> Sequence[int]:
        return service_pids(str(data_dir(host)), 0)

    def logs(self, host: LabHost) -> Sequence[Path]:
        return (data_dir(host).with_name("data.quorate.log"),)

    def leaders(self, members: Sequence[LabHost]) -> list[LabHost]:
        return [host for host in members if (redis_cli(host, "ROLE") or [""])[0] == "master"]

    def has_all_standbys(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        streaming = [line for line in redis_cli(leader, "INFO", "replication") or () if "state=online" in line]
        return {line.partition("ip=")[2].partition(",")[0] for line in streaming} == {h.address for h in members if h is not leader}

    def read_row_ids(self, leader: LabHost, timeout_s: float) -> frozenset[int] | None:
        rows = redis_cli(leader, "SMEMBERS", LEDGER, timeout_s=timeout_s)
        return None if rows is None else frozenset(int(row) for row in rows if row)


def data_dir(host: LabHost) -> Path:
    """Return the server's working directory. The lab treats every process that runs in it as part of the service."""
    return disk_path(host.directory, Disk.DATA) / "data"


def config_file(host: LabHost) -> Path:
    """Return the path of the member's redis.conf, which names no master."""
    return host.directory / "redis.conf"


def _socket(host: LabHost) -> Path:
    return host.directory / "redis.sock"


def redis_cli(host: LabHost, *args: str, timeout_s: float = 10.0) -> list[str] | None:
    """Run a command over the local socket. Return the lines of the reply, or None if there is no reply."""
    if not host.is_running:
        return None
    try:
        result = host.host.run(["redis-cli", "-s", str(_socket(host)), *args], timeout_s)
    except subprocess.TimeoutExpired:  # the server is frozen
        return None
    return result.stdout.splitlines() if result.returncode == 0 else None
