"""Validation and accessors for client routing (`follows_leader`). Pure.

A VIP that two groups use, or that is a node's own address, is rejected here, before any node assigns it.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import NamedTuple

from actions.dns.options import APEX, DnsOptions, ZonedOptions
from actions.vip.options import CloudVipOptions, GatewayOptions, HetznerOptions, KeepalivedVipOptions, NetlinkVipOptions, Vip
from agent.configuration.address import host_and_port, is_ip_address
from agent.configuration.model import Configuration, FollowsLeaderEntry, Group, Hook
from agent.configuration.parsing.document import Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean
from agent.decision.command import HookRole

MAX_VIPS = 16
"""The most addresses that the watchdog can remove."""
NEEDS_SITES = "routing by site requires a `sites` section in the group; `sites: {}` selects its defaults"


def hook_roles(group: Group) -> frozenset[HookRole]:
    """Return the events for which the group has hook commands."""
    return frozenset(role for routing in group.follows_leader if routing.hook is not None for role, _ in commands_of(routing.hook))


def commands_of(hook: Hook) -> tuple[tuple[HookRole, tuple[str, ...]], ...]:
    """Return the hook's configured commands, each with the event that triggers it."""
    commands = ((HookRole.ELECTED, hook.on_elected), (HookRole.DEFEATED, hook.on_defeated), (HookRole.ERROR, hook.on_error))
    return tuple((role, command) for role, command in commands if command)


class VipAddress(NamedTuple):
    """One address of a `vip` entry, with the entry's options."""

    address: str
    options: Vip


def vips_of(group: Group) -> tuple[VipAddress, ...]:
    """Return all VIP addresses of the group."""
    entries = [routing.vip for routing in group.follows_leader if routing.vip is not None]
    return tuple(VipAddress(str(address), entry) for entry in entries for address in entry.addresses)


def site_of_node(configuration: Configuration, group: Group, node: str) -> str | None:
    """Return the node's site, or None if the group has no `sites` section."""
    entry = configuration.nodes.get(node)
    return None if group.sites is None or entry is None else entry.site


def applies_in(site: str | None, options: object) -> bool:
    """Return whether a client routing entry (a VIP, proxy or DNS name) with these options applies to a leader in `site`."""
    return getattr(options, "site", None) in (None, site)


def managed_dns_names(dns: DnsOptions) -> tuple[str, ...]:
    """Return the full DNS names that the entry updates. No other entry may update them in the same location."""
    return dns.full_names if isinstance(dns, ZonedOptions) else tuple(f"{name}.query.consul" for name in dns.names)


def leader_hosts(group: Group) -> frozenset[str]:
    """Return the VIPs and DNS names that lead to the leader, in whichever site that is."""
    vips = (str(ip_interface(vip.address).ip) for vip in vips_of(group) if vip.options.site is None)
    entries = (entry.dns for entry in group.follows_leader if entry.dns is not None and applies_in(None, entry.dns))
    return frozenset((*vips, *(name.lower().rstrip(".") for dns in entries for name in managed_dns_names(dns))))


def dns_options_of(group: Group, dns: DnsOptions) -> DnsOptions:
    """Return the options of one of the group's entries, such that its route has a name that no earlier entry's has."""
    entries = (entry.dns for entry in group.follows_leader if entry.dns is not None and entry.dns.provider == dns.provider)
    first = next(other for other in entries if managed_dns_names(other)[0] == managed_dns_names(dns)[0])
    return dns.with_location_shown() if first is not dns and isinstance(dns, ZonedOptions) else dns


class _Claims:
    """The names, files and routes that entries use. Entries of different sites never run on the same node, so they may share them."""

    def __init__(self) -> None:
        self._sites: dict[object, set[str | None]] = {}

    def claim(self, resource: object, site: str | None) -> bool:
        """Record that `resource` is used in `site` (None means all sites), and return False if that conflicts with an earlier use."""
        sites = self._sites.setdefault(resource, set())
        is_free = not sites or (site is not None and sites.isdisjoint((None, site)))
        sites.add(site)
        return is_free


