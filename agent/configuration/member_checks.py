"""Derives the checks of each database member from a group's `member_checks`, so that a new member needs none written. Pure.

No check expects a role, so all stay correct after a failover, and no group refers to one, so none can cause a failover.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterator, Mapping
from pathlib import PurePosixPath

lazy from psycopg.conninfo import make_conninfo

from agent.configuration.engine_section import merged_section
from agent.configuration.model import Group, Node
from agent.configuration.parsing.document import Tree
from agent.configuration.parsing.validation import Section, validate

Keys = dict[str, Tree]
Checks = Iterator[tuple[str, Keys]]
"""Yields the suffix of each check's name, and the check's keys."""

ALIVE: Keys = {"level": "liveness", "every": "1s", "fall": 1}
DEEP: Keys = {"level": "deep", "every": "15s", "timeout": "5s", "fall": 2}
STORAGE: Keys = {"type": "storage", "level": "deep", "every": "1m", "timeout": "10s", "fall": 2, "writes": False, "severity": "critical"}
SLOW_QUERY = "10m"
"""Long enough that ordinary reports and maintenance raise no alert."""
MAX_PREFIX_LENGTH = 63 - len("-999-alive")
_PORTS = {"postgres": 5432, "redis": 6379}
_TLS_FILES = {"sslrootcert": "ca", "sslcert": "cert", "sslkey": "key"}


def with_member_checks(values: Keys) -> Keys:
    """Return the file's values with the derived checks. A check that is written under the same name takes precedence."""
    written = values.get("checks", {})
    if not isinstance(written, dict):
        return values
    checks: Keys = {**derived_checks(values), **copy.deepcopy(written)}
    for _, _, member, keys in _members(values):
        _tolerate_missing_data(checks, member, keys)
    return {**values, "checks": checks} if checks else values


def derived_checks(values: Mapping[str, Tree]) -> dict[str, Keys]:
    """Return the checks by name. An invalid member gets none, so that its mistake is reported once."""
    checks: dict[str, Keys] = {}
    for name, group, member, keys in _members(values):
        node = section_of(section_of(values, "nodes"), member)
        if "member_checks" in group and member in section_of(values, "nodes") and (kinds := _valid_kinds(name, group, member, node)):
            all_checks = _checks_of(str(group["engine"]), keys, node, is_alone=len(section_of(group, "members")) == 1)
            add_checks(checks, f"{member}-{name}", member, ((suffix, check) for suffix, check in all_checks if suffix in kinds))
    return checks


def _members(values: Mapping[str, Tree]) -> Iterator[tuple[str, Keys, str, Keys]]:
    """Yield the group's name and keys, and the member's name and engine settings, for each member of a Postgres or Redis group."""
    groups = section_of(values, "groups")
    for name in groups:
        group = section_of(groups, name)
        members = section_of(group, "members")
        for member in members if str(group.get("engine")) in _PORTS else ():
            yield name, group, member, {**section_of(group, str(group["engine"])), **section_of(members, member)}


def _valid_kinds(name: str, keys: Keys, member: str, node: Keys) -> Collection[str]:
    group = validate(Group, keys, Section({})).model
    if group is None or member not in group.members or validate(Node, node, Section({})).problems:
        return ()
    return () if merged_section(group, member, name, {}).problems else group.member_checks


def _checks_of(engine: str, keys: Keys, node: Keys, *, is_alone: bool) -> Checks:
    """With several members, a failure is only a warning, because the group's own alerts page for a write outage."""
    host = keys.get("address") or node.get("address", "127.0.0.1")  # the server may listen on no other, as under Patroni
    port = keys.get("port", _PORTS[engine])
    login = section_of(keys, "monitor")
    severity = "critical" if is_alone else "warning"
    if engine == "postgres":
        password = {key: value for key, value in login.items() if key != "user"}
        server: Keys = {"type": "postgres", "dsn": f"host={host} port={port} {_dsn_parameters(login, keys)}", **password}
        yield from liveness_and_deep(server, severity, {"min_standbys": 0 if is_alone else 1, "slow_after": SLOW_QUERY})
    else:
        server = {"type": "redis", "host": host, "port": port, **access_keys(login, keys.get("tls"))}
        yield from liveness_and_deep(server, severity, {"min_replicas": 0 if is_alone else 1})
    yield "disk", {**STORAGE, "path": keys["data_dir"], "mounted": False}
    if engine == "postgres":  # pg_wal exists on every member, even if it is a link to a different location on each
        yield "wal", {**STORAGE, "path": f"{keys['data_dir']}/pg_wal", "mounted": False}


def _tolerate_missing_data(checks: Keys, member: str, keys: Keys) -> None:
    """A member has no data directory until it has been copied, and its group reports one that is lost."""
    data_dir = PurePosixPath(str(keys.get("data_dir")))
    for check in checks.values():
        if not isinstance(check, dict) or check.get("type") != "storage" or not isinstance(nodes := check.get("on"), list):
            continue
        if member in nodes and PurePosixPath(str(check.get("path"))) in (data_dir, data_dir / "pg_wal"):
            check.setdefault("must_exist", False)


def add_checks(added: dict[str, Keys], prefix: str, node: str, checks: Checks) -> None:
    """Add the checks of one server under unique names. Its deep check is skipped while it is down, so that an outage is reported once."""
    base = prefix = prefix[:MAX_PREFIX_LENGTH]
    number = 1
    while any(f"{prefix}-{suffix}" in added for suffix in ("alive", "deep", "disk", "wal")):
        number += 1
        prefix = f"{base}-{number}"
    for suffix, check in checks:
        requires: Keys = {"requires": [f"{prefix}-alive"]} if suffix == "deep" and f"{prefix}-alive" in added else {}
        added[f"{prefix}-{suffix}"] = {**check, "on": [node], **requires}


def liveness_and_deep(server: Keys, severity: str, deep: Keys) -> Checks:
    yield "alive", {**server, **ALIVE, "severity": severity}
    yield "deep", {**server, **DEEP, "severity": severity, **deep}


def section_of(keys: Mapping[str, Tree], name: str) -> Keys:
    value = keys.get(name)
    return value if isinstance(value, dict) else {}


def access_keys(login: Keys, tls: Tree) -> Keys:
    """Return the credentials and TLS keys of a Redis or Sentinel check. A check accepts a user only with a password."""
    has_password = login.keys() & {"password", "password_file"}
    keys = {key: login[key] for key in ("user", "password", "password_file") if key in login} if has_password else {}
    return keys | ({"tls": True, **tls} if isinstance(tls, dict) else {})


def _dsn_parameters(login: Keys, keys: Keys) -> str:
    """Return the part of a connection string that has the user, the database and the postgres.tls settings."""
    parameters = {"user": str(login.get("user", "quorate")), "dbname": str(keys.get("database", "postgres"))}
    if isinstance(tls := keys.get("tls"), dict):
        parameters["sslmode"] = str(tls.get("mode", "verify-full"))
        parameters |= {parameter: str(tls[key]) for parameter, key in _TLS_FILES.items() if key in tls}
    return make_conninfo("", **parameters)
