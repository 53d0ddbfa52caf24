"""Real Redis servers under real Sentinels on loopback: a master, its replicas, and any number of Sentinels that watch them.

with SentinelGroup(binary) as group:
    group.start()
    group.servers[0].kill()
"""

import contextlib
import re
from pathlib import Path
from types import TracebackType
from typing import Self

from tests.polling import eventually
from tests.servers.redis import RedisServer, replica_of

MASTER = "mymaster"
DOWN_AFTER_MS = 3000
"""Long enough that a busy machine does not cause a failover."""


class SentinelServer(RedisServer):
    """One Sentinel. Its configuration file is written only once, because Sentinel rewrites it."""

    def __init__(self, binary: Path, master: RedisServer, quorum: int, *, password: str | None = None) -> None:
        super().__init__(binary, password=password)
        self._sentinel_binary = binary
        self._text = "".join(
            f"{line}\n"
            for line in (
                f"port {self.port}",
                "bind 127.0.0.1",
                f"dir {self.directory}",
                f"unixsocket {self.socket}",
                *([f"requirepass {password}"] if password else []),
                f"sentinel monitor {MASTER} 127.0.0.1 {master.port} {quorum}",
                f"sentinel down-after-milliseconds {MASTER} {DOWN_AFTER_MS}",
                f"sentinel failover-timeout {MASTER} 5000",
            )
        )

    def start(self, *, wait: bool = True) -> None:
        """Start the Sentinel. After a restart it keeps its saved state."""
        config = self.directory / "sentinel.conf"
        if not config.exists():
            config.write_text(self._text)
        self.run(self._sentinel_binary, config, "--sentinel")
        if wait:
            self.wait_for_startup(lambda: self.raw_reply("PING") is not None)

    @property
    def master_port(self) -> int | None:
        """The port of the master to which this Sentinel sends clients."""
        match = re.findall(r"\r\n(\d+)\r\n$", self.raw_reply("SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER) or "")
        return int(match[0]) if match else None

    @property
    def epoch(self) -> int:
        """The epoch of the failover that promoted the current master. An election without a winner also uses up an epoch."""
        match = re.search(r"\r\nconfig-epoch\r\n\$\d+\r\n(\d+)\r\n", self.raw_reply("SENTINEL", "MASTER", MASTER) or "")
        return int(match[1]) if match else 0


class SentinelGroup:
    """`servers[0]` is the master at first."""

    def __init__(self, binary: Path, *, servers: int = 3, sentinels: int = 3, password: str | None = None) -> None:
        master = RedisServer(binary)
        self.servers = [master, *(RedisServer(binary, settings=replica_of(master)) for _ in range(servers - 1))]
        self.sentinels = [SentinelServer(binary, master, sentinels // 2 + 1, password=password) for _ in range(sentinels)]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        with contextlib.ExitStack() as stack:
            for server in (*self.servers, *self.sentinels):
                stack.push(server)

    def start(self) -> None:
        """Start all servers and wait until each Sentinel has discovered the others and the replicas. No failover happens before that."""
        for server in (*self.servers, *self.sentinels):
            server.start()
        self.wait_until_discovered()

    def wait_until_discovered(self) -> None:
        others = len(self.sentinels) - 1
        replicas = len(self.servers) - 1
        for sentinel in self.sentinels:
            eventually(lambda s=sentinel: _has_discovered(s, others, replicas), 30, "each Sentinel knows the others and the replicas")  # type: ignore[misc]

    @property
    def master(self) -> RedisServer:
        """The master according to a majority of the Sentinels."""
        ports = [sentinel.master_port for sentinel in self.sentinels]
        return next(server for server in self.servers if ports.count(server.port) > len(ports) // 2)


def _has_discovered(sentinel: SentinelServer, others: int, replicas: int) -> bool:
    reply = sentinel.raw_reply("SENTINEL", "MASTER", MASTER) or ""
    linked = (sentinel.raw_reply("SENTINEL", "REPLICAS", MASTER) or "").count("master-link-status\r\n$2\r\nok")
    return f"num-other-sentinels\r\n${len(str(others))}\r\n{others}\r\n" in reply and "\r\nmaster\r\n" in reply and linked == replicas
