"""Builds a group's GroupSpec for the decision core, and determines the name of the local node. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration, Group
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.routing import hook_roles
from agent.decision.group import Durability, FenceLayer, GroupSpec, Sites
from agent.decision.lease import Terms
from agent.toolkit.errors import ConfigurationError, UsageError
from agent.toolkit.system.local_peer import is_loopback

NODE_VARIABLE = "QUORATE_NODE"
AUTO_FENCES = frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG})
"""The layers that `fence: auto` requires. The kernel layer is added if the host supports it, and is dropped again if it fails."""
NO_PEER_KEY = "api.peer_key_file is not set, so the agents cannot authenticate each other"


def group_spec_of(configuration: Configuration, group_name: str) -> GroupSpec:
    """Return the group's settings for the decision core. Raises UsageError, with the closest name, for an unknown group."""
    if group_name not in configuration.groups:
        raise UsageError(
            f"unknown group {group_name}{did_you_mean(group_name, configuration.groups) or _configured_names_hint(configuration.groups)}"
        )
    group = configuration.groups[group_name]
    off_reason = failsafe_off_reason(configuration, group_name)
    spec = GroupSpec(
        name=group_name,
        engine=group.engine,
        members=group.candidacies,
        witnesses=group.witnesses,
        terms=Terms(group.lease.ttl, group.lease.fence_budget),
        renew_s=group.lease.renew,
        patience_s=group.quorum.patience,
        durability=durability_of(configuration, group_name),
        keeps_confirmed_writes=group.engine == "redis" and group.insists_on_sync,
        max_lag_bytes=group.max_lag,
        on_crash=group.on_crash,
        restart_timeout_s=group.restart_timeout,
        sync_timeout_s=group.standby_timeout_s,
        is_strict=group.sync_timeout == "never",
        cooldown_s=group.cooldown,
        forced_takeovers=group.quorum.forced_takeovers,
        preempt_after_s=instance_of(group, min(group.members)).preempt_after_s,
        remote_fence=group.remote_fence is not None,
        holds_diverged=group.on_diverged == "hold",
        holds_lost_writes=group.on_diverged == "auto",
        required_fences=required_fences_of(group),
        hooks=hook_roles(group),
        dns_ttl_s=float(max((routing.dns.ttl for routing in group.follows_leader if routing.dns is not None), default=0)),
        failsafe=not off_reason,
        failsafe_absence=off_reason,
        sites=_sites_of(configuration, group),
    )
    return spec.with_active_site(group.sites.first if group.sites is not None and coordinator_sites(configuration) else None)


def durability_of(configuration: Configuration, group_name: str) -> Durability:
    """Return the group's durability. The default of Redis is `async` on loopback addresses, where its replies cannot be held."""
    group = configuration.groups[group_name]
    is_impossible = group.engine == "redis" and not group.insists_on_sync and is_on_loopback(configuration, group_name)
    return Durability.ASYNC if is_impossible else group.durability


def is_on_loopback(configuration: Configuration, group_name: str) -> bool:
    """Return whether all members have loopback addresses. Their Redis may be in protected mode, and accept no other address."""
    addresses = (configuration.nodes[name].address for name in configuration.groups[group_name].members)
    return all(address == "localhost" or is_loopback(address) for address in addresses)


def coordinator_sites(configuration: Configuration) -> tuple[str, ...]:
    """Return the two sites if each has its own coordinator, or else an empty tuple."""
    cluster = configuration.coordination.cluster
    return () if cluster is None else tuple(sorted(cluster.sites or ()))


def has_sites(configuration: Configuration) -> bool:
    """Return whether the nodes' sites affect behaviour, instead of being only labels."""
    return bool(coordinator_sites(configuration)) or any(group.sites is not None for group in configuration.groups.values())


