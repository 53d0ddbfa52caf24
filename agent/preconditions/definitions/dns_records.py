"""Whether the providers would accept the configured DNS records, and what taking them over would change."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from typing import Any

from actions.base import ActionError
from actions.endpoint import AnyEndpoint, Leader
from agent.configuration.routing import managed_dns_names, site_of_node
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, unknown
from agent.routing.endpoint_builder import UnavailableEndpoint, build_endpoints, local_leader
lazy from actions.dns.zone import DnsName, NotReplaceable

TIMEOUT_S = 8.0


def dns_entries(context: Context) -> list[tuple[str, Any]]:
    """Return the group and the options of each `dns` entry."""
    groups = context.configuration.groups
    return [(name, entry.dns) for name, group in groups.items() for entry in group.follows_leader if entry.dns is not None]


def _failover_records(context: Context) -> list[tuple[str, Any]]:
    return [(name, dns) for name, dns in dns_entries(context) if dns.provider == "route53" and dns.set_identifier is not None]


@precondition(
    Scope.FILE,
    Severity.WARNING,
    consequence="Route 53 would reject the record",
    remedy="Set health_check, or remove set_identifier",
    applies=_failover_records,
)
def route53_health_check(context: Context) -> Iterator[Observation]:
    """A Route 53 entry with `set_identifier` has a `health_check`, unless all its targets are aliases."""
    configuration = context.configuration
    for name, dns in _failover_records(context):
        group = configuration.groups[name]
        targets = [dns.addresses.get(node) or dns.addresses.get(site_of_node(configuration, group, node), ("",)) for node in group.members]
        if dns.health_check is None and any(target[0] not in dns.aliases for target in targets):
            record = managed_dns_names(dns)[0]
            yield failed(f"{dns.zone_id}/{record}", f"the dns entry for {record} has set_identifier but no health_check", group=name)


@precondition(
    Scope.DOCTOR,
    Severity.INFO,
    consequence="clients of these names would be sent to the leader",
    remedy="Check that this is intended, and that no other tool manages them (docs/dns.md#take-over-an-existing-name)",
    applies=dns_entries,
)
async def dns_takeover(context: Context) -> AsyncIterator[Observation]:
    """The DNS records are as quorate maintains them. Otherwise the finding lists what the first update would change."""
    previews = []
    for name in dict.fromkeys(name for name, _ in dns_entries(context)):
        group = context.configuration.groups[name]
        members = _members(context, name)
        endpoints = build_endpoints(name, group, members[0].site)
        previews += [_preview(endpoint, members) for endpoint in endpoints if isinstance(endpoint, DnsName | UnavailableEndpoint)]
    for observation in await asyncio.gather(*previews):
        yield observation


def _members(context: Context, group: str) -> list[Leader]:
    """Return the group's members, with its leader first if an agent reports one."""
    documents = [status for status in context.statuses.values() if not isinstance(status, str)]
    leaders = {status.leader for document in documents for status in document.groups if status.name == group}
    nodes = sorted(context.configuration.groups[group].members, key=lambda node: node not in leaders)
    return [local_leader(context.configuration, group, node) for node in nodes]


async def _preview(endpoint: AnyEndpoint, members: list[Leader]) -> Observation:
    if not isinstance(endpoint, DnsName):
        return unknown(endpoint.name, f"{endpoint.name} could not be read, because this host lacks a Python package")
    try:
        async with asyncio.timeout(TIMEOUT_S):
            changes = await endpoint.preview(members)
        observation = failed("", f"the first update of {endpoint.name} would {'; '.join(changes)}") if changes else passed()
    except NotReplaceable as error:
        remedy = "Delete those records, or choose another name"
        observation = failed("", str(error), severity=Severity.CRITICAL, consequence="the name cannot follow the leader", remedy=remedy)
    except (ActionError, TimeoutError) as error:
        observation = unknown("", f"{endpoint.name} could not be read ({str(error) or f'no response within {TIMEOUT_S:g} s'})")
    finally:
        await endpoint.close()
    return replace(observation, subject=f"{members[0].group}/{endpoint.name}", group=members[0].group)
