"""Adds the checks for everything that `quorate init` found. Of this host it only inspects directories.

No check expects a role, so all stay correct after a failover, and no group refers to one, so none can cause a failover.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from psycopg.conninfo import make_conninfo

from agent.setup.draft import DEFAULT_PORTS, Draft, as_list, subsections
from agent.setup.import_result import MAX_NAME_LENGTH, Keys, Remark, Value, host_and_port, to_name
from agent.setup.postgres_safety import TLS_FILES
from agent.setup.sentinel import SENTINEL_PORT

ALIVE: Keys = {"level": "liveness", "every": "1s", "fall": 1}
DEEP: Keys = {"level": "deep", "every": "15s", "timeout": "5s", "fall": 2}
STORAGE: Keys = {"type": "storage", "level": "deep", "every": "1m", "timeout": "10s", "fall": 2, "writes": False}
SLOW_QUERY = "10m"
"""Long enough that ordinary reports and maintenance raise no alert."""
LOGIN_KEYS = ("user", "password", "password_file")

Checks = Iterator[tuple[str, Keys]]
"""Yields the suffix of each check's name, and the check's keys."""


def add_checks(draft: Draft, node: str) -> None:
    """Add the standard checks to the draft configuration.

    `node` is the name of the local node. If the --answers file defines a check with the same name, its definition is kept.
    """
    added: dict[str, Keys] = {}
    for name, group in draft.groups().items():
        if group["engine"] in DEFAULT_PORTS:
            for member in subsections(group, "members"):
                _add_checks(added, f"{member}-{name}", member, _member_checks(draft, name, member, is_local=member == node))
        if group["engine"] == "sentinel":
            _add_sentinels(added, draft, name)
    for name, keys in draft.neighbours.items():
        if node in draft.nodes():
            _add_checks(added, f"{node}-{name}", node, _neighbour_checks(keys))
    for kind in subsections(draft.keys, "coordination").keys() & {"consul", "etcd"}:  # the URL, the token and TLS are the coordinator's
        added[kind] = {"type": kind, "level": "readiness", "severity": "warning", "every": "15s"}
    for name, check in added.items():
        subsections(draft.keys, "checks").setdefault(name, check)


def _add_checks(added: dict[str, Keys], prefix: str, node: str, checks: Checks) -> None:
    """Add the checks of one server under unique names.

    Its deep check is skipped while the server is down, so that the outage is reported once.
    """
    base = prefix = to_name(prefix)[: MAX_NAME_LENGTH - len("-999-alive")]
    number = 1
    while f"{prefix}-alive" in added or f"{prefix}-disk" in added:
        number += 1
        prefix = f"{base}-{number}"
    for suffix, check in checks:
        requires: Keys = {"requires": [f"{prefix}-alive"]} if suffix == "deep" else {}
        added[f"{prefix}-{suffix}"] = {**check, "on": [node], **requires}


def _member_checks(draft: Draft, name: str, member: str, *, is_local: bool) -> Checks:
    """Yield the checks of one member.

    With several members, a failure is only a warning, because the group's own alerts page for a write outage.
    """
    group = draft.groups()[name]
    engine = str(group["engine"])
    members = subsections(group, "members")
    keys: Keys = {**_section(group, engine), **members[member]}
    # The node's own address, because the server may listen on no other, as under Patroni.
    host = keys.get("address") or draft.nodes().get(member, {}).get("address", "127.0.0.1")
    port = keys.get("port", DEFAULT_PORTS[engine])
    severity = "critical" if len(members) == 1 else "warning"
    standbys = 0 if len(members) == 1 else 1
    if engine == "postgres":
        login = _section(keys, "monitor")
        dsn = f"host={host} port={port} {_dsn_parameters(login, keys)}"
        password = {key: value for key, value in login.items() if key != "user"}
        yield from _liveness_and_deep(
            {"type": "postgres", "dsn": dsn, **password}, severity, {"min_standbys": standbys, "slow_after": SLOW_QUERY}
        )
    else:
        if engine == "sentinel":
            if name not in draft.redis_access:
                draft.remarks.append((name, Remark("checks", "none for the Redis servers; to add them, import sentinel.conf with --from")))
                return
            access = draft.redis_access[name]
            keys = {"monitor": access, **({"tls": keys["tls"]} if "tls" in keys else {}), **access}
        server: Keys = {"type": "redis", "host": host, "port": port, **_access_keys(_section(keys, "monitor"), keys.get("tls"))}
        yield from _liveness_and_deep(server, severity, {"min_replicas": standbys})
    if "data_dir" in keys:
        yield from _storage_checks(Path(str(keys["data_dir"])), is_local=is_local)
    elif engine == "sentinel":
        draft.remarks.append((name, Remark("checks", "none for disk space, because Redis is not running here; add storage checks")))


def _neighbour_checks(keys: Keys) -> Checks:
    server = {key: value for key, value in keys.items() if key not in ("data_dir", "master")}
    if keys["type"] == "tcp":
        yield "alive", server
        return
    yield from _liveness_and_deep(server, str(keys["severity"]), {"master": keys["master"]} if "master" in keys else {})
    if "data_dir" in keys:
        yield from _storage_checks(Path(str(keys["data_dir"])), is_local=True)


def _add_sentinels(added: dict[str, Keys], draft: Draft, name: str) -> None:
    """Add checks for each Sentinel. A dead Sentinel is a warning, and one that reports its master as down is critical."""
    group = draft.groups()[name]
    section = _section(group, "sentinel")
    node_at = {keys.get("address"): node for node, keys in reversed(draft.nodes().items())}
    for number, address in enumerate(as_list(section, "sentinels"), 1):
        host, port = host_and_port(str(address), SENTINEL_PORT, f"groups.{name}.sentinel.sentinels")
        server: Keys = {"type": "sentinel", "host": host, "port": port, **_access_keys(section, section.get("tls"))}
        checks = _liveness_and_deep(server, "warning", {"master": section.get("master", "mymaster"), "severity": "critical"})
        _add_checks(added, f"{name}-sentinel{number}", node_at.get(host) or next(iter(subsections(group, "members"))), checks)


def _liveness_and_deep(server: Keys, severity: str, deep: Keys) -> Checks:
    yield "alive", {**server, **ALIVE, "severity": severity}
    yield "deep", {**server, **DEEP, "severity": severity, **deep}


def _storage_checks(data_dir: Path, *, is_local: bool) -> Checks:
    """Yield the storage checks for a data directory, and for its WAL if that is on another file system.

    Mount points can be detected only on this host. The WAL check uses the path pg_wal, which exists on every member even if it is a link to
    a different location on each.
    """
    paths = {"disk": data_dir}
    with contextlib.suppress(OSError):
        if (data_dir / "pg_wal").stat().st_dev != data_dir.stat().st_dev:
            paths["wal"] = data_dir / "pg_wal"
    for suffix, path in paths.items():
        yield suffix, {**STORAGE, "path": str(path), "mounted": is_local and os.path.ismount(path), "severity": "critical"}


def _section(keys: Keys, name: str) -> Keys:
    value = keys.get(name)
    return value if isinstance(value, dict) else {}


def _access_keys(login: Keys, tls: Value | None) -> Keys:
    """Return the credentials and TLS keys of a Redis or Sentinel check. A check accepts a user only with a password."""
    keys = {key: login[key] for key in LOGIN_KEYS if key in login} if login.keys() & {"password", "password_file"} else {}
    return keys | ({"tls": True, **tls} if isinstance(tls, dict) else {})


def _dsn_parameters(login: Keys, keys: Keys) -> str:
    """Return the part of a connection string that has the user, the database and the postgres.tls settings."""
    parameters = {"user": str(login.get("user", "quorate")), "dbname": str(keys.get("database", "postgres"))}
    if isinstance(tls := keys.get("tls"), dict):
        parameters["sslmode"] = str(tls.get("mode", "verify-full"))
        parameters |= {parameter: str(tls[key]) for parameter, key in TLS_FILES.items() if key in tls}
    return make_conninfo("", **parameters)
