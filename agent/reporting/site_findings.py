"""What is wrong with the sites of a group: one is too far behind, or the groups that belong together lead in different ones. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from agent.decision.election.quorum import is_fresh
from agent.decision.findings import GROUPS_APART, Finding, Source, fault
from agent.decision.sites import view_for_display
from agent.decision.view import ServiceState, View
from agent.reporting.group_status import leadership
from agent.reporting.status import GroupStatus
from agent.toolkit.instant import Instant
from agent.toolkit.text import enumeration
from agent.toolkit.units import format_duration, format_elapsed


@dataclass(frozen=True, slots=True)
class SiteExpectations:
    """What the configuration expects of a group's sites."""

    max_lag_s: float
    home: str | None
    """The site that it prefers, if any."""
    companions: tuple[str, ...]
    """The other groups that should lead in the same site."""


@dataclass(frozen=True, slots=True)
class Placement:
    """The site in which a group's primary runs, if there is one, and the sites that have a running member which may lead."""

    site: str | None
    usable: frozenset[str]


def placement_of(view: View, now: Instant) -> Placement:
    view = view_for_display(view, now)
    group = view.group
    states = {name: member.state for name in group.members if (member := view.members.get(name)) and is_fresh(member, group.renew_s, now)}
    leader = leadership(view, now)[0] or ""
    running = (name for name, state in states.items() if state in (ServiceState.PRIMARY, ServiceState.STANDBY) or group.engine == "service")
    usable = frozenset(group.site_of(name) or "" for name in running if group.members[name].priority and not group.members[name].nofailover)
    return Placement(group.site_of(leader) if states.get(leader) is ServiceState.PRIMARY else None, usable)


def site_findings(group: GroupStatus, expected: SiteExpectations, placements: Mapping[str, Placement]) -> Iterator[Finding]:
    """Yield the findings of a group whose status has its `sites`. `placements` has the group and its companions."""
    for site in group.sites:
        is_explained = not any(member.receiving and member.is_reachable for member in group.members if member.site == site.name)
        if not site.is_active and site.lag_s is not None and site.lag_s > expected.max_lag_s and not is_explained:
            sentence = f"site {site.name} is {format_elapsed(site.lag_s)} behind (limit: {format_duration(expected.max_lag_s)})"
            yield replace(
                fault(Source.SITE, "site_behind", sentence, site.name),
                consequence="the loss of the active site would lose that much data",
                remedy="Check the link between the sites, and the disks in that site",
            )
    yield from _apart(group.name, expected.home, placements)


def _apart(name: str, home: str | None, placements: Mapping[str, Placement]) -> Iterator[Finding]:
    """Yield a finding if this group has to move for all to be together. They meet at home if possible, or else where most are."""
    sites = [placement.site for placement in placements.values() if placement.site is not None]
    own = placements[name].site
    usable = (site for site in sorted(set(sites)) if all(site in placement.usable for placement in placements.values()))
    target = max(usable, key=lambda site: (site == home, sites.count(site)), default=None)
    if own is not None and target not in (None, own):
        others = enumeration(sorted(other for other, placement in placements.items() if placement.site == target))
        finding = fault(Source.SITE, GROUPS_APART, f"{name} leads in site {own}, but {others} in site {target}", str(target))
        yield replace(finding, consequence="an application that uses them depends on both sites, and waits for the link")
