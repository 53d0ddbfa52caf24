"""Builds a group's updaters of DNS records, proxies and floating addresses. Client libraries are imported only if they are needed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from ipaddress import IPv4Interface, IPv6Interface

from pydantic import BaseModel

from actions.base import ActionError, Guard
from actions.endpoint import (
    FLOATING_IP_PREFIX,
    AnyEndpoint,
    EndpointEvent,
    EndpointState,
    Leader,
    LeaderEndpoint,
    PausableEndpoint,
    PauseRegister,
)
from actions.loading import Package, known_kinds, load_kind
from actions.vip.options import CloudVipOptions, ExecVipOptions, HetznerOptions
from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration, FollowsLeaderEntry, Group
from agent.configuration.routing import applies_in, dns_options_of, site_of_node
from agent.decision.view import EndpointView
from agent.routing.endpoints import LeaderEndpoints
from agent.toolkit.clock import Clock
from agent.toolkit.extras import install_command
from agent.toolkit.threads import in_thread
lazy from actions.clouds.aws import ElasticIp, VpcRoutes
lazy from actions.clouds.commands import CommandAssignment
lazy from actions.clouds.hetzner import HetznerFloatingIp

EXTRAS: Mapping[str, str] = {"dns": "dns", "boto3": "route53"}
"""The quorate extra that installs each library."""


def build_endpoints(name: str, group: Group, site: str | None = None) -> tuple[AnyEndpoint, ...]:
    """Return the routes that must point to a leader in `site`, in configuration order.

    An endpoint whose Python package is not installed is still returned, and reports the missing package on every use.
    """
    entries = enumerate(group.follows_leader)
    return tuple(
        endpoint
        for number, entry in entries
        for endpoint in _endpoints_of_entry(f"groups.{name}.follows_leader[{number}]", group, entry, site)
    )


def _endpoints_of_entry(config_path: str, group: Group, entry: FollowsLeaderEntry, site: str | None) -> Iterator[AnyEndpoint]:
    if entry.dns is not None and applies_in(site, entry.dns):
        yield _build_endpoint(config_path, "dns", load_kind(Package.DNS, entry.dns.provider), dns_options_of(group, entry.dns))
    for kind in known_kinds(Package.PROXIES):
        if (options := getattr(entry, kind)) is not None and applies_in(site, options):
            yield _build_endpoint(config_path, kind, load_kind(Package.PROXIES, kind), options)
    if isinstance(entry.vip, CloudVipOptions | ExecVipOptions) and applies_in(site, entry.vip):
        extra = entry.vip.cloud.provider if isinstance(entry.vip, CloudVipOptions) else ""
        for address in entry.vip.addresses:
            name = f"{FLOATING_IP_PREFIX}{address.ip}"
            yield _build_endpoint(config_path, name, partial(_floating_ip, address, group), entry.vip, extra)


def _floating_ip(address: IPv4Interface | IPv6Interface, group: Group, options: CloudVipOptions | ExecVipOptions) -> AnyEndpoint:
    if isinstance(options, ExecVipOptions):
        return CommandAssignment(options, address, group.lease.ttl)
    if isinstance(options.cloud, HetznerOptions):
        return HetznerFloatingIp(options.cloud, address.ip)
    return (VpcRoutes if options.cloud.route_tables else ElasticIp)(options.cloud, address.ip)


def _build_endpoint[OptionsT: BaseModel](
    config_path: str, key: str, build: Callable[[OptionsT], AnyEndpoint], options: OptionsT, extra: str = ""
) -> AnyEndpoint:
    try:
        return build(options)
    except ImportError as error:
        package = (error.name or "").partition(".")[0]
        command = install_command(extra or EXTRAS.get(package, package))
        return UnavailableEndpoint(
            options, f"{key} of {config_path}", f"{config_path} requires the Python package {package}. Install it with {command}"
        )


class UnavailableEndpoint(LeaderEndpoint[BaseModel]):
    """Placeholder for an updater whose package is missing. It reports the error instead of stopping the agent of a healthy leader."""

    def __init__(self, options: BaseModel, name: str, sentence: str) -> None:
        super().__init__(options)
        self._name = name
        self._sentence = sentence

    @property
    def name(self) -> str:
        return self._name

    async def read_state(self, leader: Leader) -> EndpointState:  # noqa: ARG002
        raise ActionError(self._sentence)

    async def update(self, leader: Leader, guard: Guard) -> None:  # noqa: ARG002
        raise ActionError(self._sentence)

    async def verify_access(self, candidate: Leader) -> None:  # noqa: ARG002
        raise ActionError(self._sentence)


def local_leader(configuration: Configuration, group: str, node: str) -> Leader:
    """Return how clients reach the group's service on this node. The epoch is filled in at each election."""
    settings = configuration.groups[group]
    return Leader(
        group,
        0,
        node,
        configuration.nodes[node].address,
        instance_of(settings, node).external_port,
        site_of_node(configuration, settings, node),
    )


async def local_endpoints(
    configuration: Configuration,
    node: str,
    clock: Clock,
    register: PauseRegister,
    on_event: Callable[[str, EndpointEvent], None],
    group: str,
    on_change: Callable[[tuple[EndpointView, ...]], None],
) -> LeaderEndpoints | None:
    """Return the endpoints that `node` updates while it leads the group, or None if it has none. Libraries are imported in a thread."""
    settings = configuration.groups[group]
    endpoints = (
        await in_thread(build_endpoints, group, settings, site_of_node(configuration, settings, node)) if node in settings.members else ()
    )
    for endpoint in endpoints:
        if isinstance(endpoint, PausableEndpoint):
            endpoint.register = register
    return (
        LeaderEndpoints(endpoints, local_leader(configuration, group, node), clock, on_change, partial(on_event, group))
        if endpoints
        else None
    )
