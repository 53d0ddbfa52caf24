"""What the loss of each site would mean, and warnings about the placement of nodes and coordinator servers, for `config check`. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.engine_section import instance_of
from agent.configuration.group_spec import coordinator_sites, group_spec_of
from agent.configuration.model import Configuration
from agent.decision.election.quorum import votes_needed
from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.toolkit.text import size_text

SEE_DOCS = "See docs/regions.md"


def _groups_with_sites(configuration: Configuration) -> list[GroupSpec]:
    return [group_spec_of(configuration, name) for name, group in configuration.groups.items() if group.sites is not None]


def _sites(group: GroupSpec) -> list[str]:
    return sorted({group.site_of(node) or "" for node in group.nodes})


def _members_in(group: GroupSpec, site: str) -> list[str]:
    return [node for node in sorted(group.members) if group.site_of(node) == site]


def _keeps_quorum(group: GroupSpec, lost_site: str) -> bool:
    return sum(group.site_of(node) != lost_site for node in group.nodes) >= votes_needed(len(group.nodes))


def configured_servers(configuration: Configuration) -> tuple[str, ...]:
    """Return the hosts in the URLs of the coordinator that all sites share."""
    cluster = configuration.coordination.cluster
    return () if cluster is None or cluster.sites else tuple(urlsplit(url).hostname or "" for url in cluster.urls)


def _servers_by_site(configuration: Configuration, hosts: Sequence[str]) -> Counter[str]:
    """Count the hosts in each site. A host is in a site if it is the address of a node there and of no node elsewhere."""
    sites_by_host: dict[str, set[str | None]] = {}
    for node in configuration.nodes.values():
        for address in (node.address, host_and_port(node.api)[0]):
            sites_by_host.setdefault(address.lower(), set()).add(node.site)
    site_by_host = {host: next(iter(sites)) for host, sites in sites_by_host.items() if len(sites) == 1}
    return Counter(site for host in hosts if (site := site_by_host.get(host.lower())) is not None)


def _sites_needed_for_quorum(configuration: Configuration, hosts: Sequence[str]) -> dict[str, int]:
    """Return the sites whose loss would cost the coordinator its quorum, each with its number of servers. `hosts` are all servers."""
    return {site: count for site, count in sorted(_servers_by_site(configuration, hosts).items()) if count * 2 >= len(hosts)}


# ------------------------------------------------------------------ the loss of a site


def site_losses(configuration: Configuration, servers: Sequence[str]) -> Iterator[str]:
    """Yield a heading for each site, followed by the effect of its loss on each group. `servers` are the coordinator's hosts."""
    groups = _groups_with_sites(configuration)
    essential_sites = _sites_needed_for_quorum(configuration, servers)
    for site in sorted({site for group in groups for site in _sites(group)}):
        yield f"If site {site} is lost:"
        for group in groups:
            has_data = instance_of(configuration.groups[group.name], min(group.members)).has_data
            if group.active_site is not None:
                yield f"  {group.name}: {_loss_with_two_clusters(group, site, has_data=has_data)}"
            elif site in _sites(group):
                lost_coordinator = configuration.coordination.title if site in essential_sites else ""
                yield f"  {group.name}: {_loss_with_one_cluster(group, site, lost_coordinator, has_data=has_data)}"
        for name, section in configuration.groups.items():
            if section.sites is None and {configuration.nodes[node].site for node in section.members} == {site}:
                yield f"  {name}: down until the site returns, because all of its members are there"


def _loss_with_two_clusters(group: GroupSpec, site: str, *, has_data: bool) -> str:
    (other,) = (name for name in _sites(group) if name != site)
    loss = f", which loses the writes that have not reached {other}" * has_data
    return f"if it is the active site, down until you run `quorate recover --site {other} --assume-down {site}`{loss}"


