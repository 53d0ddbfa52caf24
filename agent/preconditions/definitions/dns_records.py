"""Whether the providers would accept the configured DNS records."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from agent.configuration.routing import managed_dns_names, site_of_node
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition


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
