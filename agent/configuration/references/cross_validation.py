"""Cross-validation of the configuration: names that must exist and values that must be consistent. Pure.

Each function validates one aspect and yields its errors. The loader drops an error whose `depends_on` includes a path that has an error
itself, so a section that contains a mistake is not also reported as missing.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from fnmatch import fnmatchcase

from agent.configuration.address import is_ip_address
from agent.configuration.check_kinds import validate_options
from agent.configuration.discovery import discovery_problems
from agent.configuration.engine_section import merged_section
from agent.configuration.group_spec import NO_PEER_KEY, failsafe_off_reason, has_sites, required_fences_of
from agent.configuration.model import Configuration, Group, Node
from agent.configuration.parsing.document import Document, Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean, planned_value_message
from agent.configuration.postgres_settings import settings_problems
from agent.configuration.references.backup_references import backup_problems
from agent.configuration.references.coordination_references import coordination_problems
from agent.configuration.references.drill_references import validate_drills
from agent.configuration.references.gate_references import validate_gates
from agent.configuration.references.notification_references import validate_notifications
from agent.configuration.references.remediation_references import validate_remediations
from agent.configuration.references.traffic_references import traffic_problems
from agent.configuration.remote_fence import validate_remote_fences
from agent.configuration.routing import validate_routing
from agent.configuration.sections.instances import INSTANCES, Instance, Postgres
from agent.decision.group import Durability, FenceLayer
from agent.toolkit.units import format_duration
from checks.loading import is_plugin
lazy from agent.configuration.references.site_references import site_problems

MIN_TTL_S = 0.5
MIN_FENCE_BUDGET_S = 0.1
MAX_WATCHDOG_TIMEOUT_S = 600
MAX_TTL_S = 600.0
MAX_FENCE_BUDGET_S = 60.0
MAX_GUARDED_GROUPS = 32
"""The watchdog refuses more than each of these three."""
MAX_HELD_REPLICAS = 32
"""The holder of a Redis primary's replies exempts no more replicas."""
MAX_HINTS = 50
"""Limit on "did you mean" hints, because each one searches what may be thousands of names."""


def cross_validate(configuration: Configuration, document: Document, *, skip_plugins: bool = False) -> list[Problem]:
    """Return all inconsistencies between parts of the file. `document` provides the names and values as they were written."""
    nodes = document.names("nodes")
    return [
        *coordination_problems(configuration.coordination),
        *_api_address_problems(configuration),
        *_check_problems(configuration, document, skip_plugins=skip_plugins),
        *_dependency_problems(configuration, document.names("checks")),
        *_maintenance_problems(configuration, document.names("checks")),
        *(problem for name, group in configuration.groups.items() for problem in _group_problems(name, group, nodes, configuration.nodes)),
        *_engine_problems(configuration, document),
        *validate_external_failover(configuration),
        *validate_routing(configuration),
        *discovery_problems(configuration),
        *validate_failsafe(configuration),
        *validate_remote_fences(configuration),
        *backup_problems(configuration),
        *validate_watchdog_devices(configuration),
        *_watchdog_problems(configuration),
        *validate_gates(configuration, document),
        *validate_remediations(configuration, document),
        *validate_notifications(configuration),
        *validate_drills(configuration, document),
        *_site_problems(configuration, document),
        *traffic_problems(configuration, document),
    ]


def _site_problems(configuration: Configuration, document: Document) -> Iterator[Problem]:
    if has_sites(configuration):
        yield from site_problems(configuration, document)


# ------------------------------------------------------------------ nodes


def _api_address_problems(configuration: Configuration) -> Iterator[Problem]:
    node_by_address: dict[str, str] = {}
    for name, node in configuration.nodes.items():
        other = node_by_address.setdefault(node.api.lower(), name)
        if other != name:
            sentence = f"the agent of {other} listens on the same address; each agent needs its own"
            yield Problem(("nodes", name, "api"), sentence, (("nodes", name, "api"), ("nodes", other, "api")))


