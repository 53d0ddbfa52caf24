"""Finds and cross-checks the `discovery` settings of Redis groups. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.engine_section import merged_section
from agent.configuration.model import Configuration, Group
from agent.configuration.parsing.document import Problem
from agent.configuration.sections.instances import Discovery, Redis

KEY = "discovery"
SHARED_BY_A_PORT = ("listen", "user", "password", "password_file", "tls", "max_connections")


def discovery_of(group: Group, node: str) -> Discovery | None:
    """Return the settings of a member or witness, or None if it has none or they are invalid. A witness has those of the group."""
    if group.engine != "redis":
        return None
    if node in group.witnesses:
        node = next((name for name, member in group.members.items() if KEY not in member.extra_values), "")
    instance = merged_section(group, node, "", {}).model if node in group.members else None
    return instance.discovery if isinstance(instance, Redis) else None


def discovery_problems(configuration: Configuration) -> Iterator[Problem]:
    """Yield an error for each group that cannot share its port with an earlier group, or with another node of its host."""
    by_port: dict[tuple[str, int], list[tuple[str, str, Discovery]]] = {}
    for name, group in configuration.groups.items():
        sentences = []
        for node in (*group.members, *group.witnesses):
            settings = discovery_of(group, node)
            if settings is not None and node in configuration.nodes:
                others = by_port.setdefault((configuration.nodes[node].address.lower(), settings.port), [])
                sentences += [_conflict(node, settings, *other) for other in others]
                others.append((name, node, settings))
        if sentence := next(filter(None, sentences), ""):
            yield Problem(("groups", name, "redis", KEY), sentence, (("groups",), ("nodes",)))


def _conflict(node: str, settings: Discovery, other_group: str, other_node: str, other: Discovery) -> str:
    if other_node != node:
        return f"{other_node} and {node} are on one host and use port {settings.port}; give each member its own `discovery`"
    if other.master == settings.master:
        return f"group {other_group} has the same master name on port {settings.port}; give each group its own"
    if different := [key for key in SHARED_BY_A_PORT if getattr(settings, key) != getattr(other, key)]:
        return f"group {other_group} uses port {settings.port} with another `{different[0]}`; use the same, or another port"
    return ""
