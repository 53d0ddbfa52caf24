"""Which groups belong together in one site, and how far a site may be behind. Pure."""

from __future__ import annotations

from agent.configuration.group_spec import group_spec_of
from agent.configuration.model import Configuration, Group

DEFAULT_MAX_LAG_S = 60.0
MIN_MAX_LAG_S = 10.0
"""An `rpo` below this is meant for a failover inside the site. The lag of another site is measured only at each heartbeat."""


def max_site_lag_s(group: Group) -> float:
    rpo_s = group.objectives.failover.rpo
    return DEFAULT_MAX_LAG_S if rpo_s is None else max(MIN_MAX_LAG_S, rpo_s)


def home_site(configuration: Configuration, name: str) -> str | None:
    """Return the site in which the group begins, or that of its members with the highest priority, or None if they are in several."""
    sites = configuration.groups[name].sites
    if sites is not None and sites.first is not None:
        return sites.first
    spec = group_spec_of(configuration, name)
    highest = max(candidacy.priority for candidacy in spec.members.values())
    preferred = {spec.site_of(node) for node, candidacy in spec.members.items() if candidacy.priority == highest}
    return preferred.pop() if len(preferred) == 1 else None


def companions(configuration: Configuration, name: str) -> tuple[str, ...]:
    """Return the other groups with `sites`, except those that are independent or are at home in another site."""
    homes = {
        other: home_site(configuration, other)
        for other, group in configuration.groups.items()
        if group.sites and not group.sites.independent
    }
    if name not in homes:
        return ()
    return tuple(other for other, home in homes.items() if other != name and (None in (home, homes[name]) or home == homes[name]))
