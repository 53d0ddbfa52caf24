"""Whether a member could hold the group's VIPs, and serve clients on them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from ipaddress import ip_interface

from actions.base import ActionError
from actions.loading import Package, known_kinds
from actions.proxies.common import require_replaceable
from actions.vip.interfaces import Address, Link, link_named, link_towards
from actions.vip.options import KeepalivedVipOptions, Mode, Vip
from actions.vip.readiness import is_still_running, listening_addresses
from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration
from agent.configuration.routing import applies_in, site_of_node, vips_of
from agent.configuration.sections.instances import Redis, Service
from agent.decision.election.fitness import planned_change
from agent.decision.findings import FindingState
from agent.decision.severity import Severity
from agent.preconditions.definition import (
    DEFAULT_INTERVAL_S,
    Context,
    Observation,
    Scope,
    failed,
    passed,
    precondition,
    unknown,
    untestable,
)
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.system import capabilities
from agent.toolkit.text import reason_of
from agent.toolkit.threads import in_thread

NOT_REACHED = "clients would not reach it as the leader"
CAPABILITIES = {"CAP_NET_ADMIN": capabilities.CAP_NET_ADMIN, "CAP_NET_RAW": capabilities.CAP_NET_RAW}


def _vips(context: Context, *modes: Mode) -> list[tuple[Address, Vip]]:
    """Return the addresses in these modes that this node holds while it leads, each with its options."""
    site = site_of_node(context.configuration, context.group, context.node)
    vips = (vip for vip in vips_of(context.group) if vip.options.mode in modes and applies_in(site, vip.options))
    return [(ip_interface(vip.address).ip, vip.options) for vip in vips]


def _assigned_vips(context: Context, *modes: Mode) -> list[tuple[Address, Vip]]:
    """Return the addresses that the agent itself assigns, and those in these modes."""
    return [(address, options) for address, options in _vips(context, *Mode) if options.is_assigned_by_the_agent or options.mode in modes]


def _vips_with_a_link(context: Context) -> list[tuple[Address, Vip]]:
    """A provider may deliver an address through any interface, unless the entry names one."""
    vips = _vips(context, *Mode)
    return [(address, options) for address, options in vips if options.mode not in (Mode.EXEC, Mode.CLOUD) or options.interface]


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence=NOT_REACHED,
    remedy="Bring the link up, or correct `interface`",
    applies=_vips_with_a_link,
    rules_out_successor=True,
    every_s=2.0,
    confirm_s=3.0,
)
async def vip_link(context: Context) -> AsyncIterator[Observation]:
    """The interface of each VIP exists, is up and has a carrier."""
    last: _WorkingLinks | None = context.memory.pop("working", None)
    if last is None or not last.still_hold(context):
        try:
            links = await in_thread(_read_links, context)
        except OSError as error:
            yield unknown("", f"{context.node} cannot read the state of its interfaces ({reason_of(error)})")
            return
        observations = [_link_observation(context.node, *entry) for entry in links]
        last = _WorkingLinks(observations, {link for _, _, link in links if link is not None}, context.configuration, context.clock.now())
    if all(observation.state is FindingState.PASSED for observation in last.observations):
        context.memory["working"] = last
    for observation in last.observations:
        yield observation


@dataclass(frozen=True, slots=True)
class _WorkingLinks:
    """The last complete test. While it has passed, only the flags of its links are polled, which needs no thread."""

    observations: list[Observation]
    links: set[Link]
    configuration: Configuration
    read_at: Instant

    def still_hold(self, context: Context) -> bool:
        is_recent = observer_elapsed_s(self.read_at, context.clock.now()) < DEFAULT_INTERVAL_S
        is_change_planned = context.view is not None and bool(planned_change(context.view))
        return (
            is_recent and not is_change_planned and self.configuration is context.configuration and all(map(is_still_running, self.links))
        )


def _read_links(context: Context) -> list[tuple[Address, Vip, Link | None]]:
    return [
        (address, options, link_towards(address) if options.interface is None else link_named(options.interface))
        for address, options in _vips_with_a_link(context)
    ]


def _link_observation(node: str, address: Address, options: Vip, link: Link | None) -> Observation:
    subject = f"vip {address}"
    if link is not None and link.is_up:
        return passed(subject) if link.has_carrier else failed(subject, f"{node} has no carrier on {link.name} for the VIP {address}")
    if options.mode is Mode.EXEC:
        return untestable(subject, f"{options.interface} is not up on {node}, but the command `up` may attach it")
    if link is not None:
        return failed(subject, f"the interface {link.name} for the VIP {address} is down on {node}")
    if options.interface is not None:
        return failed(subject, f"{node} has no interface {options.interface} for the VIP {address}")
    sentence = f"{node} has no interface in the network of the VIP {address}"
    return untestable(subject, f"{sentence}; set `interface`") if options.mode is Mode.KEEPALIVED else failed(subject, sentence)


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it could not assign the VIP",
    remedy="Add them to AmbientCapabilities in its systemd unit, or to cap_add in its container, and restart it",
    applies=_assigned_vips,
    rules_out_successor=True,
    needs_agent=True,
    every_s=3600.0,
    confirm_s=0.0,
)
def vip_capabilities(context: Context) -> Iterator[Observation]:
    """An agent that assigns a VIP has CAP_NET_ADMIN and CAP_NET_RAW."""
    if missing := [name for name, number in CAPABILITIES.items() if not capabilities.is_effective(number)]:
        yield failed("", f"the agent on {context.node} lacks the capabilities for a VIP ({', '.join(missing)})")


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="keepalived would not assign the VIP there",
    remedy="Give the file and its directory to the agent's user",
    applies=lambda context: _vips(context, Mode.KEEPALIVED),
    rules_out_successor=True,
)
def vip_track_file(context: Context) -> Iterator[Observation]:
    """The agent can replace keepalived's `track_file`."""
    for path in {options.track_file for _, options in _vips(context, Mode.KEEPALIVED) if isinstance(options, KeepalivedVipOptions)}:
        try:
            require_replaceable(path)
        except ActionError as error:
            yield failed(str(path), f"{context.node} {error}")
        else:
            yield passed(str(path))


