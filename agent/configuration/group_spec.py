"""Builds a group's GroupSpec for the decision core, and determines the name of the local node. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.configuration.engine_section import instance_of
from agent.configuration.followers import hook_roles
from agent.configuration.model import Configuration, Group
from agent.configuration.wording import nearest
from agent.decision.group import FenceLayer, GroupSpec, Sites
from agent.decision.lease import Terms
from agent.toolkit.errors import ConfigurationError, UsageError

NODE_VARIABLE = "QUORATE_NODE"
AUTO_FENCES = frozenset({FenceLayer.SEAL, FenceLayer.WATCHDOG})
"""What `fence: auto` demands; the kernel layer, where the host can do it, stands beside these. One that fails is taken away again."""
NO_KEY = "api.peer_key_file is not set, so the agents cannot authenticate each other"


def group_spec_of(configuration: Configuration, group_name: str) -> GroupSpec:
    """The group as the core reads it. Raises UsageError for an unknown group, naming the nearest."""
    if group_name not in configuration.groups:
        raise UsageError(f"unknown group {group_name}{nearest(group_name, configuration.groups) or _list(configuration.groups)}")
    group = configuration.groups[group_name]
    absence = failsafe_absence(configuration, group_name)
    spec = GroupSpec(
        name=group_name,
        engine=group.engine,
        members=group.candidacies,
        witnesses=group.witnesses,
        terms=Terms(group.lease.ttl, group.lease.fence_budget),
        renew_s=group.lease.renew,
        patience_s=group.quorum.patience,
        durability=group.durability,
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
        required_fences=required_fences_of(group),
        hooks=hook_roles(group),
        dns_ttl_s=float(max((follower.dns.ttl for follower in group.follows_leader if follower.dns is not None), default=0)),
        failsafe=not absence,
        failsafe_absence=absence,
        sites=_sites_of(configuration, group),
    )
    return spec.with_active_site(group.sites.first if group.sites is not None and consul_sites(configuration) else None)


def consul_sites(configuration: Configuration) -> tuple[str, ...]:
    """The two sites, if each has its own Consul cluster."""
    consul = configuration.coordination.consul
    return () if consul is None else tuple(sorted(consul.sites or ()))


def has_sites(configuration: Configuration) -> bool:
    """Whether the sites of the nodes are more than labels."""
    return bool(consul_sites(configuration)) or any(group.sites is not None for group in configuration.groups.values())


def nodes_sharing_coordinator(configuration: Configuration, node: str) -> tuple[str, ...]:
    """The nodes whose check results reach this one, including itself: all of them, or those of its site if that has its own Consul."""
    if not consul_sites(configuration):
        return tuple(configuration.nodes)
    return tuple(name for name, other in configuration.nodes.items() if other.site == configuration.nodes[node].site)


def _sites_of(configuration: Configuration, group: Group) -> Sites | None:
    if group.sites is None:
        return None
    of = {name: configuration.nodes[name].site or "" for name in (*group.members, *group.witnesses)}
    return Sites(of, group.sites.sync_standby, group.sites.failover_delay)


def failsafe_absence(configuration: Configuration, group_name: str) -> str:
    """Why the group's holder does not ask the voters for promises; empty: it does. Without a shared key nobody asks and nobody promises."""
    group = configuration.groups[group_name]
    if not group.lease.failsafe:
        return "lease.failsafe is false"
    alone = len({*group.members, *group.witnesses}) == 1
    return "" if alone or configuration.api.peer_key_file is not None else NO_KEY


def required_fences_of(group: Group) -> frozenset[FenceLayer]:
    """The layers that must stand before a member may lead; none where somebody else decides who leads."""
    if group.is_led_elsewhere:
        return frozenset()
    return AUTO_FENCES if group.fence == "auto" else frozenset(group.fence)


def is_in_a_group(configuration: Configuration, node: str) -> bool:
    """Such a node runs its checks in workers. Witnesses count, because a leader in failsafe mode needs their prompt replies."""
    return any(node in group.members or node in group.witnesses for group in configuration.groups.values())


def node_named(configuration: Configuration, given: str | None, environment: Mapping[str, str], hostname: str) -> str:
    """This node's name: `given` (--node), else QUORATE_NODE, else the file's only node, else the host name.

    The host name matches whole, up to its first dot, or with - for each dot. Raises UsageError if `given` is unknown, and
    ConfigurationError if the variable or the host name is.
    """
    if given is not None:
        if given not in configuration.nodes:
            raise UsageError(f"unknown node {given} in --node{_hint(given, configuration)}")
        return given
    named = environment.get(NODE_VARIABLE)
    if named:
        if named not in configuration.nodes:
            raise ConfigurationError((f"unknown node {named} in {NODE_VARIABLE}{_hint(named, configuration)}",))
        return named
    if len(configuration.nodes) == 1:
        return next(iter(configuration.nodes))
    small = hostname.lower()
    for candidate in (hostname, small, small.partition(".")[0], small.replace(".", "-")):
        if candidate in configuration.nodes:
            return candidate
    sentence = f"host name {hostname} matches no node{_hint(hostname, configuration)}. Select the node with --node or {NODE_VARIABLE}"
    raise ConfigurationError((sentence,))


def _hint(name: str, configuration: Configuration) -> str:
    return nearest(name, configuration.nodes) or _list(configuration.nodes)


def _list(names: Mapping[str, object]) -> str:
    return f"; the configuration has {', '.join(sorted(names)[:20]) or 'none'}"
