"""Imports the environment variables of container stacks with failover: HA_*, DATABASE_*, REDIS_* and a few others."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from urllib.parse import parse_qs, urlsplit

from agent.setup.import_result import ImportResult, ThisHost, Value, host_and_port, host_of, to_name
from agent.setup.placeholders import resolve_placeholders
from agent.setup.postgres_safety import POSTGRES_PORT, put_tls
from agent.setup.sentinel import SENTINEL_PORT
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import with_port
from agent.toolkit.units import format_duration, parse_duration_s

POSTGRES = "postgres"
SENTINEL = "redis"
"""The group names to use, because no variable provides them."""
SERVICES = ("DATABASE_PRIMARY_URL", "REDIS_SENTINEL_HOSTS")
MASTER_NAMES = ("REDIS_MASTER_NAME", "REDIS_SENTINEL_MASTER_NAME", "REDIS_SENTINEL_MASTER", "REDIS_SENTINEL_SERVICE", "REDIS_MASTER_SET")
REDIS_PORT = 6379
MIN_MILLISECONDS_VALUE = 500
"""A number without a unit is in milliseconds if it is at least this large, and otherwise in seconds."""


def read(settings: Settings, reading: ImportResult, host: ThisHost) -> None:
    """Import the variables. Raises ConfigurationError with one line."""
    local_node = to_name(settings.text("HA_NODE_ID") or host.name)
    hosts = _read_nodes(settings, reading)
    if hosts and local_node not in hosts:
        reading.remark("HA_NODE_ID", f"{local_node} is not in HA_CLUSTER_NODES; start this agent with --node and one of the listed names")
    if settings.verbatim("DATABASE_PRIMARY_URL"):
        _read_postgres(settings, reading, hosts)
    if settings.texts("REDIS_SENTINEL_HOSTS"):
        _read_sentinel(settings, reading, hosts)
    if not reading.keys.get("groups"):
        raise ConfigurationError((f"neither {' nor '.join(SERVICES)} is set, so there is no service to fail over",))
    _read_timing(settings, reading)
    tls = [name for name in settings.unread() if re.match("(?:REDIS|DATABASE|PG).*(?:TLS|SSL)", name, re.IGNORECASE)]
    settings.skip_if_off(*tls[:100])
    reading.report_unread(settings, {}, dict.fromkeys(tls, "not imported; if the servers use TLS, set postgres.tls or sentinel.tls"))


def _read_nodes(settings: Settings, reading: ImportResult) -> dict[str, str]:
    """Add the nodes and return their hosts by name. Each is written as NAME=HOST, NAME@HOST, NAME:HOST or HOST, with an optional port."""
    hosts = {}
    for entry in dict.fromkeys(settings.texts("HA_CLUSTER_NODES")):
        match = re.fullmatch(r"([A-Za-z0-9][\w.-]*+)[=@](.+)", entry) or re.fullmatch(
            r"([A-Za-z][\w-]*+):(?![0-9]++$)([^:]++(?::[0-9]++)?)", entry
        )
        host, _ = host_and_port(match[2] if match else entry, 0, "HA_CLUSTER_NODES")
        hosts[reading.new_entry("nodes", match[1] if match else host, {"address": host})] = host
    return hosts


def _add_members(reading: ImportResult, group: str, servers: Iterable[tuple[str, int]], hosts: Mapping[str, str]) -> None:
    """Add a member for each server. A server's host may be written as the name of its node."""
    reading.add_members(group, [(hosts.get(host, host), port) for host, port in servers], {})


