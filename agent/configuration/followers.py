"""Validation and accessors for client routing (`follows_leader`). Pure.

A VIP that two groups use, or that is a node's own address, is rejected here, before any node assigns it.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import NamedTuple

from actions.dns.options import APEX, DnsOptions, ZonedOptions, is_alias
from actions.vip.options import GatewayOptions, KeepalivedVipOptions, NetlinkVipOptions, Vip
from agent.configuration.address import host_and_port, is_number
from agent.configuration.document import Path, Problem
from agent.configuration.model import Configuration, FollowsLeaderEntry, Group, Hook
from agent.configuration.wording import nearest
from agent.decision.command import HookRole

MOST_VIPS = 16
"""The most addresses that the watchdog can remove."""
NEEDS_SITES = "routing by site requires a `sites` section in the group; `sites: {}` selects its defaults"


def hook_roles(group: Group) -> frozenset[HookRole]:
    """Return the events for which the group has hook commands."""
    return frozenset(role for follower in group.follows_leader if follower.hook is not None for role, _ in commands_of(follower.hook))


def commands_of(hook: Hook) -> tuple[tuple[HookRole, tuple[str, ...]], ...]:
    """Return the hook's configured commands, each with the event that triggers it."""
    given = ((HookRole.ELECTED, hook.on_elected), (HookRole.DEFEATED, hook.on_defeated), (HookRole.ERROR, hook.on_error))
    return tuple((role, command) for role, command in given if command)


class OneVip(NamedTuple):
    """One address of a `vip` entry, with the entry's options."""

    address: str
    options: Vip


def vips_of(group: Group) -> tuple[OneVip, ...]:
    """Return all VIP addresses of the group."""
    entries = [follower.vip for follower in group.follows_leader if follower.vip is not None]
    return tuple(OneVip(str(address), entry) for entry in entries for address in entry.addresses)


def site_in(configuration: Configuration, group: Group, node: str) -> str | None:
    """Return the node's site, or None if the group has no `sites` section."""
    entry = configuration.nodes.get(node)
    return None if group.sites is None or entry is None else entry.site


def applies_in(site: str | None, options: object) -> bool:
    """Return whether a leader in this site maintains the VIP, proxy or DNS name that has these options."""
    return getattr(options, "site", None) in (None, site)


def turned_by(dns: DnsOptions) -> tuple[str, ...]:
    """Return the full DNS names that the entry updates. No other entry may update them."""
    return dns.full_names if isinstance(dns, ZonedOptions) else tuple(f"{name}.query.consul" for name in dns.names)


class _Claims:
    """The names, files and routes that entries use. Entries of different sites never run on the same node, so they may share them."""

    def __init__(self) -> None:
        self._sites: dict[object, set[str | None]] = {}

    def claim(self, thing: object, site: str | None) -> bool:
        """Record the use, and return whether it is free of conflicts."""
        sites = self._sites.setdefault(thing, set())
        is_free = not sites or (site is not None and sites.isdisjoint((None, site)))
        sites.add(site)
        return is_free


