"""Finds ACL users and modules that differ between a Redis primary and its replicas. Redis replicates neither. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from agent.decision.view import RedisAccess

MAX_NAMES = 5


def access_warnings(leader: str, primary: RedisAccess, replicas: Mapping[str, RedisAccess]) -> Iterator[str]:
    """Yield a warning for each Redis replica whose ACL users or modules differ from the primary's.

    A warning is also yielded if the users, passwords or modules cannot be compared.
    """
    if not replicas:
        return
    members = {leader: primary, **replicas}
    if unread := [name for name, access in members.items() if access.problem]:
        first = members[unread[0]]
        subject = "ACL users and modules" if first.modules is None else "ACL users"
        yield f"cannot compare the {subject} of {', '.join(unread)} ({first.problem}). quorate's login on Redis needs +info and +acl|list"
    keys = {access.key_id for access in members.values() if access.key_id is not None}
    if "" in keys or len(keys) > 1:
        yield "cannot compare the passwords of ACL users. Set api.peer_key_file to the same key on every member"
    for name, replica in replicas.items():
        if differences := different_users(leader, primary, name, replica):
            yield f"ACL users differ between {leader} and {name} ({differences}). Clients may be rejected if {name} is promoted"
        if primary.modules is not None and replica.modules is not None and primary.modules != replica.modules:
            differences = _format_findings(_only_on_one(leader, set(primary.modules), name, set(replica.modules)))
            yield f"modules differ between {leader} and {name} ({differences}). Commands or replication may fail if {name} is promoted"


def different_users(leader: str, primary: RedisAccess, name: str, replica: RedisAccess) -> str:
    """Describe how the users of two members differ. Return an empty string if they do not, or cannot be compared."""
    if primary.problem or replica.problem or primary.digest == replica.digest:
        return ""
    is_comparable = primary.key_id == replica.key_id or None in (primary.key_id, replica.key_id)
    if primary.users is None or replica.users is None:
        return "compare ACL LIST on both" if is_comparable else ""
    on_primary = {user.name: user for user in primary.users}
    on_replica = {user.name: user for user in replica.users}
    common = on_primary.keys() & on_replica.keys()
    findings = _only_on_one(leader, set(on_primary), name, set(on_replica))
    findings["different passwords"] = {
        user for user in common if is_comparable and on_primary[user].login_digest != on_replica[user].login_digest
    }
    findings["different rules"] = {user for user in common if on_primary[user].rules_digest != on_replica[user].rules_digest}
    return _format_findings(findings)


def _only_on_one(leader: str, on_primary: set[str], replica: str, on_replica: set[str]) -> dict[str, set[str]]:
    return {f"only on {leader}": on_primary - on_replica, f"only on {replica}": on_replica - on_primary}


def _format_findings(findings: Mapping[str, set[str]]) -> str:
    return "; ".join(f"{label}: {_format_names(names)}" for label, names in findings.items() if names)


def _format_names(names: set[str]) -> str:
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(sorted(names)[:MAX_NAMES]) + more
