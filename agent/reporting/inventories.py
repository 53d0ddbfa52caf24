"""Reads the inventories that the members report. No I/O is done."""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.view import Inventory, View
from agent.toolkit.instant import Instant

REPORT_PERIODS = 3
"""How many renewal intervals it takes until every agent knows the inventory that a member has just read."""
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
