"""Finds server settings that need a restart, or that differ between members. Neither makes a member unhealthy."""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.settings import DIGEST_PREFIX
from agent.decision.view import Inventory, View
from agent.toolkit.instant import Instant

REPORT_PERIODS = 3
"""How many renewal intervals it takes until every agent knows the inventory that a member has just read."""
MAX_DETAILED = 5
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


def setting_warnings(group: str, members: Mapping[str, Inventory]) -> tuple[str, ...]:
    """Return a message for each member that needs a restart, and for each of the first few settings that differ."""
    warnings = [f"{node} {inventory.settings_warning}" for node, inventory in members.items() if inventory.settings_warning]
    reasons = {node: restart_reason(inventory) for node, inventory in members.items() if inventory.needs_restart}
    for reason in dict.fromkeys(reasons.values()):
        nodes = [node for node in reasons if reasons[node] == reason]
        verb = "needs" if len(nodes) == 1 else "need"
        warnings.append(f"{', '.join(nodes)} {verb} a restart to apply {reason}. Run `quorate restart {group} --pending`")
    differing = differing_settings(members)
    names = list(differing)
    warnings += [f"{name} differs between members ({_format_values(differing[name])})" for name in names[:MAX_DETAILED]]
    if names[MAX_DETAILED:]:
        warnings.append(f"more settings differ between members: {', '.join(names[MAX_DETAILED:])}")
    digests = {node: inventory.settings_digest for node, inventory in members.items() if inventory.settings_digest}
    if not names and len(set(digests.values())) > 1:
        warnings.append(
            f"settings differ between members ({_format_values({node: DIGEST_PREFIX + digest for node, digest in digests.items()})})"
        )
    return tuple(warnings)


def _format_values(by_node: Mapping[str, str]) -> str:
    """Format a setting's values like `pg1, pg2: 4MB; pg3: default`. Digests are shown as `value 1`, `value 2`."""
    nodes = {value: ", ".join(node for node in by_node if by_node[node] == value) for value in by_node.values()}
    hidden = [value for value in nodes if value.startswith(DIGEST_PREFIX)]
    return "; ".join(
        f"{node_names}: {f'value {hidden.index(value) + 1}' if value in hidden else value}" for value, node_names in nodes.items()
    )
