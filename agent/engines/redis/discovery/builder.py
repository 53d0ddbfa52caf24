"""Starts the discovery servers of a node from the configuration. Groups with the same port share one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from ipaddress import ip_interface

import structlog

from agent.configuration.discovery import discovery_of
from agent.configuration.engine_section import redis_of
from agent.configuration.model import Configuration, Group
from agent.configuration.routing import applies_in, site_of_node, vips_of
from agent.configuration.sections.instances import Discovery
from agent.decision.view import View
from agent.engines.redis.discovery.server import DiscoveryServer
from agent.engines.redis.discovery.topology import Address, Layout, Topology, topology_of
from agent.toolkit.clock import Clock
from agent.toolkit.system.open_files import open_files_limit

log = structlog.get_logger()

RESERVED_FILES = 512
"""The descriptors that Sentinel clients cannot use: 320 for the API's connections, and the rest for the agent's own work."""


def start_servers(configuration: Configuration, node: str, views: Mapping[str, Callable[[], View]], clock: Clock) -> list[DiscoveryServer]:
    """Start a server for each port. `views` has a function for each of the node's groups that returns its current view."""
    by_port: dict[int, tuple[Discovery, dict[str, Callable[[], Topology]]]] = {}
    for name, view in views.items():
        group = configuration.groups[name]
        if (settings := discovery_of(group, node)) is not None:
            _, masters = by_port.setdefault(settings.port, (settings, {}))
            masters[settings.master] = partial(_read_topology, view, layout_of(configuration, group, node, settings), clock)
    max_clients = clients_per_port(open_files_limit(), len(by_port))
    return [DiscoveryServer(node, _limited(settings, max_clients), masters) for settings, masters in by_port.values()]


def clients_per_port(max_files: int, ports: int) -> int:
    """Return how many clients each port may have. A limit that is too low for the reserve still leaves an eighth to them."""
    return max(max_files - RESERVED_FILES, max_files // 8) // max(1, ports)


def _limited(settings: Discovery, max_clients: int) -> Discovery:
    if settings.max_connections <= max_clients:
        return settings
    sentence = f"the Sentinel port {settings.port} accepts only {max_clients} clients; raise the agent's hard limit of open files"
    log.warning("discovery.limited", sentence=sentence)
    return settings.model_copy(update={"max_connections": max_clients})


def _read_topology(view: Callable[[], View], layout: Layout, clock: Clock) -> Topology:
    return topology_of(view(), layout, clock.now())


def layout_of(configuration: Configuration, group: Group, node: str, settings: Discovery) -> Layout:
    servers = {}
    as_primary = {}
    for member in group.members:
        instance = redis_of(group, member)
        servers[member] = Address(configuration.nodes[member].address, instance.published_port or instance.port)
        site = site_of_node(configuration, group, member)
        vips = [str(ip_interface(vip.address).ip) for vip in vips_of(group) if applies_in(site, vip.options)]
        as_primary[member] = Address(vips[0], servers[member].port) if vips and settings.announce == "vip" else servers[member]
    others = {name: discovery_of(group, name) for name in (*group.members, *group.witnesses) if name != node}
    agents = {name: Address(configuration.nodes[name].address, other.port) for name, other in others.items() if other is not None}
    return Layout(servers, as_primary, agents)
