"""The configuration of one Redis instance and its upstream, as frozen values. Nothing here touches a server or a file."""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from actions.instance import Instance, Login

LOOPBACK = "127.0.0.1"
NO_UPSTREAM = (LOOPBACK, 0)
"""The `replicaof` target for a replica without an upstream. Nothing can listen on port 0, so it stays a read-only replica."""
DEFAULT_USER = Login("default")
"""The user that Redis assigns to a client that does not authenticate."""


@dataclass(frozen=True, slots=True)
class Address:
    """The address and credentials of a server. `socket` takes precedence over host and port."""

    host: str
    port: int
    login: Login = DEFAULT_USER
    socket: Path | None = None
    tls: ssl.SSLContext | None = None
    source: str | None = None
    """The local address to connect from."""

    def __str__(self) -> str:
        return f"Redis at {self.socket}" if self.socket is not None else f"Redis at {self.host}:{self.port}"


class Upstream(NamedTuple):
    """The server that a replica replicates from: a member's name and the address of its Redis."""

    node: str
    host: str
    port: int


@dataclass(frozen=True, slots=True, kw_only=True)
class RedisInstance(Instance):
    """The configuration of one Redis instance. `data_dir` is its `dir` setting."""

    config_file: Path
    local: Address
    """The address of the local server, with the `admin` credentials."""
    program: str = "redis-server"
    replication: Login = DEFAULT_USER
    min_replicas: int | None = None
    """The primary rejects writes unless this many replicas have replied recently. None leaves the setting in redis.conf in effect."""
    min_replicas_max_lag_s: int = 10
    """The maximum age of those replies. A replica replies once a second."""
    promote_timeout_s: float = 5.0
