"""Finds the servers on this host that belong to no group, so that they get checks too. Read-only."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator
from pathlib import Path

from actions.instance_process import all_pids
from agent.configuration.loader import read_text
from agent.setup import detect_postgres, detect_redis
from agent.setup.draft import Draft, subsections
from agent.setup.import_result import SECRETS_DIR, Keys, Remark
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import with_port

SOURCE = "this host"
POOLER_PORT = 6432


def add_redis_directories(draft: Draft, node: str) -> None:
    """Set the Redis data directory for each Sentinel group, using the directory of the group's Redis server on this host.

    Sentinel does not know the directories, so all members are assumed to use the same path.
    """
    for name, access in draft.redis_access.items():
        port = subsections(draft.groups()[name], "members").get(node, {}).get("port")
        for server in () if port is None else detect_redis.running_redis():
            if server.port == port and server.data_dir is not None:
                access["data_dir"] = str(server.data_dir)


def add_neighbours(draft: Draft, node: str, port: int) -> None:
    """Add the other Redis, Sentinel and PgBouncer servers on this host to the draft configuration, so that they get checks.

    The server on `port`, from which the groups were derived, is skipped. Other Postgres servers are only reported as not monitored.
    """
    covered = {port, *(subsections(group, "members").get(node, {}).get("port") for group in draft.groups().values())}
    for postgres in detect_postgres.running_postgres():
        if postgres.port not in covered:
            draft.remarks.append((SOURCE, Remark(f"Postgres on port {postgres.port}", "not monitored, because it has no role for quorate")))
    for server in detect_redis.running_redis():
        if server.port not in covered:
            try:
                draft.neighbours[f"{'sentinel' if server.is_sentinel else 'redis'}-{server.port}"] = _redis_check_keys(draft, server)
            except detect_postgres.ServerUnavailable as error:
                draft.remarks.append((SOURCE, Remark(f"port {server.port}", f"not monitored: {error}", is_warning=True)))
    for host, pooler_port in running_poolers():  # the pooler has its own users, so only the port can be checked
        draft.neighbours[f"pgbouncer-{pooler_port}"] = {"type": "tcp", "address": with_port(host, pooler_port), "severity": "critical"}


def _redis_check_keys(draft: Draft, server: detect_redis.RunningRedis) -> Keys:
    """Return the keys for the checks of this server. Raises ServerUnavailable."""
    keys: Keys = {"type": "sentinel" if server.is_sentinel else "redis", "host": server.host, "port": server.port}
    try:
        facts = detect_redis.query_server(server, None)
    except detect_postgres.ServerUnavailable:
        if not (password := os.environ.get(detect_redis.PASSWORD_VARIABLE)):
            raise
        facts = detect_redis.query_server(server, password)
        draft.secrets["redis.password"] = password
        keys["password_file"] = f"{SECRETS_DIR}/redis.password"
    if server.is_sentinel:
        return keys | {"severity": "warning", "master": detect_redis.first_master(facts).get("name", "mymaster")}
    return keys | {"severity": "critical" if facts["role"] == "master" else "warning", "data_dir": facts["dir"]}


def running_poolers() -> Iterator[tuple[str, int]]:
    """Yield the address and port of each PgBouncer that listens on TCP."""
    for pid in all_pids():
        process = detect_postgres.PROC / str(pid)
        with contextlib.suppress(OSError, ConfigurationError):
            if (process / "comm").read_bytes() == b"pgbouncer\n":
                args = os.fsdecode((process / "cmdline").read_bytes()).split("\0")
                for file in (argument for argument in args if argument.endswith(".ini")):
                    yield from _listen_address(read_text(Path(process, "cwd", file)))


def _listen_address(text: str) -> Iterator[tuple[str, int]]:
    settings: dict[str, str] = dict(re.findall(r"^[ \t]*(listen_addr|listen_port)[ \t]*=[ \t]*([^\s,;]+)", text, re.MULTILINE))
    host = settings.get("listen_addr", "")
    port = settings.get("listen_port", str(POOLER_PORT))
    if host and re.fullmatch("[0-9]{1,5}", port):
        yield detect_redis.LOOPBACK_FOR_WILDCARD.get(host, host), int(port)