def _node_list_problems(path: Path, names: tuple[str, ...], nodes: tuple[str, ...]) -> Iterator[Problem]:
    """Yield an error for each unknown or repeated name in a list of nodes."""
    for index, name in enumerate(names):
        if name not in nodes:
            yield Problem((*path, index), f"unknown node {name}{did_you_mean(name, nodes)}")
        elif name in names[:index]:
            yield Problem((*path, index), f"node {name} is listed twice")


# ------------------------------------------------------------------ checks


def _check_problems(configuration: Configuration, document: Document, *, skip_plugins: bool) -> Iterator[Problem]:
    for name, entry in configuration.checks.items():
        if not (skip_plugins and is_plugin(entry.type)):
            yield from validate_options(name, entry, document.locations)[1]
        if entry.on is not None:
            yield from _node_list_problems(("checks", name, "on"), entry.on, document.names("nodes"))
            if not entry.on:
                yield Problem(("checks", name, "on"), "the list is empty; remove the key to run the check on all nodes")
        elif entry.type == "heartbeat" and not is_plugin(entry.type) and len(configuration.nodes) > 1:
            sentence = "set `on` to the node that the job calls, because each node that runs this check expects its own heartbeats"
            yield Problem(("checks", name), sentence, (("checks", name, "on"),))


def _maintenance_problems(configuration: Configuration, checks: tuple[str, ...]) -> Iterator[Problem]:
    for name, window in configuration.maintenance_windows.items():
        for index, pattern in enumerate(window.checks):
            if not any(fnmatchcase(check, pattern) for check in checks):
                yield Problem(("maintenance_windows", name, "checks", index), f"no check matches {pattern}{did_you_mean(pattern, checks)}")


def _dependency_problems(configuration: Configuration, checks: tuple[str, ...]) -> Iterator[Problem]:
    required = {name: entry.requires for name, entry in configuration.checks.items()}
    check_names = frozenset(checks)
    hints = 0
    for name, dependencies in required.items():
        for index, dependency in enumerate(dependencies):
            if dependency not in check_names:
                hints += 1
                hint = did_you_mean(dependency, checks) if hints <= MAX_HINTS else ""
                yield Problem(("checks", name, "requires", index), f"unknown check {dependency}{hint}")
    for cycle in _cycles(required):
        first = cycle[0]
        index = required[first].index(cycle[1])
        yield Problem(("checks", first, "requires", index), f"circular dependency {' -> '.join(cycle)}")


def _cycles(required: Mapping[str, tuple[str, ...]]) -> Iterator[tuple[str, ...]]:
    """Yield each dependency cycle once, as its names with the first repeated at the end. The search is depth-first and iterative."""
    visited: set[str] = set()
    for start in required:
        path: list[str] = []
        stack: list[Iterator[str]] = [iter((start,))]
        while stack:
            name = next(stack[-1], None)
            if name is None:
                stack.pop()
                visited.update(path[-1:])
                path = path[:-1]
            elif name in path:
                yield (*path[path.index(name) :], name)
            elif name not in visited and name in required:
                path.append(name)
                stack.append(iter(required[name]))


# ------------------------------------------------------------------ groups


def _group_problems(name: str, group: Group, node_names: tuple[str, ...], nodes: Mapping[str, Node]) -> Iterator[Problem]:
    base: Path = ("groups", name)
    for member in group.members:
        if member not in node_names:
            yield Problem((*base, "members", member), f"unknown node {member}{did_you_mean(member, node_names)}")
    yield from _node_list_problems((*base, "witnesses"), group.witnesses, node_names)
    for index, witness in enumerate(group.witnesses):
        if witness in group.members:
            yield Problem((*base, "witnesses", index), f"{witness} is already a member, and members also vote; remove it from witnesses")
    if all(member.nofailover or member.priority == 0 for member in group.members.values()):
        yield Problem((*base, "members"), "no member can become the leader, because each has nofailover or priority 0")
    if group.durability is Durability.QUORUM:
        yield Problem((*base, "durability"), planned_value_message("quorum", ("async", "sync")))
    if group.engine == "redis" and group.durability is Durability.SYNC and group.sites is not None and group.sites.first is not None:
        sentence = "sync is not supported for Redis if each site has its own coordinator, because a lost site would prevent every failover"
        yield Problem((*base, "durability"), f"{sentence}; remove this key", ((*base, "sites"),))
    if group.engine == "redis" and group.durability is Durability.SYNC and len(group.members) > MAX_HELD_REPLICAS + 1:
        sentence = f"a Redis group in sync can have at most {MAX_HELD_REPLICAS + 1} members, not {len(group.members)}"
        yield Problem((*base, "members"), sentence, ((*base, "durability"),))
    if group.member_checks and group.engine not in ("postgres", "redis"):
        yield Problem((*base, "member_checks"), "only Postgres and Redis members get checks; remove this key, and write them in `checks`")
    yield from _strict_mode_problems(base, group)
    yield from _fence_problems(base, group, nodes)
    yield from _timing_problems(base, group)


