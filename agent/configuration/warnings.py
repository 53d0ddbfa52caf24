"""Warnings about a configuration that is valid but risky. `config check` prints one line for each. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.document import Document, dotted_path
from agent.configuration.engine_section import instance_of, postgres_of
from agent.configuration.error_messages import did_you_mean
from agent.configuration.gate_references import needs_in
from agent.configuration.group_spec import NO_PEER_KEY, failsafe_off_reason
from agent.configuration.model import Configuration, Lease
from agent.configuration.postgres_settings import durability_risk, parameter_path, value_text
from agent.decision.group import Durability, FenceLayer
from agent.toolkit.masking import is_secret_key
from agent.toolkit.units import format_duration


def configuration_warnings(configuration: Configuration) -> tuple[str, ...]:
    """Return all warnings about the configuration."""
    return (
        *watchdog_device_warnings(configuration),
        *failsafe_warnings(configuration),
        *fence_warnings(configuration),
        *_no_synchronous_standby(configuration),
        *_risky_parameters(configuration),
        *_no_api_tokens(configuration),
        *_loopback_addresses(configuration),
        *_unlisted_required_checks(configuration),
        *_unknown_pools(configuration),
        *_same_cluster(configuration),
    )


def value_warnings(document: Document) -> Iterator[str]:
    """Yield a warning for each secret that contains `$$`, which the loader reads as a single dollar sign."""
    for path, location in document.locations.items():
        if "$$" in (location.raw_text or "") and any(isinstance(step, str) and is_secret_key(step) for step in path):
            yield (
                f"line {location.line}: {dotted_path(path)}: `$$` is read as one dollar sign. Write `$$$$` for two, "
                "or put the secret in a file"
            )


def fence_warnings(configuration: Configuration) -> Iterator[str]:
    """Yield a warning for each group whose fences lack the watchdog."""
    for name, group in configuration.groups.items():
        if group.fence != "auto" and FenceLayer.WATCHDOG not in group.fence and not group.has_external_failover:
            yield (
                f"group {name}: fence does not include watchdog, so the primary is not fenced if its agent hangs. This can cause split "
                "brain"
            )


def _no_synchronous_standby(configuration: Configuration) -> Iterator[str]:
    for name, group in configuration.groups.items():
        eligible = [node for node, candidacy in group.candidacies.items() if candidacy.may_be_synchronous]
        if group.durability is Durability.SYNC and len(eligible) < 2 and any(member.nosync for member in group.members.values()):
            when = f" while {eligible[0]} is the primary" if eligible else ""
            yield (
                f"group {name}: nosync leaves no synchronous standby{when}, so commits wait for none and there is no failover "
                "candidate. Remove nosync from a member"
            )


def _risky_parameters(configuration: Configuration) -> Iterator[str]:
    """Warn of values in `postgres.parameters` that endanger acknowledged commits, unless they are declared as intended."""
    for name, group in configuration.groups.items():
        warnings: dict[str, None] = {}
        for node in group.members if group.engine == "postgres" else ():
            instance = postgres_of(group, node)
            for key, value in instance.parameters.items():
                risk = durability_risk(key, value_text(value), is_synchronous=group.durability is Durability.SYNC)
                if risk and key.lower() not in instance.durability_exceptions.settings:
                    place = dotted_path(parameter_path(name, group, node, key))
                    warnings[f"{place} is {value_text(value)}, so {risk}. Remove it, or list it in durability_exceptions.settings"] = None
        yield from warnings


def _no_api_tokens(configuration: Configuration) -> Iterator[str]:
    """Warn if no API tokens are configured, because an agent without tokens accepts operator requests only over loopback."""
    on_network = [name for name, node in configuration.nodes.items() if not is_local_only(host_and_port(node.api)[0])]
    if configuration.api.tokens_file is None and configuration.groups and on_network:
        yield "api.tokens_file is not set, so agents that listen on the network reject pause, resume and switchover requests"


def _loopback_addresses(configuration: Configuration) -> Iterator[str]:
    """Warn about loopback addresses in a group that spans hosts, where they make each node connect to itself.

    This is an easy mistake, because loopback is the default address.
    """
    nodes = configuration.nodes
    for name, group in configuration.groups.items() if configuration.coordination.consul is not None else ():
        members = {node: nodes[node].address for node in group.members}
        voters = {node: host_and_port(nodes[node].api)[0] for node in (*group.members, *group.witnesses)}
        for key, hosts in (("address", members), ("api", voters)):
            loopback_nodes = [node for node, host in hosts.items() if is_local_only(host)]
            if len(loopback_nodes) < len(hosts):
                yield from (
                    f"group {name}: nodes.{node}.{key} is {hosts[node]}, which other hosts cannot use to reach {node}"
                    for node in loopback_nodes
                )


def _unlisted_required_checks(configuration: Configuration) -> Iterator[str]:
    """Warn if a check in `health` requires a check that is not in `health`.

    While the required check is unhealthy, the dependent one is not run and is unknown, and an unknown check never causes a failover.
    """
    for name, group in configuration.groups.items():
        health = {check for node in group.members for check in instance_of(group, node).health_checks}
        for check in sorted(health):
            for other in configuration.checks[check].requires:
                if other not in health:
                    yield (
                        f"group {name}: health lists {check} but not {other}, which it requires. No failover happens while {other} is "
                        "unhealthy; add it to health"
                    )


def _unknown_pools(configuration: Configuration) -> Iterator[str]:
    """Warn if a gate needs a node pool that is not configured. The name is usually misspelt, and the gate then never opens."""
    for name, gate in configuration.gates.items():
        for check, part in sorted(need.split("/", 1) for need in needs_in(gate) if "/" in need):
            pools = getattr(getattr(configuration.checks[check].options, "provider", None), "pools", {})
            if pools and part not in pools:
                yield f"gate {name}: check {check} has no pool {part}{did_you_mean(part, pools)}; configured pools are {', '.join(pools)}"


def _same_cluster(configuration: Configuration) -> Iterator[str]:
    """Warn if both cloudspaces of `ha` are the same Kubernetes cluster, which leaves nothing to fail over to."""
    ha = configuration.ha
    if ha is None or ha.secondary is None:
        return
    primary, secondary = (configuration.checks[name].options for name in (ha.primary, ha.secondary))
    for key in ("kubeconfig", "url"):
        location = getattr(primary, key, None)
        if (
            location is not None
            and location == getattr(secondary, key, None)
            and getattr(primary, "context", None) == getattr(secondary, "context", None)
        ):
            yield f"ha: {ha.primary} and {ha.secondary} check the same Kubernetes cluster ({key} is {location} for both)"


def watchdog_device_warnings(configuration: Configuration) -> Iterator[str]:
    """Warn about watchdog devices that reset the host so late that another member may already be the leader.

    This is not an error, because a late reset is still better than none.
    """
    for name, node in configuration.nodes.items():
        for group_name, group in configuration.groups.items():
            if (
                node.watchdog is None
                or group.has_external_failover
                or name not in group.members
                or node.watchdog.timeout <= max_watchdog_timeout_s(group.lease)
            ):
                continue
            timeout = format_duration(node.watchdog.timeout)
            limit = format_duration(max_watchdog_timeout_s(group.lease))
            yield (
                f"node {name}: watchdog.timeout {timeout} exceeds the lease margin of group {group_name} (ttl + fence_budget - renew = "
                f"{limit}), so another member may be promoted before this host is reset"
            )


def max_watchdog_timeout_s(lease: Lease) -> float:
    """Return the longest safe timeout of a watchdog device, which is ttl + fence_budget - renew.

    In the worst case the device was last fed just before a lease renewal was due. It must then reset the host before the rest of the lease
    and the fence_budget have elapsed.
    """
    return round(lease.ttl + lease.fence_budget - lease.renew, 3)


def failsafe_warnings(configuration: Configuration) -> Iterator[str]:
    """Yield a warning for each group that has no failsafe mode only because api.peer_key_file is not set."""
    if configuration.coordination.consul is None:
        return
    for name, group in configuration.groups.items():
        if not group.has_external_failover and failsafe_off_reason(configuration, name) == NO_PEER_KEY:
            yield (
                f"group {name}: failsafe mode is off because {NO_PEER_KEY}. A Consul leader election that takes longer than ttl causes a "
                "write outage"
            )