def judge_followers(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `follows_leader` entries of all groups."""
    raised: dict[str, str] = {}
    claims = _Claims()
    for name, group in configuration.groups.items():
        at: Path = ("groups", name, "follows_leader")
        if len(vips_of(group)) > MOST_VIPS:
            yield Problem(at, f"a group can have at most {MOST_VIPS} VIP addresses, not {len(vips_of(group))}")
        for place, follower in enumerate(group.follows_leader):
            kinds = tuple(FollowsLeaderEntry.model_fields)
            if sum(getattr(follower, kind) is not None for kind in kinds) != 1:
                one_of = f"{', '.join(kinds[:-1])} and {kinds[-1]}"
                yield Problem((*at, place), f"expected exactly one of {one_of}; use a separate list entry for each")
            if follower.vip is not None:
                yield from _vip((*at, place, "vip"), name, follower.vip, configuration, raised)
                yield from _beside_the_vip((*at, place, "vip"), follower.vip, claims)
            if follower.hook is not None:
                yield from _hook((*at, place, "hook"), follower.hook)
            if follower.dns is not None:
                yield from _dns((*at, place, "dns"), group, follower.dns, configuration, claims)
            for kind in kinds:
                yield from _site((*at, place, kind), group, getattr(follower, kind), configuration)


def _sites_of_members(configuration: Configuration, group: Group) -> list[str]:
    return sorted({site for node in group.members if node in configuration.nodes and (site := configuration.nodes[node].site)})


def _site(at: Path, group: Group, options: object, configuration: Configuration) -> Iterator[Problem]:
    site = getattr(options, "site", None)
    sites = _sites_of_members(configuration, group)
    if site is not None and group.sites is None:
        yield Problem((*at, "site"), NEEDS_SITES)
    elif site not in (None, *sites):
        yield Problem((*at, "site"), f"no member of this group is in site {site}{nearest(str(site), sites)}")


def _hook(at: Path, hook: Hook) -> Iterator[Problem]:
    commands = commands_of(hook)
    if not commands:
        yield Problem(at, "the hook has no command; set on_elected, on_defeated or on_error to [/path/to/program, argument]")
    for role, command in commands:
        if not command[0].startswith("/"):
            yield Problem((*at, f"on_{role.value}", 0), "expected an absolute path to the program")


def _dns(at: Path, group: Group, dns: DnsOptions, configuration: Configuration, claims: _Claims) -> Iterator[Problem]:
    """Check that each DNS name follows only one leader, and that every member has a target address."""
    for name in turned_by(dns):
        if not claims.claim((dns.provider, name), getattr(dns, "site", None)):
            yield Problem((*at, "name"), f"{name} is already used by another dns entry; a DNS name can follow only one leader")
    for key, targets in dns.addresses.items():
        if problem := _why_no_key(key, group, _sites_of_members(configuration, group)) or _why_no_alias(dns, targets):
            yield Problem((*at, "addresses", key), problem)
    for node in group.members:
        entry = configuration.nodes.get(node)
        if entry is not None and dns.addresses.keys().isdisjoint((node, entry.site)) and not is_number(entry.address):
            sentence = f"the address of node {node} is a host name; list its IP addresses as addresses: {{{node}: [...]}}"
            yield Problem(at, sentence, (at, ("nodes", node)))


def _why_no_key(key: str, group: Group, sites: list[str]) -> str:
    if key in group.members:
        return ""
    if group.sites is None:
        return NEEDS_SITES if key in sites else f"{key} is not a member of this group{nearest(key, group.members)}"
    return "" if key in sites else f"{key} is neither a member of this group nor the site of one{nearest(key, [*group.members, *sites])}"


def _why_no_alias(dns: DnsOptions, targets: tuple[str, ...]) -> str:
    if not is_alias(targets):
        return ""
    if not isinstance(dns, ZonedOptions):
        return f"a host name makes a CNAME record, which the provider {dns.provider} does not have; use IP addresses"
    if APEX in dns.names:
        return f"a host name makes a CNAME record, which the zone apex ({APEX}) cannot have; use IP addresses, or a name such as www"
    return f"{targets[0]} would be a CNAME for itself; use the host name that it should point to" if targets[0] in dns.full_names else ""


def _vip(at: Path, group: str, vip: Vip, configuration: Configuration, raised: dict[str, str]) -> Iterator[Problem]:
    for place, address in enumerate(vip.addresses):
        here: Path = (*at, "address") if isinstance(vip.address, str) else (*at, "address", place)
        unfit = _why_unfit(address)
        if unfit:
            yield Problem(here, f"{address.ip} {unfit}")
        other = raised.setdefault(str(address.ip), group)
        first = vips_of(configuration.groups[other])
        if other != group or sum(ip_interface(one.address).ip == address.ip for one in first) > 1:
            yield Problem(here, f"{address.ip} is already a VIP of group {other}; each address can be used only once")
        for node, entry in configuration.nodes.items():
            for own in (entry.address, host_and_port(entry.api)[0]):
                if is_number(own) and ip_address(own) == address.ip:
                    yield Problem(here, f"{address.ip} is already the address of node {node}", (at, ("nodes", node)))
                    break


def _beside_the_vip(at: Path, vip: Vip, claims: _Claims) -> Iterator[Problem]:
    """Check that no two VIPs share a track file or a route. This applies across groups, because one node may lead several."""
    if isinstance(vip, KeepalivedVipOptions) and not claims.claim(vip.track_file, vip.site):
        yield Problem((*at, "track_file"), "another VIP already uses this file; each VIP needs its own")
    for place, route in enumerate(vip.routes if isinstance(vip, NetlinkVipOptions) else ()):
        if not claims.claim(_place_of(route), vip.site):
            yield Problem((*at, "routes", place), "another VIP already has this route; give one of them a different metric or table")


def _place_of(route: GatewayOptions) -> object:
    """Return the fields by which the kernel distinguishes routes."""
    return route.version, route.to, route.table, route.metric


def _why_unfit(address: IPv4Interface | IPv6Interface) -> str:
    """Return why the address cannot be a VIP, or "" if it can."""
    if address.ip.is_loopback or address.ip.is_unspecified or address.ip.is_multicast:
        return "is a loopback, multicast or unspecified address and cannot be a VIP"
    if address.network.prefixlen == 0:
        return "has prefix length 0, which would make every address part of the local network"
    wide = address.network.prefixlen < address.max_prefixlen - 1
    if wide and address.ip == address.network.network_address:
        return "is the network address, not a host address"
    if wide and isinstance(address, IPv4Interface) and address.ip == address.network.broadcast_address:
        return "is the network's broadcast address"
    return ""