def _strict_mode_problems(base: Path, group: Group) -> Iterator[Problem]:
    if group.sync_timeout != "never" or group.has_external_failover:
        return
    if group.durability is not Durability.SYNC:
        sentence = "never has no effect without `durability: sync`; set that, or remove this key"
        yield Problem((*base, "sync_timeout"), sentence, ((*base, "durability"),))
    elif sum(candidacy.may_be_synchronous for candidacy in group.candidacies.values()) < 2:
        sentence = (
            "never needs two members without nosync, nofailover or priority 0, or commits would wait for ever; add one, or set a duration"
        )
        yield Problem((*base, "sync_timeout"), sentence, ((*base, "members"),))


def _fence_problems(base: Path, group: Group, nodes: Mapping[str, Node]) -> Iterator[Problem]:
    if group.fence == "auto":
        return
    for index, layer in enumerate(group.fence):
        if layer in group.fence[:index]:
            yield Problem((*base, "fence", index), f"{layer} is listed twice")
    if FenceLayer.KERNEL in group.fence:
        for name in sorted({*group.members, *group.witnesses} & nodes.keys()):
            if not is_ip_address(nodes[name].address):
                sentence = (
                    "expected an IP address, because the `kernel` fence admits the group's nodes by address and does not resolve host names"
                )
                yield Problem(("nodes", name, "address"), sentence)


def _timing_problems(base: Path, group: Group) -> Iterator[Problem]:
    """Check the group's time limits against each other. An error is suppressed if one of the values involved is itself invalid."""
    lease = group.lease
    lease_path = (*base, "lease")
    ttl = format_duration(lease.ttl)
    if lease.ttl < MIN_TTL_S:
        yield Problem((*lease_path, "ttl"), f"expected at least {format_duration(MIN_TTL_S)}, not {ttl}", (lease_path,))
    if lease.renew * 2 >= lease.ttl:
        half = format_duration(lease.ttl / 2)
        sentence = (
            f"expected less than half of ttl ({half}), not {format_duration(lease.renew)}, so that the lease survives one lost renewal"
        )
        yield Problem((*lease_path, "renew"), sentence, (lease_path,))
    if lease.fence_budget < MIN_FENCE_BUDGET_S:
        minimum = format_duration(MIN_FENCE_BUDGET_S)
        yield Problem(
            (*lease_path, "fence_budget"), f"expected at least {minimum}, not {format_duration(lease.fence_budget)}", (lease_path,)
        )
    if lease.renew > group.quorum.patience:
        sentence = f"expected at least lease.renew ({format_duration(lease.renew)}), not {format_duration(group.quorum.patience)}"
        yield Problem((*base, "quorum", "patience"), sentence, (lease_path, (*base, "quorum")))
    if group.cooldown < lease.ttl:
        sentence = f"expected at least ttl ({ttl}), not {format_duration(group.cooldown)}, to prevent back-to-back failovers"
        yield Problem((*base, "cooldown"), sentence, (lease_path, (*base, "cooldown")))


# ------------------------------------------------------------------ engine sections


