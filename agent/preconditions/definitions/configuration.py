"""Settings in the configuration that are valid but risky, which `config check` warns of."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.check_kinds import ignored_options
from agent.configuration.check_labels import labels_of
from agent.configuration.engine_section import instance_of, postgres_of
from agent.configuration.group_spec import NO_PEER_KEY, failsafe_off_reason
from agent.configuration.parsing.document import dotted_path
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.postgres_settings import durability_risk, lacks_address, parameter_path, value_text
from agent.configuration.references.gate_references import needs_in
from agent.decision.group import Durability, FenceLayer
from agent.decision.severity import Severity
from agent.preconditions.catalogue import REMOVED_NAMES, by_result_name
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition
from agent.toolkit.text import clean
from agent.toolkit.units import format_duration
from checks.json_conditions import suspected_literals

_risk = partial(precondition, Scope.FILE, Severity.INFO, in_check=Severity.WARNING, topic="configuration")


@precondition(Scope.FILE, Severity.WARNING, consequence="the entry accepts nothing", remedy="Correct or remove it")
def accepted_names(context: Context) -> Iterator[Observation]:
    """Each entry of `preconditions.accept` names a known precondition, node and group."""
    configuration = context.configuration
    engines = {group.engine for group in configuration.groups.values()}
    for index, entry in enumerate(configuration.preconditions.accept):
        names = by_result_name(engines)
        if entry.name not in names:  # this may import the client library of another engine
            names = by_result_name()
        for key, value, known in (
            ("name", None if entry.name in REMOVED_NAMES else entry.name, names),
            ("node", entry.node, configuration.nodes),
            ("group", entry.group, configuration.groups),
        ):
            if value is not None and value not in known:
                place = f"preconditions.accept[{index}].{key}"
                yield failed(place, f"{place}: {value} is unknown{did_you_mean(value, known)}")


@precondition(
    Scope.FILE,
    Severity.WARNING,
    consequence="no other node could connect to it after its next restart",
    remedy="Use `*`, or set it for each member",
)
def listen_addresses(context: Context) -> Iterator[Observation]:
    """A `listen_addresses` in `postgres.parameters` includes the member's address."""
    for name, group in context.configuration.groups.items():
        for node in group.members if group.engine == "postgres" else ():
            instance = postgres_of(group, node)
            address = context.configuration.nodes[node].address
            for key, value in instance.parameters.items():
                if key.lower() == "listen_addresses" and instance.published_port is None and lacks_address(value_text(value), address):
                    place = dotted_path(parameter_path(name, group, node, key))
                    yield failed(f"{name}/{node}", f"{place} lacks {address}, the address of {node}", group=name)


@_risk(consequence="another member may be promoted before this host is reset", remedy="Lower the timeout, or raise lease.ttl")
def watchdog_device_timeout(context: Context) -> Iterator[Observation]:
    """A watchdog device resets its host within ttl + fence_budget - renew.

    In the worst case it was last fed just before a renewal was due. A longer timeout is no error, because a late reset is better than none.
    """
    for name, group in context.configuration.groups_with_a_lease.items():
        limit_s = round(group.lease.ttl + group.lease.fence_budget - group.lease.renew, 3)
        for node in group.members:
            device = context.configuration.nodes[node].watchdog
            if device is not None and device.timeout > limit_s:
                margin = f"the lease margin (ttl + fence_budget - renew = {format_duration(limit_s)})"
                yield failed(f"{name}/{node}", f"watchdog.timeout {format_duration(device.timeout)} of {node} exceeds {margin}", group=name)


@_risk(
    consequence="an election in the coordinator that takes longer than ttl causes a write outage",
    remedy="Set api.peer_key_file on every node",
    applies=lambda context: context.configuration.coordination.cluster,
    topic="no_peer_key",
)
def peer_key(context: Context) -> Iterator[Observation]:
    """The agents have the peer key that failsafe mode needs."""
    for name in context.configuration.groups_with_a_lease:
        if failsafe_off_reason(context.configuration, name) == NO_PEER_KEY:
            yield failed(name, "failsafe mode is off because api.peer_key_file is not set", group=name)


@_risk(
    consequence="the primary is not fenced if its agent hangs, which can cause split brain",
    remedy="Remove `fence`, so that all layers are used",
    topic="missing_fence",
    in_doctor=Severity.CRITICAL,
)
def watchdog_fence(context: Context) -> Iterator[Observation]:
    """A group's `fence` includes the watchdog."""
    for name, group in context.configuration.groups_with_a_lease.items():
        if group.fence != "auto" and FenceLayer.WATCHDOG not in group.fence:
            yield failed(name, "fence does not include watchdog", group=name)


@_risk(consequence="commits wait for none and there is no failover candidate", remedy="Remove nosync from a member")
def synchronous_candidate(context: Context) -> Iterator[Observation]:
    """In `sync`, `nosync` leaves a member that can be the synchronous standby."""
    for name, group in context.configuration.groups.items():
        eligible = [node for node, candidacy in group.candidacies.items() if candidacy.may_be_synchronous]
        if group.durability is Durability.SYNC and len(eligible) < 2 and any(member.nosync for member in group.members.values()):
            when = f" while {eligible[0]} is the primary" if eligible else ""
            yield failed(name, f"nosync leaves no synchronous standby{when}", group=name)


