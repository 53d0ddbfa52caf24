"""Redis with Sentinel in the lab. Each member runs a Redis and a Sentinel, with a quorum of 2.

Sentinel performs the failover, and quorate moves the VIP to the new master. A killed Redis is not restarted. Nothing is saved, so it would
return at once as an empty master, and its replicas would copy that.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.install import needs
from tests.lab.engines.base import EngineConfig, LeaderSource
from tests.lab.engines.redis import PORT, RedisLab, config_file, data_dir
from tests.lab.host import LabHost
from tests.lab.measurement.observer import SENTINEL_MASTER, SENTINEL_PORT

QUORUM = 2
DOWN_AFTER_MS = 1000


class SentinelLab(RedisLab):
    """The engine `sentinel`."""

    leader_source: LeaderSource = LeaderSource.SENTINEL

    def __init__(self) -> None:
        self._master = ""
        """The address of the initial master."""

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        super().prepare(host, settings)
        self._master = self._master or host.address
        if host.address != self._master:
            with config_file(host).open("a") as lines:
                lines.write(f"replicaof {self._master} {PORT}\n")
        configure_sentinel(host, self._master, DOWN_AFTER_MS)

    def start_companions(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start Redis and Sentinel. With this engine, quorate does not start Redis."""
        del environment
        start_redis(host)
        start_sentinel(host)

    def config(self, members: Sequence[LabHost], secrets: Path) -> EngineConfig:
        del secrets
        sentinels = [f"{host.address}:{SENTINEL_PORT}" for host in members]
        return EngineConfig({"sentinels": [*sentinels], "master": SENTINEL_MASTER, "port": PORT}, has_priorities=False)

    def has_all_standbys(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        """Return whether all replicas are connected and the Sentinels have discovered each other, which a failover requires."""
        return super().has_all_standbys(leader, members) and all(is_sentinel_ready(host, len(members) - 1) for host in members)


def configure_sentinel(host: LabHost, master: str, down_after_ms: int) -> None:
    """Write the member's sentinel.conf, in which Sentinel also stores its state. `master` is the address of the initial master."""
    directory = _sentinel_dir(host)
    directory.mkdir()
    (directory / "sentinel.conf").write_text(configuration(master, down_after_ms, directory))


def configuration(master: str, down_after_ms: int, directory: Path) -> str:
    """Return the initial contents of sentinel.conf."""
    lines = (
        f"port {SENTINEL_PORT}",
        "bind *",
        "protected-mode no",
        f"dir {directory}",
        f"sentinel monitor {SENTINEL_MASTER} {master} {PORT} {QUORUM}",
        f"sentinel down-after-milliseconds {SENTINEL_MASTER} {down_after_ms}",
    )
    return "".join(f"{line}\n" for line in lines)


def start_redis(host: LabHost, *args: str) -> None:
    """Start the member's Redis, with `args` added to its command line."""
    _start_unit(host, "redis", data_dir(host), str(config_file(host)), *args)


def start_sentinel(host: LabHost) -> None:
    """Start the member's Sentinel. It keeps its state from any earlier run."""
    _start_unit(host, "sentinel", _sentinel_dir(host), str(_sentinel_dir(host) / "sentinel.conf"), "--sentinel")


def is_sentinel_ready(host: LabHost, peer_count: int) -> bool:
    """Return whether the member's Sentinel knows all replicas and other Sentinels, and considers the master healthy."""
    command = ["redis-cli", "-h", host.address, "-p", str(SENTINEL_PORT), "SENTINEL", "MASTER", SENTINEL_MASTER]
    lines = host.host.run(command).stdout.split("\n")
    fields = dict(zip(lines[::2], lines[1::2], strict=False))
    return (fields.get("flags"), fields.get("num-slaves"), fields.get("num-other-sentinels")) == (
        "master",
        str(peer_count),
        str(peer_count),
    )


def _sentinel_dir(host: LabHost) -> Path:
    return host.directory / "sentinel"


def _start_unit(host: LabHost, unit: str, directory: Path, *args: str) -> None:
    """Start redis-server in `directory`. A Sentinel needs its own, because processes in the data directory count as the service."""
    program = needs.PARTS["Redis"].find()
    command = ["env", f"--chdir={directory}", str(program), *args]
    host.host.start_unit(unit, command, host.directory / f"{unit}.log", restart=False)