def _engine_problems(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in each member's merged engine settings, and the conflicts between instances."""
    instances: list[tuple[Path, str, Instance]] = []
    for name, group in configuration.groups.items():
        yield from _other_engine_sections(name, group)
        section_path: Path = ("groups", name, group.engine)
        if group.section() is None and section_path in document.locations:
            continue  # the section exists but is invalid, which is already reported
        if group.section() is None and not any(member.extra_values for member in group.members.values()):
            yield Problem(section_path, f"this section is required for engine {group.engine}")
            continue
        nodes_by_problem: dict[Problem, list[str]] = {}
        for node in group.members:
            merged = merged_section(group, node, name, document.locations)
            for problem in merged.problems:
                nodes_by_problem.setdefault(problem, []).append(node)
            if merged.model is not None and not merged.problems and node in configuration.nodes:
                instances.append((("groups", name, "members", node), node, merged.model))
        for problem, nodes in nodes_by_problem.items():
            affects_only_some = len(nodes) < len(group.members) and problem.path[:3] == section_path
            yield replace(problem, sentence=f"{problem.sentence} (for {', '.join(nodes)})") if affects_only_some else problem
    yield from _collisions(configuration, instances)
    yield from dict.fromkeys(problem for instance in instances for problem in _instance_problems(configuration, document, *instance))


def _instance_problems(configuration: Configuration, document: Document, path: Path, node: str, instance: Instance) -> Iterator[Problem]:
    """Check a member's instance settings against the rest of the file: its health checks, fencing and replication keys."""
    group = configuration.groups[str(path[1])]
    group_path = path[:2]
    check_names = document.names("checks")
    for name in instance.health_checks:
        entry = configuration.checks.get(name)
        if name not in check_names:
            yield Problem((*group_path, group.engine, "health"), f"unknown check {name}{did_you_mean(name, check_names)}")
        elif entry is not None and entry.on is not None and node not in entry.on:
            yield Problem((*group_path, group.engine, "health"), f"check {name} does not run on {node}; add the node to the check's `on`")
    if instance.fenced_port is None and group.fence != "auto" and FenceLayer.KERNEL in group.fence:
        yield Problem(
            (*group_path, "fence"), f"the kernel fence needs a port to block, but the instance on {node} has none that can be blocked"
        )
    if isinstance(instance, Postgres):
        yield from settings_problems(str(path[1]), group, node, instance)
    if isinstance(instance, Postgres) and instance.logical_slots == "failover" and group.durability is not Durability.SYNC:
        sentence = "this needs `durability: sync`, because a consumer could otherwise get ahead of the standby that is promoted"
        yield Problem((*group_path, "postgres", "logical_slots"), sentence, ((*group_path, "durability"),))
    if not instance.has_data and group.durability is not Durability.ASYNC:
        yield Problem((*group_path, "durability"), f"engine {group.engine} does not replicate data; remove this key")
    if not instance.has_data and group.on_diverged == "hold":
        yield Problem((*group_path, "on_diverged"), f"engine {group.engine} does not replicate data; remove this key")


def _other_engine_sections(name: str, group: Group) -> Iterator[Problem]:
    for engine in INSTANCES:
        if engine != group.engine and getattr(group, engine) is not None:
            yield Problem(("groups", name, engine), f"this group's engine is {group.engine}; remove this section or change the engine")


def _collisions(configuration: Configuration, instances: list[tuple[Path, str, Instance]]) -> Iterator[Problem]:
    """Yield an error if two instances share an address and port or, with the local coordinator (one host), a data directory."""
    by_address: dict[tuple[str, int], str] = {}
    by_directory: dict[str, str] = {}
    for path, node, instance in instances:
        depends_on = (path[:2], ("nodes",))
        label = other = f"{node} in group {path[1]}"
        if instance.external_port is not None:
            other = by_address.setdefault((configuration.nodes[node].address.lower(), instance.external_port), label)
        if other != label:
            yield Problem((*path, "port"), f"{other} uses the same address and port; each instance needs its own", depends_on)
        other = label if instance.exclusive_directory is None else by_directory.setdefault(str(instance.exclusive_directory), label)
        if other != label and configuration.coordination.local is not None:
            yield Problem((*path, "data_dir"), f"{other} uses the same directory; each instance on a host needs its own", depends_on)


FAILOVER_KEYS = (
    *("lease", "fence", "quorum", "durability", "max_lag", "on_crash", "restart_timeout", "sync_timeout", "cooldown"),
    *("remote_fence", "on_diverged"),
)
"""Group keys that apply only if quorate itself manages failover."""
PREFERENCE_KEYS = ("priority", "nofailover")
STANDBY_KEYS = ("nosync", "noloadbalance")


def validate_external_failover(configuration: Configuration) -> Iterator[Problem]:
    """Reject the keys that would make quorate elect, fence or promote in a group whose failover Sentinel manages.

    Two failover managers for one service are worse than none. The keys are rejected instead of ignored, because their author would
    otherwise rely on a protection that does not exist.
    """
    for name, group in configuration.groups.items():
        if not group.has_external_failover:
            continue
        owner = f"{group.engine} manages failover for this group"
        for key in FAILOVER_KEYS:
            if key in group.model_fields_set:
                yield Problem(("groups", name, key), f"{owner}, so quorate does not elect or fence; remove this key")
        for node, member in group.members.items():
            for key in STANDBY_KEYS:
                if key in member.model_fields_set:
                    yield Problem(("groups", name, "members", node, key), f"{owner}, where this key is not supported; remove it")
            for key in PREFERENCE_KEYS:
                if key in member.model_fields_set:
                    yield Problem(
                        ("groups", name, "members", node, key), f"{owner}; remove this key and set replica-priority in Redis instead"
                    )


def validate_failsafe(configuration: Configuration) -> Iterator[Problem]:
    """Reject an explicit `failsafe: true` that cannot work for lack of a peer key.

    A group that relies on the default gets only a warning, because a default must not make a file invalid. The local coordinator is exempt,
    since it cannot become unreachable.
    """
    if configuration.coordination.cluster is None:
        return
    for name, group in configuration.groups.items():
        if "failsafe" in group.lease.model_fields_set and failsafe_off_reason(configuration, name) == NO_PEER_KEY:
            yield Problem(("groups", name, "lease", "failsafe"), NO_PEER_KEY, (("api",), ("groups", name, "lease")))


def _watchdog_problems(configuration: Configuration) -> Iterator[Problem]:
    """Reject what a node's watchdog would refuse to guard, because that member could then never lead."""
    guarded: Counter[str] = Counter()
    for name, group in configuration.groups.items():
        if FenceLayer.WATCHDOG not in required_fences_of(group):
            continue
        guarded.update(group.members.keys())
        for key, seconds, limit_s in (("ttl", group.lease.ttl, MAX_TTL_S), ("fence_budget", group.lease.fence_budget, MAX_FENCE_BUDGET_S)):
            if seconds > limit_s:
                yield Problem(
                    ("groups", name, "lease", key), f"expected at most {format_duration(limit_s)}, not {format_duration(seconds)}"
                )
        for node in (node for node in group.members if guarded[node] == MAX_GUARDED_GROUPS + 1):
            sentence = f"a node can be a member of at most {MAX_GUARDED_GROUPS} groups; run a further node on this host for the others"
            yield Problem(("groups", name, "members", node), sentence)


def validate_watchdog_devices(configuration: Configuration) -> Iterator[Problem]:
    """Reject watchdog timeouts that a device cannot use: fractions of a second, and values above the maximum."""
    for name, node in configuration.nodes.items():
        if node.watchdog is not None and (
            node.watchdog.timeout != int(node.watchdog.timeout) or node.watchdog.timeout > MAX_WATCHDOG_TIMEOUT_S
        ):
            timeout = format_duration(node.watchdog.timeout)
            sentence = f"expected whole seconds, at most {format_duration(MAX_WATCHDOG_TIMEOUT_S)}, not {timeout}"
            yield Problem(("nodes", name, "watchdog", "timeout"), sentence)