def validate_routing(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `follows_leader` entries of all groups."""
    vip_owners: dict[str, str] = {}
    claims = _Claims()
    for name, group in configuration.groups.items():
        path: Path = ("groups", name, "follows_leader")
        if len(vips_of(group)) > MAX_VIPS:
            yield Problem(path, f"a group can have at most {MAX_VIPS} VIP addresses, not {len(vips_of(group))}")
        for index, routing in enumerate(group.follows_leader):
            kinds = tuple(FollowsLeaderEntry.model_fields)
            if sum(getattr(routing, kind) is not None for kind in kinds) != 1:
                one_of = f"{', '.join(kinds[:-1])} and {kinds[-1]}"
                yield Problem((*path, index), f"expected exactly one of {one_of}; use a separate list entry for each")
            if routing.vip is not None:
                yield from _vip_problems((*path, index, "vip"), name, routing.vip, configuration, vip_owners)
                yield from _vip_conflicts((*path, index, "vip"), routing.vip, claims)
                yield from _cloud_problems((*path, index, "vip", "cloud"), group, routing.vip, configuration)
            if routing.hook is not None:
                yield from _hook_problems((*path, index, "hook"), routing.hook)
            if routing.dns is not None:
                yield from _dns_problems((*path, index, "dns"), group, routing.dns, configuration, claims)
            for kind in kinds:
                yield from _site_problems((*path, index, kind), group, getattr(routing, kind), configuration)


def _sites_of_members(configuration: Configuration, group: Group) -> list[str]:
    return sorted({site for node in group.members if node in configuration.nodes and (site := configuration.nodes[node].site)})


def _site_problems(path: Path, group: Group, options: object, configuration: Configuration) -> Iterator[Problem]:
    site = getattr(options, "site", None)
    sites = _sites_of_members(configuration, group)
    if site is not None and group.sites is None:
        yield Problem((*path, "site"), NEEDS_SITES)
    elif site not in (None, *sites):
        yield Problem((*path, "site"), f"no member of this group is in site {site}{did_you_mean(str(site), sites)}")


def _hook_problems(path: Path, hook: Hook) -> Iterator[Problem]:
    commands = commands_of(hook)
    if not commands:
        yield Problem(path, "the hook has no command; set on_elected, on_defeated or on_error to [/path/to/program, argument]")
    for role, command in commands:
        if not command[0].startswith("/"):
            yield Problem((*path, f"on_{role.value}", 0), "expected an absolute path to the program")


def _dns_problems(path: Path, group: Group, dns: DnsOptions, configuration: Configuration, claims: _Claims) -> Iterator[Problem]:
    """Check that each DNS name follows only one leader, and that every member has a target address."""
    for name in managed_dns_names(dns):
        if not claims.claim((dns.provider, dns.location, name), getattr(dns, "site", None)):
            yield Problem((*path, "name"), f"{name} is already used by another dns entry; a DNS name can follow only one leader")
    for key, targets in dns.addresses.items():
        if problem := _address_key_error(key, group, _sites_of_members(configuration, group)) or _host_name_error(dns, targets):
            yield Problem((*path, "addresses", key), problem)
    for node in group.members:
        entry = configuration.nodes.get(node)
        if entry is not None and dns.addresses.keys().isdisjoint((node, entry.site)) and not is_ip_address(entry.address):
            sentence = f"the address of node {node} is a host name; list its IP addresses as addresses: {{{node}: [...]}}"
            yield Problem(path, sentence, (path, ("nodes", node)))


def _address_key_error(key: str, group: Group, sites: list[str]) -> str:
    if key in group.members:
        return ""
    if group.sites is None:
        return NEEDS_SITES if key in sites else f"{key} is not a member of this group{did_you_mean(key, group.members)}"
    return (
        "" if key in sites else f"{key} is neither a member of this group nor the site of one{did_you_mean(key, [*group.members, *sites])}"
    )


def _host_name_error(dns: DnsOptions, targets: tuple[str, ...]) -> str:
    if targets[0] in managed_dns_names(dns) and isinstance(dns, ZonedOptions):
        return f"{targets[0]} would be a CNAME for itself; use the host name that it should point to"
    if not dns.makes_cname(targets):
        return ""
    if not isinstance(dns, ZonedOptions):
        return f"a host name makes a CNAME record, which the provider {dns.provider} does not have; use IP addresses"
    remedy = "list it in `aliases`" if dns.provider == "route53" else "use IP addresses, or a name such as www"
    return f"a host name makes a CNAME record, which the zone apex ({APEX}) cannot have; {remedy}" if APEX in dns.names else ""


def _vip_problems(path: Path, group: str, vip: Vip, configuration: Configuration, vip_owners: dict[str, str]) -> Iterator[Problem]:
    for index, address in enumerate(vip.addresses):
        address_path: Path = (*path, "address") if isinstance(vip.address, str) else (*path, "address", index)
        error = _vip_address_error(address)
        if error:
            yield Problem(address_path, f"{address.ip} {error}")
        owner = vip_owners.setdefault(str(address.ip), group)
        owner_vips = vips_of(configuration.groups[owner])
        if owner != group or sum(ip_interface(owner_vip.address).ip == address.ip for owner_vip in owner_vips) > 1:
            yield Problem(address_path, f"{address.ip} is already a VIP of group {owner}; each address can be used only once")
        for node, entry in configuration.nodes.items():
            for node_address in (entry.address, host_and_port(entry.api)[0]):
                if is_ip_address(node_address) and ip_address(node_address) == address.ip:
                    yield Problem(address_path, f"{address.ip} is already the address of node {node}", (path, ("nodes", node)))
                    break


def _vip_conflicts(path: Path, vip: Vip, claims: _Claims) -> Iterator[Problem]:
    """Check that no two VIPs share a track file or a route. This applies across groups, because one node may lead several."""
    if isinstance(vip, KeepalivedVipOptions) and not claims.claim(vip.track_file, vip.site):
        yield Problem((*path, "track_file"), "another VIP already uses this file; each VIP needs its own")
    for index, route in enumerate(vip.routes if isinstance(vip, NetlinkVipOptions) else ()):
        if not claims.claim(_route_key(route), vip.site):
            yield Problem((*path, "routes", index), "another VIP already has this route; give one of them a different metric or table")


def _cloud_problems(path: Path, group: Group, vip: Vip, configuration: Configuration) -> Iterator[Problem]:
    """Check that each member that may hold the address has an ID at the provider. Other nodes may have one too."""
    if not isinstance(vip, CloudVipOptions):
        return
    key, ids = ("servers", vip.cloud.servers) if isinstance(vip.cloud, HetznerOptions) else ("instances", vip.cloud.instances)
    for node in group.members:
        if node not in ids and applies_in(site_of_node(configuration, group, node), vip):
            yield Problem((*path, key), f"expected an ID for the member {node}")


def _route_key(route: GatewayOptions) -> object:
    """Return the fields by which the kernel distinguishes routes."""
    return route.version, route.to, route.table, route.metric


def _vip_address_error(address: IPv4Interface | IPv6Interface) -> str:
    """Return why the address cannot be a VIP, or "" if it can."""
    if address.ip.is_loopback or address.ip.is_unspecified or address.ip.is_multicast:
        return "is a loopback, multicast or unspecified address and cannot be a VIP"
    if address.network.prefixlen == 0:
        return "has prefix length 0, which would make every address part of the local network"
    has_reserved_addresses = address.network.prefixlen < address.max_prefixlen - 1
    if has_reserved_addresses and address.ip == address.network.network_address:
        return "is the network address, not a host address"
    if has_reserved_addresses and isinstance(address, IPv4Interface) and address.ip == address.network.broadcast_address:
        return "is the network's broadcast address"
    return ""