def _port_behind_the_vip(context: Context) -> int | None:
    """Return the port at which clients of the VIP reach the service, or None if they may reach something else that forwards to it."""
    instance = instance_of(context.group, context.node)
    has_proxy = any(getattr(entry, kind) is not None for entry in context.group.follows_leader for kind in known_kinds(Package.PROXIES))
    is_container = isinstance(instance, Service) and instance.container is not None
    is_for_discovery = isinstance(instance, Redis) and instance.discovery is not None and instance.discovery.announce == "member"
    return None if has_proxy or is_container or is_for_discovery or instance.external_port != instance.port else instance.port


def _should_listen(context: Context) -> bool:
    instance = instance_of(context.group, context.node)
    runs_only_on_the_leader = isinstance(instance, Service) and instance.runs == "leader"
    return context.is_server_running and not (runs_only_on_the_leader and context.is_standby)


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it refuses the clients of the VIP as the leader",
    remedy="Let it listen on all addresses (Postgres: listen_addresses, Redis: bind), and restart it",
    applies=lambda context: _assigned_vips(context, Mode.KEEPALIVED) and _port_behind_the_vip(context),
    runs_while=_should_listen,
    rules_out_successor=True,
    every_s=15.0,
    confirm_s=5.0,
)
def vip_listener(context: Context) -> Iterator[Observation]:
    """A running service listens on each VIP, or on all addresses."""
    port = _port_behind_the_vip(context)
    assert port is not None
    try:
        listening = listening_addresses(port)
    except OSError as error:
        yield unknown("", f"{context.node} cannot list its sockets ({reason_of(error)})")
        return
    if not listening:
        yield unknown("", f"nothing listens at port {port} on {context.node}")
        return
    for address, _ in _assigned_vips(context, Mode.KEEPALIVED):
        if any(local == address or (local.is_unspecified and local.version == address.version) for local in listening):
            yield passed(f"vip {address}")
        else:
            others = ", ".join(sorted(map(str, listening)))
            yield failed(f"vip {address}", f"the service on {context.node} listens at port {port} on {others}, but not on {address}")
