"""What the loss of each site would mean, and warnings about the placement of nodes and Consul servers, for `config check`. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

from agent.configuration.address import host_and_port, is_only_here
from agent.configuration.engine_section import instance_of
from agent.configuration.group_spec import consul_sites, group_spec_of
from agent.configuration.model import Configuration
from agent.decision.group import Durability, GroupSpec, SyncStandby
from agent.decision.quorum import votes_needed
from agent.toolkit.words import size_text

SEE = "See docs/regions.md"


def _spanning(configuration: Configuration) -> list[GroupSpec]:
    return [group_spec_of(configuration, name) for name, group in configuration.groups.items() if group.sites is not None]


def _sites(group: GroupSpec) -> list[str]:
    return sorted({group.site_of(node) or "" for node in group.nodes})


def _members_in(group: GroupSpec, site: str) -> list[str]:
    return [node for node in sorted(group.members) if group.site_of(node) == site]


def _keeps_quorum(group: GroupSpec, lost: str) -> bool:
    return sum(group.site_of(node) != lost for node in group.nodes) >= votes_needed(len(group.nodes))


def configured_servers(configuration: Configuration) -> tuple[str, ...]:
    """Return the hosts in the URLs of the Consul cluster that all sites share."""
    consul = configuration.coordination.consul
    return () if consul is None or consul.sites else tuple(urlsplit(url).hostname or "" for url in consul.urls)


def _servers_by_site(configuration: Configuration, hosts: Sequence[str]) -> Counter[str]:
    """Count the hosts in each site. A host is in a site if it is the address of a node there and of no node elsewhere."""
    found: dict[str, set[str | None]] = {}
    for node in configuration.nodes.values():
        for address in (node.address, host_and_port(node.api)[0]):
            found.setdefault(address.lower(), set()).add(node.site)
    known = {host: next(iter(sites)) for host, sites in found.items() if len(sites) == 1}
    return Counter(site for host in hosts if (site := known.get(host.lower())) is not None)


def _vital_to_consul(configuration: Configuration, hosts: Sequence[str]) -> dict[str, int]:
    """Return the sites whose loss leaves no majority of these hosts, each with its number of hosts."""
    return {site: count for site, count in sorted(_servers_by_site(configuration, hosts).items()) if count * 2 >= len(hosts)}


# ------------------------------------------------------------------ the loss of a site


def site_losses(configuration: Configuration, servers: Sequence[str]) -> Iterator[str]:
    """Yield a heading for each site, followed by the effect of its loss on each group. `servers` are the Consul servers' hosts."""
    groups = _spanning(configuration)
    vital = _vital_to_consul(configuration, servers)
    for site in sorted({site for group in groups for site in _sites(group)}):
        yield f"If site {site} is lost:"
        for group in groups:
            has_data = instance_of(configuration.groups[group.name], min(group.members)).has_data
            if group.active_site is not None:
                yield f"  {group.name}: {_loss_of_one_of_two(group, site, has_data=has_data)}"
            elif site in _sites(group):
                yield f"  {group.name}: {_loss_with_one_consul(group, site, has_data=has_data, keeps_consul=site not in vital)}"
        for name, section in configuration.groups.items():
            if section.sites is None and {configuration.nodes[node].site for node in section.members} == {site}:
                yield f"  {name}: down until the site returns, because all of its members are there"


def _loss_of_one_of_two(group: GroupSpec, site: str, *, has_data: bool) -> str:
    (other,) = (each for each in _sites(group) if each != site)
    loss = f", which loses the writes that have not reached {other}" * has_data
    return f"if it is the active site, down until you run `quorate recover --site {other} --assume-down {site}`{loss}"