@_risk(consequence="acknowledged commits can be lost", remedy="Remove it, or list it in durability_exceptions.settings")
def durable_parameters(context: Context) -> Iterator[Observation]:
    """No value in `postgres.parameters` weakens durability, unless it is declared as intended."""
    for name, group in context.configuration.groups.items():
        for node in group.members if group.engine == "postgres" else ():
            instance = postgres_of(group, node)
            for key, value in instance.parameters.items():
                risk = durability_risk(key, value_text(value), is_synchronous=group.durability is Durability.SYNC)
                if risk and key.lower() not in instance.durability_exceptions.settings:
                    place = dotted_path(parameter_path(name, group, node, key))
                    yield failed(place, f"{place} is {value_text(value)}", consequence=risk, group=name)


@_risk(consequence="agents that listen on the network reject pause, resume and switchover requests", remedy="Set it on every node")
def api_tokens(context: Context) -> Iterator[Observation]:
    """Agents that listen on the network have API tokens."""
    configuration = context.configuration
    is_on_network = any(not is_local_only(host_and_port(node.api)[0]) for node in configuration.nodes.values())
    if configuration.api.tokens_file is None and configuration.groups and is_on_network:
        yield failed("", "api.tokens_file is not set")


@_risk(
    consequence="other hosts cannot reach that node",
    remedy="Set an address that they can reach; the default is loopback",
    applies=lambda context: context.configuration.coordination.cluster,
)
def node_addresses(context: Context) -> Iterator[Observation]:
    """A group that spans hosts has no loopback address."""
    nodes = context.configuration.nodes
    for name, group in context.configuration.groups.items():
        members = {node: nodes[node].address for node in group.members}
        voters = {node: host_and_port(nodes[node].api)[0] for node in (*group.members, *group.witnesses)}
        for key, hosts in (("address", members), ("api", voters)):
            on_loopback = [node for node, host in hosts.items() if is_local_only(host)]
            for node in on_loopback if len(on_loopback) < len(hosts) else ():
                yield failed(f"{name}/{node}.{key}", f"nodes.{node}.{key} is {hosts[node]}", group=name)


@_risk(consequence="no failover happens while the required check is unhealthy", remedy="Add it to health")
def health_requirements(context: Context) -> Iterator[Observation]:
    """A service's `health` also lists the checks that its checks require."""
    for name, group in context.configuration.groups.items():
        health = {check for node in group.members for check in instance_of(group, node).health_checks}
        for check in sorted(health):
            for other in sorted({*context.configuration.checks[check].requires} - health):
                yield failed(f"{name}/{check}/{other}", f"health lists {check} but not {other}, which it requires", group=name)


@_risk(consequence="the gate may never open", remedy="Correct the name, or configure the pool")
def gate_pools(context: Context) -> Iterator[Observation]:
    """Each node pool that a gate needs is configured."""
    for name, gate in context.configuration.gates.items():
        for check, part in sorted(need.split("/", 1) for need in needs_in(gate) if "/" in need):
            pools = getattr(getattr(context.configuration.checks[check].options, "provider", None), "pools", {})
            if pools and part not in pools:
                sentence = f"gate {name}: check {check} has no pool {part}{did_you_mean(part, pools)}, only {', '.join(pools)}"
                yield failed(f"{name}/{check}/{part}", sentence)


@_risk(consequence="there is nothing to fail over to", remedy="Point one of them at the other cluster")
def distinct_clusters(context: Context) -> Iterator[Observation]:
    """The two cloudspaces of `ha` are different Kubernetes clusters."""
    ha = context.configuration.ha
    if ha is None or ha.secondary is None:
        return
    primary, secondary = (context.configuration.checks[name].options for name in (ha.primary, ha.secondary))
    has_same_context = getattr(primary, "context", None) == getattr(secondary, "context", None)
    for key in ("kubeconfig", "url"):
        location = getattr(primary, key, None)
        if location is not None and location == getattr(secondary, key, None) and has_same_context:
            yield failed(key, f"ha: {ha.primary} and {ha.secondary} check the same Kubernetes cluster ({key} is {location} for both)")


@_risk(consequence="the check can be healthy without that test", remedy="Raise the level, or remove the option")
def check_options(context: Context) -> Iterator[Observation]:
    """No check has an option that its level ignores."""
    for name, check in context.configuration.checks.items():
        for key, level in ignored_options(check):
            sentence = f"checks.{name}.{key} is ignored at level {check.level}"
            yield failed(f"{name}/{key}", sentence, remedy=f"Set `level: {level}`, or remove the option")


@_risk(consequence="the comparison is never true", remedy="Write text in single quotes, and other values in backquotes")
def json_conditions(context: Context) -> Iterator[Observation]:
    """No expression in `expect_json` compares with a field that looks like a value, as `status == "DOWN"` does."""
    for name, check in context.configuration.checks.items():
        for expression in getattr(check.options, "expect_json", ()) if check.type == "http" else ():
            for field, literal in suspected_literals(expression):
                yield failed(f"{name}/{field}", f"checks.{name}.expect_json: {clean(field)} names a field; the value is {clean(literal)}")


@_risk(consequence="the channel receives nothing", remedy="Correct the labels of the channel or of the checks")
def channel_labels(context: Context) -> Iterator[Observation]:
    """A channel with `labels` selects at least one check."""
    checks = context.configuration.checks.values()
    for name, channel in context.configuration.notifications.items():
        if channel.labels and not any(channel.selects(labels_of(check.labels)) for check in checks):
            yield failed(name, f"no check has the labels of notifications.{name}")
