"""Imports the environment variables of container stacks with failover: HA_*, DATABASE_*, REDIS_* and a few others."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import unquote, urlsplit

from agent.setup.reading import Reading, Value, host_and_port, name_at, name_of, node_at, with_port
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.units import format_duration, parse_duration_s

POSTGRES, SENTINEL = "postgres", "redis"
"""The names of the groups: no variable has one."""
SHORTEST_IN_MS = 500
"""A bare number from here on is taken for milliseconds."""


def read(variables: Mapping[str, str], here: str) -> Reading:
    """What they say. `here`: this node's name, where HA_NODE_ID does not say it. Raises ConfigurationError with one line."""
    settings, reading = Settings(dict(variables)), Reading()
    own = name_of(settings.text("HA_NODE_ID") or here)
    nodes = _nodes(settings, reading)
    if settings.has("DATABASE_PRIMARY_URL"):
        _read_postgres(settings, reading, nodes)
    if settings.has("REDIS_SENTINEL_HOSTS"):
        _read_sentinel(settings, reading, nodes)
    if not reading.keys.get("groups"):
        raise ConfigurationError(("neither DATABASE_PRIMARY_URL nor REDIS_SENTINEL_HOSTS is set, so there is no service to fail over",))
    if nodes and own not in nodes:
        reading.remark("HA_NODE_ID", f"{own} is not in HA_CLUSTER_NODES; start this agent with --node and one of the listed names")
    _read_times(settings, reading)
    reading.remark_rest(settings, {})
    return reading


def _nodes(settings: Settings, reading: Reading) -> dict[str, str]:
    """The agents by name, with their hosts. Written as NAME=HOST, NAME@HOST, NAME:HOST or HOST, each perhaps with a port."""
    found: dict[str, str] = {}
    for each in settings.texts("HA_CLUSTER_NODES"):
        named = re.fullmatch(r"([A-Za-z0-9][\w.-]*)[=@](.+)", each) or re.fullmatch(
            r"([A-Za-z][\w-]*):([^:]*[^:0-9][^:]*(?::[0-9]+)?)", each
        )
        host, _ = host_and_port(named[2] if named else each, 0)
        node = name_of(named[1] if named else host)
        found[node] = host
        reading.put(("nodes", node), node_at(host))
    return found


def _node_at(host: str, reading: Reading, nodes: dict[str, str]) -> str:
    """The agent beside this server; a new one where none is known there."""
    known = next((node for node, where in nodes.items() if host in (where, node)), None)
    if known is not None:
        return known
    node = name_at(host)
    nodes[node] = host
    reading.put(("nodes", node), node_at(host))
    return node


def _read_postgres(settings: Settings, reading: Reading, nodes: dict[str, str]) -> None:
    place = ("groups", POSTGRES)
    reading.put((*place, "engine"), "postgres")
    ports: dict[str, int] = {}
    user: str | None = None
    for key in ("DATABASE_PRIMARY_URL", "DATABASE_REPLICA_URL"):
        for url in settings.texts(key):
            try:
                parts = urlsplit(url)
                port = parts.port or 5432
            except ValueError:  # its text may be a part of the password
                parts, port = urlsplit(""), 0
            if parts.scheme not in ("postgres", "postgresql") or not parts.hostname:
                raise ConfigurationError((f"{key}: expected postgresql://USER@HOST:PORT/DATABASE",))
            node = _node_at(parts.hostname, reading, nodes)
            if ports.setdefault(node, port) != port:
                todo = "give it its own node, as in config/examples/postgres-single-host"
                reading.remark(key, f"{with_port(parts.hostname, port)} was skipped because {node} already has a server; {todo}")
            user = user or (unquote(parts.username) if parts.username else None)
    reading.put((*place, "members"), {node: {"port": port} for node, port in ports.items()})
    reading.put((*place, "witnesses"), [node for node in nodes if node not in ports] or None)
    reading.remark("DATABASE_PRIMARY_URL", f"applications keep connecting{f' as {user}' if user else ''}; quorate uses its own roles")


def _read_sentinel(settings: Settings, reading: Reading, nodes: dict[str, str]) -> None:
    place = ("groups", SENTINEL)
    sentinels: list[Value] = [with_port(*host_and_port(each, 26379)) for each in settings.texts("REDIS_SENTINEL_HOSTS")]
    reading.put((*place, "engine"), "sentinel")
    for each in settings.texts("REDIS_HOSTS") or settings.texts("REDIS_SENTINEL_HOSTS"):
        reading.put((*place, "members", _node_at(host_and_port(each, 0)[0], reading, nodes)), {})
    if not settings.has("REDIS_HOSTS"):
        reading.remark("REDIS_SENTINEL_HOSTS", "REDIS_HOSTS is not set, so a Redis server is assumed on each Sentinel host")
    reading.put((*place, "sentinel"), {"sentinels": sentinels, "master": settings.text("REDIS_MASTER_NAME") or "mymaster"})
    if password := settings.text("REDIS_SENTINEL_PASSWORD"):
        reading.put((*place, "sentinel", "password_file"), reading.keep_secret("sentinel.password", password))


def _read_times(settings: Settings, reading: Reading) -> None:
    ttl_s, every_s = (_duration_s(settings, key) for key in ("LEADER_ELECTION_TIMEOUT", "HEALTH_CHECK_INTERVAL"))
    if ttl_s is not None and not settings.has("DATABASE_PRIMARY_URL"):
        reading.remark("LEADER_ELECTION_TIMEOUT", "not used, because Sentinel keeps managing failover with its own timeouts")
    elif ttl_s is not None:
        reading.put(("groups", POSTGRES, "lease"), {"ttl": format_duration(ttl_s), "renew": format_duration(ttl_s / 5)})
    if every_s is not None:
        reading.put(("defaults", "every"), format_duration(every_s))


def _duration_s(settings: Settings, key: str) -> float | None:
    said = settings.text(key)
    if said is None:
        return None
    if not re.fullmatch(r"[0-9]+(\.[0-9]+)?", said):
        try:
            return parse_duration_s(said)
        except ValueError as error:
            raise ConfigurationError((f"{key}: {error}",)) from None
    return float(said) / 1000 if float(said) >= SHORTEST_IN_MS else float(said)