def _loss_with_one_cluster(group: GroupSpec, site: str, lost_coordinator: str, *, has_data: bool) -> str:
    """`lost_coordinator` is the coordinator's name if it loses its quorum with the site, and otherwise empty."""
    assert group.sites is not None
    candidates = [node for node, candidacy in sorted(group.members.items()) if candidacy.may_lead and group.site_of(node) != site]
    unreplicated = ", which loses the writes that have not been replicated" * has_data
    if not candidates:
        return "down until the site returns, because no member of another site may lead"
    if lost_coordinator or not _keeps_quorum(group, site):
        command = f"`quorate recover {group.name} --site {group.site_of(candidates[0])} --assume-down {site}`"
        if not lost_coordinator:
            return f"too few voters are left, so there is no failover until you run {command}{unreplicated}"
        remedy = f"set up a new {lost_coordinator} and run {command}"
        return f"{lost_coordinator} loses its quorum, so there is no failover until you {remedy}{unreplicated}"
    site_members = [group.members[node] for node in _members_in(group, site)]
    if not any(candidacy.may_lead for candidacy in site_members):
        return "the primary continues, and failover stays automatic"
    automatic = (
        f"if the primary is there, automatic failover after about {group.terms.takeover_wait_s + group.sites.failover_delay_s:.0f} s"
    )
    if group.durability is not Durability.SYNC:
        return automatic + f", which may lose {size_text(group.max_lag_bytes)} (max_lag) and the last moment's writes" * has_data
    sync_stays_in_site = (
        group.sites.sync_standby is SyncStandby.SAME_SITE and sum(candidacy.may_be_synchronous for candidacy in site_members) > 1
    )
    if sync_stays_in_site or not any(group.members[node].may_be_synchronous for node in candidates):
        command = f"`quorate failover {group.name} --to {candidates[0]}`"
        return f"if the primary is there, no synchronous standby is left, so it is down until you run {command}{unreplicated}"
    return f"{automatic}, which loses no acknowledged write"


# ------------------------------------------------------------------ warnings


def site_warnings(configuration: Configuration) -> Iterator[str]:
    title = configuration.coordination.title
    for group in _groups_with_sites(configuration):
        warnings = _warnings_with_one_cluster(group, title) if group.active_site is None else _warnings_with_two_clusters(group)
        yield from (f"group {group.name}: {warning}" for warning in warnings)
    cluster = configuration.coordination.cluster
    if cluster is not None and not all(is_local_only(node.address) for node in configuration.nodes.values()):
        for site in coordinator_sites(configuration):
            if any(is_local_only(urlsplit(url).hostname or "") for url in cluster.in_site(site).urls):
                key = f"coordination.{cluster.kind}.sites.{site}"
                yield f"{key}: the nodes of the other site cannot reach a loopback URL. List {title}'s servers"


def server_warnings(configuration: Configuration, hosts: Sequence[str], description: str) -> Iterator[str]:
    """Yield a warning for each site whose loss would stop the shared coordinator.

    `hosts` are the hosts of its servers. `description` is the phrase for them in the warning, and says where the list came from.
    """
    title = configuration.coordination.title
    for site, count in _sites_needed_for_quorum(configuration, hosts).items():
        yield (
            f"site {site} has {count} of the {len(hosts)} {description}, so its loss stops {title} and all failover. "
            f"Spread the servers over three sites, or give each of two sites its own {title}. {SEE_DOCS}"
        )


def _warnings_with_one_cluster(group: GroupSpec, title: str) -> Iterator[str]:
    sites = _sites(group)
    sites_without_members = [site for site in sites if not _members_in(group, site)]
    similar_pairs = [
        (first, second) for first in sites for second in sites if first < second and sorted(first.lower()) == sorted(second.lower())
    ]
    for first, second in similar_pairs:
        yield f"{first} and {second} count as different sites. If one of the names is misspelt, correct it"
    if len(sites) - len(sites_without_members) == 1:
        yield f"all members are in site {group.site_of(min(group.members))}, so the group cannot survive its loss. Add a member elsewhere"
        return
    if len(sites_without_members) > 1:
        yield f"sites {', '.join(sites_without_members)} have no member. One such site is enough for a witness; check the names"
    if len(sites) == 2:
        yield (
            f"its nodes are in only two sites, so the loss of one of them may leave no quorum of voters or of {title}. Add a witness in a "
            f"third site, or give each site its own {title}. {SEE_DOCS}"
        )
        return
    for site in sites:
        if not _keeps_quorum(group, site):
            count = sum(group.site_of(node) == site for node in group.nodes)
            yield f"site {site} has {count} of the {len(group.nodes)} voters, so its loss leaves no quorum. Add a witness in another site"


def _warnings_with_two_clusters(group: GroupSpec) -> Iterator[str]:
    for site in _sites(group) if group.durability is Durability.SYNC else ():
        if sum(candidacy.may_be_synchronous for candidacy in group.with_active_site(site).members.values()) < 2:
            effect = "all commits wait for ever" if group.is_strict else "commits wait for no standby"
            yield f"{site} has no second member that may be the synchronous standby, so {effect} while that site is active. Add one"