def nodes_sharing_coordinator(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return the nodes that use the same coordinator as `node`, including `node` itself.

    If each site has its own coordinator, these are the nodes of the same site. Otherwise they are all nodes. Only their check results
    reach `node`.
    """
    if not coordinator_sites(configuration):
        return tuple(configuration.nodes)
    return tuple(name for name, other in configuration.nodes.items() if other.site == configuration.nodes[node].site)


def _sites_of(configuration: Configuration, group: Group) -> Sites | None:
    if group.sites is None:
        return None
    site_by_node = {name: configuration.nodes[name].site or "" for name in (*group.members, *group.witnesses)}
    return Sites(site_by_node, group.sites.sync_standby, group.sites.failover_delay)


def failsafe_off_reason(configuration: Configuration, group_name: str) -> str:
    """Return why the group has no failsafe mode, or "" if it has.

    Without a shared key, the agents neither request nor give failsafe acknowledgements.
    """
    group = configuration.groups[group_name]
    if not group.lease.failsafe:
        return "lease.failsafe is false"
    is_single_node = len({*group.members, *group.witnesses}) == 1
    return "" if is_single_node or configuration.api.peer_key_file is not None else NO_PEER_KEY


def required_fences_of(group: Group) -> frozenset[FenceLayer]:
    """Return the fencing layers that must be armed before a member may lead. There are none if Sentinel manages failover."""
    if group.has_external_failover:
        return frozenset()
    return AUTO_FENCES if group.fence == "auto" else frozenset(group.fence)


def nodes_by_coordinator(configuration: Configuration) -> list[tuple[str, ...]]:
    """Group the nodes by the coordinator they use. A local coordinator is a file on each host, and a site may have its own cluster."""
    if configuration.coordination.local is None:
        return sorted({nodes_sharing_coordinator(configuration, name) for name in configuration.nodes})
    hosts = {name: node.api.rpartition(":")[0] for name, node in configuration.nodes.items()}
    return sorted({tuple(name for name in hosts if hosts[name] == host) for host in hosts.values()})


def is_in_a_group(configuration: Configuration, node: str) -> bool:
    """Return whether the node is a member or witness of a group, and therefore runs its checks in worker processes.

    Witnesses count because a leader in failsafe mode needs their prompt replies.
    """
    return any(node in group.members or node in group.witnesses for group in configuration.groups.values())


def local_node_name(configuration: Configuration, requested: str | None, environment: Mapping[str, str], hostname: str) -> str:
    """Return this node's name: `requested` (--node), else QUORATE_NODE, else the file's only node, else the host name.

    The host name is tried in full, then up to its first dot, then with each dot replaced by a hyphen. Raises UsageError if `requested` is
    not a configured node, and ConfigurationError if QUORATE_NODE or the host name matches no node.
    """
    if requested is not None:
        if requested not in configuration.nodes:
            raise UsageError(f"unknown node {requested} in --node{_node_hint(requested, configuration)}")
        return requested
    from_environment = environment.get(NODE_VARIABLE)
    if from_environment:
        if from_environment not in configuration.nodes:
            raise ConfigurationError((f"unknown node {from_environment} in {NODE_VARIABLE}{_node_hint(from_environment, configuration)}",))
        return from_environment
    if len(configuration.nodes) == 1:
        return next(iter(configuration.nodes))
    lowercase = hostname.lower()
    for candidate in (hostname, lowercase, lowercase.partition(".")[0], lowercase.replace(".", "-")):
        if candidate in configuration.nodes:
            return candidate
    sentence = f"host name {hostname} matches no node{_node_hint(hostname, configuration)}. Select the node with --node or {NODE_VARIABLE}"
    raise ConfigurationError((sentence,))


def _node_hint(name: str, configuration: Configuration) -> str:
    return did_you_mean(name, configuration.nodes) or _configured_names_hint(configuration.nodes)


def _configured_names_hint(names: Mapping[str, object]) -> str:
    return f"; the configuration has {', '.join(sorted(names)[:20]) or 'none'}"
