"""Detects a running Redis or Valkey on this host: a primary with its replicas, or a Sentinel. Read-only."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from dataclasses import dataclass
from pathlib import Path

from actions.base import ActionError
from actions.instance import Login
from actions.instance_process import all_pids
from actions.redis.instance import Address
from actions.redis.session import RedisRefused, connected
from agent.configuration.loader import read_text
from agent.setup import sentinel
from agent.setup.detect_postgres import QUERY_TIMEOUT_S, ServerUnavailable, local_address_towards
from agent.setup.import_result import ImportResult, Keys, ThisHost
from agent.toolkit.clients.redis_client import info_subfields
from agent.watchdog.process import is_hidden, title_of
from agent.watchdog.process_access import inspect

GROUP = "redis-main"
PASSWORD_VARIABLE = "REDISCLI_AUTH"  # noqa: S105 - the variable that redis-cli reads
TITLE = re.compile(r"(?:\S*/)?(?:redis|valkey)-(?:server|sentinel) -?(\S+):([0-9]+)( \[sentinel\])?\s*")
LOOPBACK_FOR_WILDCARD = {"*": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1", "::*": "::1"}  # noqa: S104 - read, not bound


@dataclass(frozen=True, slots=True)
class RunningRedis:
    """A running Redis or Sentinel, as described by its process title."""

    host: str
    port: int
    is_sentinel: bool
    owner_uid: int
    data_dir: Path | None = None
    """Its working directory, if this user may see it."""


def running_redis() -> tuple[RunningRedis, ...]:
    """Return the Redis servers and Sentinels on this host, sorted by port. Those in containers with their own network are omitted."""
    servers = []
    for pid in all_pids():
        if title := TITLE.fullmatch(title_of(pid)):
            with contextlib.suppress(OSError):
                if _network_inode(pid) != _network_inode("self"):
                    continue
                owner = Path(f"/proc/{pid}").stat().st_uid
                data_dir = None if is_hidden(pid) else Path(inspect(pid, "cwd", os.readlink))
                servers.append(RunningRedis(LOOPBACK_FOR_WILDCARD.get(title[1], title[1]), int(title[2]), bool(title[3]), owner, data_dir))
    return tuple(sorted(servers, key=lambda server: server.port))


def _network_inode(pid: int | str) -> int:
    """Return a number that identifies the process's network namespace. Unlike /proc/PID/ns/net, any user can read it."""
    return Path(f"/proc/{pid}/net/dev").stat().st_ino


def read_redis(server: RunningRedis, node: str, address: str | None) -> ImportResult:
    """Import a master and its replicas, or everything that a Sentinel monitors. Raises ServerUnavailable, also for a replica."""
    password = os.environ.get(PASSWORD_VARIABLE) or None
    info = query_server(server, password)
    if not info["config_file"]:
        raise ServerUnavailable(
            f"Redis on port {server.port} was started without a configuration file, which quorate needs in order to start it"
        )
    if server.is_sentinel:  # Sentinel records the servers that it discovers in its configuration file
        local_address = address or local_address_towards(first_master(info).get("address", "").rpartition(":")[0] or None)
        return sentinel.read(read_text(Path(info["config_file"])), ThisHost(node, local_address))
    if info["role"] != "master":
        raise ServerUnavailable(f"the local Redis is a replica of {info['master_host']}; run `quorate init` on the primary's host")
    replicas = [info_subfields(info[f"slave{number}"]) for number in range(int(info["connected_slaves"]))]
    local_address = address or local_address_towards(replicas[0]["ip"] if replicas else None)
    reading = ImportResult()
    reading.put(("groups", GROUP, "engine"), "redis")
    reading.add_members(
        GROUP, [(local_address, server.port), *((entry["ip"], int(entry["port"])) for entry in replicas)], {local_address: node}, "redis"
    )
    section = server_paths(info)
    if password is not None:
        file = reading.store_secret("redis.password", password)
        section |= {login: {"user": "default", "password_file": file} for login in ("admin", "monitor", "replication")}
    reading.put(("groups", GROUP, "redis"), section)
    if {entry.lstrip("-") for entry in info["bind"].split()} <= {"127.0.0.1", "::1"}:
        reading.remark("bind", f"other hosts cannot reach this Redis; add {local_address} to `bind` in {info['config_file']}")
    reading.remark("user", "run the agent and the watchdog as the Redis user, and let only quorate start Redis (docs/install.md#redis)")
    return reading


def server_paths(info: dict[str, str]) -> Keys:
    """Return the paths of the `redis` section, from the result of `query_server`."""
    paths: Keys = {"data_dir": info["dir"], "config_file": info["config_file"]}
    if Path(info["executable"]).is_file():  # a server that was started through PATH reports a path that does not exist
        paths["bin_dir"] = str(Path(info["executable"]).parent)
    if info["unixsocket"]:
        paths["socket"] = str(Path(info["dir"], info["unixsocket"]))
    return paths


def first_master(info: dict[str, str]) -> dict[str, str]:
    """Return the name, address and state of the first master in a Sentinel's INFO, or nothing if it monitors none."""
    return info_subfields(info["master0"]) if "master0" in info else {}


def query_server(server: RunningRedis, password: str | None, user: str = "default") -> dict[str, str]:
    """Return the fields of INFO and, unless this is a Sentinel, the settings dir, unixsocket and bind. Raises ServerUnavailable."""
    label = f"{'Sentinel' if server.is_sentinel else 'Redis'} on port {server.port}"
    try:
        return asyncio.run(asyncio.wait_for(_query(server, Login(user, password)), QUERY_TIMEOUT_S))
    except (ActionError, TimeoutError) as error:
        if isinstance(error, RedisRefused) and error.code in ("NOAUTH", "WRONGPASS"):
            raise ServerUnavailable(
                f"authentication to {label} failed; set {PASSWORD_VARIABLE} to the password of its default user"
            ) from None
        raise ServerUnavailable(
            f"cannot query {label} ({str(error) or 'timed out'}); describe the setup with --from or --answers"
        ) from None


async def _query(server: RunningRedis, login: Login) -> dict[str, str]:
    async with connected(Address(server.host, server.port, login)) as session:
        info = await session.info()
        for name in () if server.is_sentinel else ("dir", "unixsocket", "bind"):
            reply = await session.execute("CONFIG", "GET", name)
            info[name] = str(reply[1] or "") if isinstance(reply, list) and reply else ""
    return info
