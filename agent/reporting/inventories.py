"""Compares the settings, ACL users and modules that the members report. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.view import Inventory, RedisAccess, View
from agent.toolkit.instant import Instant

REPORT_PERIODS = 3
"""How many renewal intervals it takes until every agent knows the inventory that a member has just read."""
MAX_NAMES = 5
DEFAULT = "default"


def inventories(view: View, now: Instant) -> Mapping[str, Inventory]:
    """Return the inventories of the members whose agents are reachable, by name."""
    return {
        name: member.inventory
        for name, member in sorted(view.members.items())
        if name in view.group.members and member.inventory is not None and is_fresh(member, view.group.renew_s, now)
    }


def differing_settings(members: Mapping[str, Inventory]) -> Mapping[str, Mapping[str, str]]:
    """Return, for each setting that differs, its value on each member that lists its settings."""
    listed = {node: dict(inventory.settings) for node, inventory in members.items() if inventory.settings is not None}
    names = sorted({name for settings in listed.values() for name in settings})
    values = {name: {node: settings.get(name, DEFAULT) for node, settings in listed.items()} for name in names}
    return {name: by_node for name, by_node in values.items() if len(set(by_node.values())) > 1}


def restart_reason(inventory: Inventory) -> str:
    """Return what a restart of the member would apply."""
    return ", ".join((*inventory.pending_restart, *(["the newly installed version"] if inventory.has_old_binary else [])))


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


def different_modules(leader: str, primary: RedisAccess, name: str, replica: RedisAccess) -> str:
    if primary.modules is None or replica.modules is None:
        return ""
    return _format_findings(_only_on_one(leader, set(primary.modules), name, set(replica.modules)))


def _only_on_one(leader: str, on_primary: set[str], replica: str, on_replica: set[str]) -> dict[str, set[str]]:
    return {f"only on {leader}": on_primary - on_replica, f"only on {replica}": on_replica - on_primary}


def _format_findings(findings: Mapping[str, set[str]]) -> str:
    return "; ".join(f"{label}: {_format_names(names)}" for label, names in findings.items() if names)


def _format_names(names: set[str]) -> str:
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(sorted(names)[:MAX_NAMES]) + more
