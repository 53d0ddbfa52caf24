"""Resolves the sites and nodes that an operator names in `--site` and `--assume-down`. Pure."""

from __future__ import annotations

from collections.abc import Collection

from agent.configuration.model import Configuration
from agent.configuration.wording import nearest
from agent.toolkit.errors import UsageError


def groups_for_site(configuration: Configuration, site: str, group: str | None = None) -> tuple[str, ...]:
    """Return the groups that `--site` acts on: all that have `sites`, or the named one.

    Raises UsageError unless each of them has a member in that site.
    """
    if group is not None and group not in configuration.groups:
        known = ", ".join(sorted(configuration.groups)) or "none"
        raise UsageError(f"unknown group {group}{nearest(group, configuration.groups)}; configured: {known}")
    names = tuple(name for name, each in sorted(configuration.groups.items()) if each.sites is not None and group in (None, name))
    if not names:
        subject = "no group has" if group is None else f"group {group} does not have"
        raise UsageError(f"--site does not apply, because {subject} the key sites. See docs/regions.md")
    sites = _sites(configuration)
    if site not in sites:
        raise UsageError(f"unknown site {site}{nearest(site, sites)}; configured: {', '.join(sites)}")
    absent = [name for name in names if not nodes_named(configuration, (site,)) & configuration.groups[name].members.keys()]
    if absent:
        hint = ". To move another group, name it" * (len(absent) < len(names))
        raise UsageError(f"site {site} has no member of {', '.join(absent)}{hint}")
    return names


def nodes_named(configuration: Configuration, names: Collection[str]) -> set[str]:
    """Return the nodes that have these names or are in these sites. Raises UsageError for an unknown name."""
    sites = _sites(configuration)
    nodes = sorted(configuration.nodes)
    for name in names:
        if name not in (*sites, *nodes):
            known = f"sites: {', '.join(sites)}; nodes: {', '.join(nodes)}"
            raise UsageError(f"unknown site or node {name}{nearest(name, (*sites, *nodes))}; {known}")
    return {name for name, node in configuration.nodes.items() if name in names or node.site in names}


def _sites(configuration: Configuration) -> list[str]:
    return sorted({node.site for node in configuration.nodes.values() if node.site is not None})
