"""Adds the checks for everything that `quorate init` found. Of this host it only inspects directories."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import cast

from agent.configuration import member_checks
from agent.configuration.member_checks import STORAGE, Checks, access_keys, liveness_and_deep, section_of
from agent.configuration.member_checks import Keys as CheckKeys
from agent.setup.draft import DEFAULT_PORTS, Draft, as_list, subsections
from agent.setup.import_result import Keys, Remark, host_and_port, to_name
from agent.setup.sentinel import SENTINEL_PORT


def add_checks(draft: Draft, node: str) -> None:
    """Add the standard checks to the draft configuration.

    `node` is the name of the local node. If the --answers file defines a check with the same name, its definition is kept.
    """
    for group in draft.groups().values():
        _choose_member_checks(group)
    derived = member_checks.derived_checks(_as_tree(draft.keys))
    added = {name: {**check, "mounted": True} if _tests_a_mount_point(check, node) else check for name, check in derived.items()}
    for name, group in draft.groups().items():
        if group["engine"] == "sentinel":
            for member in subsections(group, "members"):
                _add(added, f"{member}-{name}", member, _watched_redis_checks(draft, name, member, is_local=member == node))
            _add_sentinels(added, draft, name)
    for name, keys in draft.neighbours.items():
        if node in draft.nodes():
            _add(added, f"{node}-{name}", node, _neighbour_checks(_as_tree(keys)))
    for kind in subsections(draft.keys, "coordination").keys() & {"consul", "etcd"}:  # the URL, the token and TLS are the coordinator's
        added[kind] = {"type": kind, "level": "readiness", "severity": "warning", "every": "15s"}
    for name, check in added.items():
        if check != derived.get(name):
            subsections(draft.keys, "checks").setdefault(name, cast("Keys", check))


def _choose_member_checks(group: Keys) -> None:
    if group["engine"] in ("postgres", "redis"):
        has_separate_wal = any(_has_separate_wal(_data_dir(group, member)) for member in subsections(group, "members"))
        group.setdefault("member_checks", ["alive", "deep", "disk", *(["wal"] if has_separate_wal else [])])


def _tests_a_mount_point(check: CheckKeys, local_node: str) -> bool:
    """Mount points can be detected only on this host."""
    return check["on"] == [local_node] and "path" in check and os.path.ismount(str(check["path"]))


def _as_tree(keys: Keys) -> CheckKeys:
    return cast("CheckKeys", keys)


def _add(added: dict[str, CheckKeys], prefix: str, node: str, checks: Checks) -> None:
    member_checks.add_checks(added, to_name(prefix), node, checks)


def _member_keys(group: Keys, member: str) -> CheckKeys:
    return {**section_of(_as_tree(group), str(group["engine"])), **_as_tree(subsections(group, "members")[member])}


def _data_dir(group: Keys, member: str) -> Path:
    return Path(str(_member_keys(group, member).get("data_dir", "/")))


def _watched_redis_checks(draft: Draft, name: str, member: str, *, is_local: bool) -> Checks:
    """Yield the checks of a Redis that Sentinel fails over. They cannot be derived later, because the group has no login for it."""
    if name not in draft.redis_access:
        draft.remarks.append((name, Remark("checks", "none for the Redis servers; to add them, import sentinel.conf with --from")))
        return
    group = draft.groups()[name]
    keys = _member_keys(group, member)
    access = _as_tree(draft.redis_access[name])
    host = keys.get("address") or _as_tree(draft.nodes().get(member, {})).get("address", "127.0.0.1")
    login = access_keys(access, access.get("tls", keys.get("tls")))
    server: CheckKeys = {"type": "redis", "host": host, "port": keys.get("port", DEFAULT_PORTS["sentinel"]), **login}
    is_alone = len(subsections(group, "members")) == 1
    yield from liveness_and_deep(server, "critical" if is_alone else "warning", {"min_replicas": 0 if is_alone else 1})
    if "data_dir" in access:
        yield from _storage_checks(Path(str(access["data_dir"])), is_local=is_local)
    else:
        draft.remarks.append((name, Remark("checks", "none for disk space, because Redis is not running here; add storage checks")))


def _neighbour_checks(keys: CheckKeys) -> Checks:
    server = {key: value for key, value in keys.items() if key not in ("data_dir", "master")}
    if keys["type"] == "tcp":
        yield "alive", server
        return
    yield from liveness_and_deep(server, str(keys["severity"]), {"master": keys["master"]} if "master" in keys else {})
    if "data_dir" in keys:
        yield from _storage_checks(Path(str(keys["data_dir"])), is_local=True)


def _add_sentinels(added: dict[str, CheckKeys], draft: Draft, name: str) -> None:
    """Add checks for each Sentinel. A dead Sentinel is a warning, and one that reports its master as down is critical."""
    group = draft.groups()[name]
    section = section_of(_as_tree(group), "sentinel")
    node_at = {keys.get("address"): node for node, keys in reversed(draft.nodes().items())}
    for number, address in enumerate(as_list(cast("Keys", section), "sentinels"), 1):
        host, port = host_and_port(str(address), SENTINEL_PORT, f"groups.{name}.sentinel.sentinels")
        server: CheckKeys = {"type": "sentinel", "host": host, "port": port, **access_keys(section, section.get("tls"))}
        checks = liveness_and_deep(server, "warning", {"master": section.get("master", "mymaster"), "severity": "critical"})
        _add(added, f"{name}-sentinel{number}", node_at.get(host) or next(iter(subsections(group, "members"))), checks)


def _has_separate_wal(data_dir: Path) -> bool:
    with contextlib.suppress(OSError):
        return (data_dir / "pg_wal").stat().st_dev != data_dir.stat().st_dev
    return False


def _storage_checks(data_dir: Path, *, is_local: bool) -> Checks:
    """Yield the storage checks for a data directory, and for its WAL if that is on another file system."""
    paths = {"disk": data_dir, "wal": data_dir / "pg_wal"} if _has_separate_wal(data_dir) else {"disk": data_dir}
    for suffix, path in paths.items():
        yield suffix, {**STORAGE, "path": str(path), "mounted": is_local and os.path.ismount(path)}