def _loss_with_one_consul(group: GroupSpec, site: str, *, has_data: bool, keeps_consul: bool) -> str:
    assert group.sites is not None
    heirs = [node for node, each in sorted(group.members.items()) if each.may_lead and group.site_of(node) != site]
    unreplicated = ", which loses the writes that have not been replicated" * has_data
    if not heirs:
        return "down until the site returns, because no member of another site may lead"
    if not keeps_consul or not _keeps_quorum(group, site):
        command = f"`quorate recover {group.name} --site {group.site_of(heirs[0])} --assume-down {site}`"
        if keeps_consul:
            return f"too few voters are left, so there is no failover until you run {command}{unreplicated}"
        return f"Consul loses its quorum, so there is no failover until you set up a new Consul and run {command}{unreplicated}"
    here = [group.members[node] for node in _members_in(group, site)]
    if not any(each.may_lead for each in here):
        return "the primary continues, and failover stays automatic"
    automatic = (
        f"if the primary is there, automatic failover after about {group.terms.takeover_wait_s + group.sites.failover_delay_s:.0f} s"
    )
    if group.durability is not Durability.SYNC:
        return automatic + f", which may lose {size_text(group.max_lag_bytes)} (max_lag) and the last moment's writes" * has_data
    stays_near = group.sites.sync_standby is SyncStandby.SAME_SITE and sum(each.may_be_synchronous for each in here) > 1
    if stays_near or not any(group.members[node].may_be_synchronous for node in heirs):
        command = f"`quorate failover {group.name} --to {heirs[0]}`"
        return f"if the primary is there, no synchronous standby is left, so it is down until you run {command}{unreplicated}"
    return f"{automatic}, which loses no acknowledged write"


# ------------------------------------------------------------------ warnings


def site_cautions(configuration: Configuration) -> Iterator[str]:
    for group in _spanning(configuration):
        found = _with_one_consul(group) if group.active_site is None else _with_two_consuls(group)
        yield from (f"group {group.name}: {caution}" for caution in found)
    consul = configuration.coordination.consul
    if consul is not None and not all(is_only_here(node.address) for node in configuration.nodes.values()):
        for site in consul_sites(configuration):
            if any(is_only_here(urlsplit(url).hostname or "") for url in consul.in_site(site).urls):
                yield f"coordination.consul.sites.{site}: the nodes of the other site cannot reach a loopback URL. List Consul's servers"


def server_cautions(configuration: Configuration, hosts: Sequence[str], what: str) -> Iterator[str]:
    """Warn about each site whose loss would stop the shared Consul cluster.

    `hosts` are the cluster's servers, and `description` names them and their source in the message.
    """
    for site, count in _vital_to_consul(configuration, hosts).items():
        yield (
            f"site {site} has {count} of the {len(hosts)} {what}, so its loss stops Consul and all failover. Spread the servers over "
            f"three sites, or give each of two sites its own Consul. {SEE}"
        )


def _with_one_consul(group: GroupSpec) -> Iterator[str]:
    sites = _sites(group)
    empty = [site for site in sites if not _members_in(group, site)]
    alike = [(one, other) for one in sites for other in sites if one < other and sorted(one.lower()) == sorted(other.lower())]
    for one, other in alike:
        yield f"{one} and {other} count as different sites. If one of the names is misspelt, correct it"
    if len(sites) - len(empty) == 1:
        yield f"all members are in site {group.site_of(min(group.members))}, so the group cannot survive its loss. Add a member elsewhere"
        return
    if len(empty) > 1:
        yield f"sites {', '.join(empty)} have no member. One such site is enough for a witness; check the names"
    if len(sites) == 2:
        yield (
            "its nodes are in only two sites, so the loss of one of them may leave no quorum of voters or of Consul. Add a witness in a "
            f"third site, or give each site its own Consul. {SEE}"
        )
        return
    for site in sites:
        if not _keeps_quorum(group, site):
            count = sum(group.site_of(node) == site for node in group.nodes)
            yield f"site {site} has {count} of the {len(group.nodes)} voters, so its loss leaves no quorum. Add a witness in another site"


def _with_two_consuls(group: GroupSpec) -> Iterator[str]:
    for site in _sites(group) if group.durability is Durability.SYNC else ():
        if sum(each.may_be_synchronous for each in group.with_active_site(site).members.values()) < 2:
            effect = "all commits wait for ever" if group.is_strict else "commits wait for no standby"
            yield f"{site} has no second member that may be the synchronous standby, so {effect} while that site is active. Add one"
