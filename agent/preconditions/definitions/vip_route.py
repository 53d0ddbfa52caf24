"""Whether the network delivers a VIP to the leader that holds it. A cloud's network ignores the announcements of the default mode."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface

from actions.vip.interfaces import link_towards
from agent.configuration.address import host_and_port, is_ip_address
from agent.configuration.engine_section import instance_of
from agent.configuration.routing import applies_in, site_of_node, vips_of
from agent.decision.routing.client_route import running_leader
from agent.decision.severity import Severity
from agent.decision.view import View, VipState
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, untestable
from agent.preconditions.reachability import connection_failure
from agent.toolkit.instant import Instant
from agent.toolkit.threads import in_thread
from checks.network import Failure, Reason

Interface = IPv4Interface | IPv6Interface


def _holder(context: Context) -> str | None:
    """Return the leader, if it is another node of this site and should be reachable through its VIPs."""
    assert context.agent is not None
    sentinel = context.agent.parts.sentinel_groups.get(context.group_name)
    if sentinel is None:
        leader = None if context.view is None else _leader_with_vips(context.view, context.clock.now())
    else:
        leader = None if sentinel.is_failing_over else sentinel.verdict.leader
    nodes = context.configuration.nodes
    return leader if leader in nodes and leader != context.node and nodes[leader].site == nodes[context.node].site else None


def _leader_with_vips(view: View, now: Instant) -> str | None:
    """Other findings report a VIP that the leader lacks, or whose link is down."""
    leader = running_leader(view, now)
    if leader is None:
        return None
    member = view.members[leader]
    has_vips = bool(member.vips) and all(vip.state is VipState.PRESENT for vip in member.vips)
    return leader if has_vips and (member.preconditions is None or member.preconditions.has_vip_link is not False) else None


def _neighbouring_vips(context: Context) -> list[Interface]:
    """Return the VIPs in whose network this node is. Some clouds give a host only a /32, so its configured address counts too. Blocks."""
    site = site_of_node(context.configuration, context.group, context.node)
    own = context.configuration.nodes[context.node].address

    def is_neighbour(vip: Interface) -> bool:
        link = link_towards(vip.ip)
        return is_ip_address(own) and ip_address(own) in vip.network if link is None else link.is_up and link.has_carrier

    return [*filter(is_neighbour, (ip_interface(vip.address) for vip in vips_of(context.group) if applies_in(site, vip.options)))]


async def _silence(host: str, port: int) -> Failure | None:
    """Return why no host answers at this address. A refusal is an answer, and `vip_listener` reports it."""
    failure = await connection_failure(host, port)
    return None if failure is None or failure.reason is Reason.REFUSED else failure


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="clients probably do not reach the leader",
    remedy="In a cloud, use a floating address, a proxy or DNS instead (docs/vip.md). Elsewhere, check the firewalls and the switch",
    applies=lambda context: vips_of(context.group),
    runs_while=_holder,
    needs_agent=True,
    confirm_s=15.0,
)
async def vip_reachable(context: Context) -> AsyncIterator[Observation]:
    """Each node in a VIP's network reaches the leader through it, if it does at the leader's own address."""
    leader = _holder(context)
    assert leader is not None
    node = context.configuration.nodes[leader]
    port = instance_of(context.group, leader).external_port or host_and_port(node.api)[1]
    addresses = [str(vip.ip) for vip in await in_thread(_neighbouring_vips, context)]
    failures = await asyncio.gather(*(_silence(address, port) for address in addresses))
    is_conclusive = any(failures) and await _silence(node.address, port) is None and _holder(context) == leader
    for address, failure in zip(addresses, failures, strict=True):
        subject = f"vip {address}"
        if failure is None:
            yield passed(subject)
        elif is_conclusive and failure.is_conclusive:
            yield failed(subject, f"{context.node} reaches {leader} at its own address, but not at the VIP ({failure.sentence})")
        else:
            yield untestable(subject, f"{context.node} cannot test the VIP {address} now ({failure.sentence})")
