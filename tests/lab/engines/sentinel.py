"""Redis with Sentinel in the lab. Each member runs a Redis and a Sentinel, with a quorum of 2.

Sentinel performs the failover, and quorate moves the VIP to the new master. A killed Redis is not restarted. Nothing is saved, so it would
return at once as an empty master, and its replicas would copy that.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.install import needs
from tests.lab.engines.base import Keys, LeaderIsNamedBy
from tests.lab.engines.redis import PORT, RedisLab, config_file, data_dir
from tests.lab.host import LabHost
from tests.lab.observer import SENTINEL_MASTER, SENTINEL_PORT

QUORUM = 2
DOWN_AFTER_MS = 1000


class SentinelLab(RedisLab):
    """The engine `sentinel`."""

    named_by: LeaderIsNamedBy = LeaderIsNamedBy.SENTINEL

    def __init__(self) -> None:
        self._master = ""
        """The address of the initial master."""

    def prepare(self, host: LabHost, settings: Mapping[str, str | int]) -> None:
        super().prepare(host, settings)
        self._master = self._master or host.address
        if host.address != self._master:
            with config_file(host).open("a", encoding="utf-8") as lines:
                lines.write(f"replicaof {self._master} {PORT}\n")
        configure_sentinel(host, self._master, DOWN_AFTER_MS)

    def start_beside(self, host: LabHost, environment: Mapping[str, str]) -> None:
        """Start Redis and Sentinel. With this engine, quorate does not start Redis."""
        del environment
        start_redis(host)
        start_sentinel(host)

    def keys(self, members: Sequence[LabHost], secrets: Path) -> Keys:
        del secrets
        sentinels = [f"{host.address}:{SENTINEL_PORT}" for host in members]
        return Keys({"sentinels": [*sentinels], "master": SENTINEL_MASTER, "port": PORT}, chooses=False)

    def is_complete(self, leader: LabHost, members: Sequence[LabHost]) -> bool:
        """Also require that the Sentinels have discovered each other, because they cannot fail over before that."""
        return super().is_complete(leader, members) and all(knows_all(host, len(members) - 1) for host in members)


def configure_sentinel(host: LabHost, master: str, down_after_ms: int) -> None:
    """Write the member's sentinel.conf, in which Sentinel also stores its state. `master` is the address of the initial master."""
    folder = _folder(host)
    folder.mkdir()
    (folder / "sentinel.conf").write_text(configuration(master, down_after_ms, folder), encoding="utf-8")


def configuration(master: str, down_after_ms: int, folder: Path) -> str:
    """Return the initial contents of sentinel.conf."""
    lines = (
        f"port {SENTINEL_PORT}",
        "bind *",
        "protected-mode no",
        f"dir {folder}",
        f"sentinel monitor {SENTINEL_MASTER} {master} {PORT} {QUORUM}",
        f"sentinel down-after-milliseconds {SENTINEL_MASTER} {down_after_ms}",
    )
    return "".join(f"{line}\n" for line in lines)


def start_redis(host: LabHost, *words: str) -> None:
    """Start the member's Redis, with `args` added to its command line."""
    _keep(host, "redis", data_dir(host), str(config_file(host)), *words)


def start_sentinel(host: LabHost) -> None:
    """Start the member's Sentinel. It keeps its state from any earlier run."""
    _keep(host, "sentinel", _folder(host), str(_folder(host) / "sentinel.conf"), "--sentinel")


def knows_all(host: LabHost, others: int) -> bool:
    """Return whether the member's Sentinel knows all replicas and other Sentinels, and considers the master healthy."""
    ask = ["redis-cli", "-h", host.address, "-p", str(SENTINEL_PORT), "SENTINEL", "MASTER", SENTINEL_MASTER]
    lines = host.host.run(ask).stdout.split("\n")
    said = dict(zip(lines[::2], lines[1::2], strict=False))
    return (said.get("flags"), said.get("num-slaves"), said.get("num-other-sentinels")) == ("master", str(others), str(others))


def _folder(host: LabHost) -> Path:
    return host.folder / "sentinel"


def _keep(host: LabHost, unit: str, folder: Path, *words: str) -> None:
    """Start redis-server in `directory`. A Sentinel needs its own, because processes in the data directory count as the service."""
    program = needs.PARTS["Redis"].find()
    command = ["env", f"--chdir={folder}", str(program), *words]
    host.host.keep(unit, command, host.folder / f"{unit}.log", restart=False)
