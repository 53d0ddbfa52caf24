"""Warnings about a configuration that is valid but risky. `config check` prints one line for each. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.address import host_and_port, is_only_here
from agent.configuration.document import Document, dotted
from agent.configuration.engine_section import instance_of
from agent.configuration.gate_references import named
from agent.configuration.group_spec import NO_KEY, failsafe_absence
from agent.configuration.model import Configuration, Lease
from agent.configuration.wording import nearest
from agent.decision.group import Durability, FenceLayer
from agent.toolkit.secrets import is_secret_key
from agent.toolkit.units import format_duration


def cautions(configuration: Configuration) -> tuple[str, ...]:
    """Return all warnings about the configuration."""
    return (
        *device_cautions(configuration),
        *failsafe_cautions(configuration),
        *_unfenced(configuration),
        *_no_synchronous_standby(configuration),
        *_nobody_may(configuration),
        *_lone_addresses(configuration),
        *_unjudged(configuration),
        *_parts(configuration),
        *_one_cluster(configuration),
    )


def cautions_of_words(document: Document) -> Iterator[str]:
    """Yield a warning for each secret that contains `$$`, which the loader reads as a single dollar sign."""
    for path, spot in document.spots.items():
        if "$$" in (spot.written or "") and any(isinstance(step, str) and is_secret_key(step) for step in path):
            yield f"line {spot.line}: {dotted(path)}: `$$` is read as one dollar sign. Write `$$$$` for two, or put the secret in a file"


def _unfenced(configuration: Configuration) -> Iterator[str]:
    for name, group in configuration.groups.items():
        if group.fence != "auto" and FenceLayer.WATCHDOG not in group.fence and not group.is_led_elsewhere:
            yield (
                f"group {name}: fence does not include watchdog, so the primary is not fenced if its agent hangs. This can cause split "
                "brain"
            )


def _no_synchronous_standby(configuration: Configuration) -> Iterator[str]:
    for name, group in configuration.groups.items():
        able = [node for node, candidacy in group.candidacies.items() if candidacy.may_be_synchronous]
        if group.durability is Durability.SYNC and len(able) < 2 and any(member.nosync for member in group.members.values()):
            when = f" while {able[0]} is the primary" if able else ""
            yield (
                f"group {name}: nosync leaves no synchronous standby{when}, so commits wait for none and there is no failover "
                "candidate. Remove nosync from a member"
            )


def _nobody_may(configuration: Configuration) -> Iterator[str]:
    """Warn if no API tokens are configured, because an agent without tokens accepts operator requests only over loopback."""
    on_network = [name for name, node in configuration.nodes.items() if not is_only_here(host_and_port(node.api)[0])]
    if configuration.api.tokens_file is None and configuration.groups and on_network:
        yield "api.tokens_file is not set, so agents that listen on the network reject pause, resume and switchover requests"


def _lone_addresses(configuration: Configuration) -> Iterator[str]:
    """Warn about loopback addresses in a group that spans hosts, where they make each node connect to itself.

    This is an easy mistake, because loopback is the default address.
    """
    nodes = configuration.nodes
    for name, group in configuration.groups.items() if configuration.coordination.consul is not None else ():
        members = {node: nodes[node].address for node in group.members}
        voters = {node: host_and_port(nodes[node].api)[0] for node in (*group.members, *group.witnesses)}
        for key, hosts in (("address", members), ("api", voters)):
            lone = [node for node, host in hosts.items() if is_only_here(host)]
            if len(lone) < len(hosts):
                yield from (
                    f"group {name}: nodes.{node}.{key} is {hosts[node]}, which other hosts cannot use to reach {node}" for node in lone
                )


def _unjudged(configuration: Configuration) -> Iterator[str]:
    """Warn if a check in `health` requires a check that is not in `health`.

    While the required check is unhealthy, the dependent one is not run and is unknown, and an unknown check never causes a failover.
    """
    for name, group in configuration.groups.items():
        health = {check for node in group.members for check in instance_of(group, node).judged_by}
        for check in sorted(health):
            for other in configuration.checks[check].requires:
                if other not in health:
                    yield (
                        f"group {name}: health lists {check} but not {other}, which it requires. No failover happens while {other} is "
                        "unhealthy; add it to health"
                    )


def _parts(configuration: Configuration) -> Iterator[str]:
    """Warn if a gate needs a node pool that is not configured. The name is usually misspelt, and the gate then never opens."""
    for name, gate in configuration.gates.items():
        for check, part in sorted(need.split("/", 1) for need in named(gate) if "/" in need):
            pools = getattr(getattr(configuration.checks[check].options, "provider", None), "pools", {})
            if pools and part not in pools:
                yield f"gate {name}: check {check} has no pool {part}{nearest(part, pools)}; configured pools are {', '.join(pools)}"


def _one_cluster(configuration: Configuration) -> Iterator[str]:
    """Warn if both cloudspaces of `ha` are the same Kubernetes cluster, which leaves nothing to fail over to."""
    ha = configuration.ha
    if ha is None or ha.secondary is None:
        return
    one, other = (configuration.checks[name].options for name in (ha.primary, ha.secondary))
    for key in ("kubeconfig", "url"):
        place = getattr(one, key, None)
        if place is not None and place == getattr(other, key, None) and getattr(one, "context", None) == getattr(other, "context", None):
            yield f"ha: {ha.primary} and {ha.secondary} check the same Kubernetes cluster ({key} is {place} for both)"


def device_cautions(configuration: Configuration) -> Iterator[str]:
    """Warn about watchdog devices that reset the host so late that another member may already be the leader.

    This is not an error, because a late reset is still better than none.
    """
    for name, node in configuration.nodes.items():
        for group_name, group in configuration.groups.items():
            if (
                node.watchdog is None
                or group.is_led_elsewhere
                or name not in group.members
                or node.watchdog.timeout <= longest_s(group.lease)
            ):
                continue
            given = format_duration(node.watchdog.timeout)
            most = format_duration(longest_s(group.lease))
            yield (
                f"node {name}: watchdog.timeout {given} exceeds the lease margin of group {group_name} (ttl + fence_budget - renew = "
                f"{most}), so another member may be promoted before this host is reset"
            )


def longest_s(lease: Lease) -> float:
    """Return the longest safe timeout of a watchdog device.

    This is what remains of the lease and fence_budget just before a renewal. A device that was last fed then must fire within that time.
    """
    return round(lease.ttl + lease.fence_budget - lease.renew, 3)


def failsafe_cautions(configuration: Configuration) -> Iterator[str]:
    """Yield a warning for each group that has no failsafe mode only because api.peer_key_file is not set."""
    if configuration.coordination.consul is None:
        return
    for name, group in configuration.groups.items():
        if not group.is_led_elsewhere and failsafe_absence(configuration, name) == NO_KEY:
            yield (
                f"group {name}: failsafe mode is off because {NO_KEY}. A Consul leader election that takes longer than ttl causes a "
                "write outage"
            )