def _read_postgres(settings: Settings, reading: ImportResult, hosts: Mapping[str, str]) -> None:
    reading.put(("groups", POSTGRES, "engine"), "postgres")
    servers = []
    connections = {}
    for key in ("DATABASE_PRIMARY_URL", "DATABASE_REPLICA_URL"):
        for url in re.sub(r"[,;](?=\s*+postgres)", " ", settings.verbatim(key) or "", flags=re.IGNORECASE).split():
            try:
                parts = urlsplit(resolve_placeholders(re.sub(r"^([^/]*+//)[^/]*@", r"\1", url), key))
                port = parts.port or POSTGRES_PORT
            except ValueError:  # its message may contain a part of the password
                parts = urlsplit("")
                port = 0
            if parts.scheme not in ("postgres", "postgresql") or not parts.hostname:
                raise settings.error(key, "expected postgresql://USER@HOST:PORT/DATABASE, with one host")
            servers.append((host_of(parts.hostname, key), port))
            # A client certificate identifies the application, so quorate does not use it.
            connections[key] = {name: values[-1] for name, values in parse_qs(parts.query).items() if name not in ("sslcert", "sslkey")}
    _add_members(reading, POSTGRES, servers, hosts)
    put_tls(reading, POSTGRES, connections)
    members = {hosts.get(host, host) for host, _ in servers}
    reading.put(("groups", POSTGRES, "witnesses"), [node for node, host in hosts.items() if host not in members] or None)
    reading.remark("DATABASE_PRIMARY_URL", "applications keep their own credentials; quorate uses its own roles")


def _read_sentinel(settings: Settings, reading: ImportResult, hosts: Mapping[str, str]) -> None:
    reading.put(("groups", SENTINEL, "engine"), "sentinel")
    sentinels = [host_and_port(entry, SENTINEL_PORT, "REDIS_SENTINEL_HOSTS") for entry in settings.texts("REDIS_SENTINEL_HOSTS")]
    servers = [host_and_port(entry, REDIS_PORT, "REDIS_HOSTS") for entry in settings.texts("REDIS_HOSTS")]
    _add_members(reading, SENTINEL, servers or [(host, REDIS_PORT) for host, _ in sentinels], hosts)
    if not servers:
        reading.remark("REDIS_SENTINEL_HOSTS", "REDIS_HOSTS is not set, so a Redis server is assumed on each Sentinel host")
    master = next((name for key in MASTER_NAMES if (name := settings.text(key))), None)
    if master is None:
        reading.warn(MASTER_NAMES[0], "not set, so the master's name is assumed to be mymaster; check sentinel.master")
    addresses: list[Value] = [with_port(*entry) for entry in dict.fromkeys(sentinels)]
    password = reading.password("sentinel", settings.verbatim("REDIS_SENTINEL_PASSWORD"))
    reading.put(("groups", SENTINEL, "sentinel"), {"sentinels": addresses, "master": master or "mymaster", **password})
    reading.put(("groups", SENTINEL, "sentinel", "user"), settings.text("REDIS_SENTINEL_USERNAME"))
    reading.put(("groups", SENTINEL, "sentinel", "password_file"), None if password else settings.text("REDIS_SENTINEL_PASSWORD_FILE"))


def _read_timing(settings: Settings, reading: ImportResult) -> None:
    ttl_s, every_s = (_duration_s(settings, key) for key in ("LEADER_ELECTION_TIMEOUT", "HEALTH_CHECK_INTERVAL"))
    if ttl_s is not None and not settings.verbatim("DATABASE_PRIMARY_URL"):
        reading.remark("LEADER_ELECTION_TIMEOUT", "not used, because Sentinel keeps managing failover with its own timeouts")
    elif ttl_s is not None:
        reading.put_lease(POSTGRES, "LEADER_ELECTION_TIMEOUT", ttl_s, round(ttl_s / 5, 3))
    if every_s is not None:
        reading.put(("defaults", "every"), format_duration(every_s))


def _duration_s(settings: Settings, key: str) -> float | None:
    text = settings.text(key)
    if text is None:
        return None
    if re.fullmatch(r"[0-9]+(\.[0-9]+)?", text):
        text += "ms" if float(text) >= MIN_MILLISECONDS_VALUE else "s"
    try:
        return parse_duration_s(text.lower())
    except ValueError as error:
        raise settings.error(key, str(error)) from None
