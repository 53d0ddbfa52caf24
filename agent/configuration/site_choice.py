"""Resolves the sites and nodes that an operator names in `--site` and `--assume-down`. Pure."""

from __future__ import annotations

from collections.abc import Collection

from agent.configuration.model import Configuration
from agent.configuration.parsing.error_messages import did_you_mean
from agent.toolkit.errors import UsageError


def groups_for_site(configuration: Configuration, site: str, group: str | None = None) -> tuple[str, ...]:
    """Return the groups that `--site` acts on: all that have `sites`, or the named one.

    Raises UsageError unless each of them has a member in that site.
    """
    if group is not None and group not in configuration.groups:
        configured = ", ".join(sorted(configuration.groups)) or "none"
        raise UsageError(f"unknown group {group}{did_you_mean(group, configuration.groups)}; configured: {configured}")
    names = tuple(name for name, settings in sorted(configuration.groups.items()) if settings.sites is not None and group in (None, name))
    if not names:
        subject = "no group has" if group is None else f"group {group} does not have"
        raise UsageError(f"--site does not apply, because {subject} the key sites. See docs/regions.md")
    sites = _sites(configuration)
    if site not in sites:
        raise UsageError(f"unknown site {site}{did_you_mean(site, sites)}; configured: {', '.join(sites)}")
    without_member = [name for name in names if not nodes_named(configuration, (site,)) & configuration.groups[name].members.keys()]
    if without_member:
        hint = ". To move another group, name it" * (len(without_member) < len(names))
        raise UsageError(f"site {site} has no member of {', '.join(without_member)}{hint}")
    return names


def nodes_named(configuration: Configuration, names: Collection[str]) -> set[str]:
    """Return the nodes that have these names or are in these sites. Raises UsageError for an unknown name."""
    sites = _sites(configuration)
    nodes = sorted(configuration.nodes)
    for name in names:
        if name not in (*sites, *nodes):
            configured = f"sites: {', '.join(sites)}; nodes: {', '.join(nodes)}"
            raise UsageError(f"unknown site or node {name}{did_you_mean(name, (*sites, *nodes))}; {configured}")
    return {name for name, node in configuration.nodes.items() if name in names or node.site in names}


def _sites(configuration: Configuration) -> list[str]:
    return sorted({node.site for node in configuration.nodes.values() if node.site is not None})
