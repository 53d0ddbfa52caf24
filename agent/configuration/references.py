"""Cross-validation of the configuration: names that must exist and values that must be consistent. Pure.

Each function validates one aspect and yields its errors. The loader drops an error whose `depends_on` includes a path that has an error
itself, so a section that contains a mistake is not also reported as missing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace

from agent.configuration.address import is_number
from agent.configuration.backup_references import backup_problems
from agent.configuration.check_kinds import judge_options
from agent.configuration.document import Document, Path, Problem
from agent.configuration.drill_references import judge_drills
from agent.configuration.engine_section import merged_section
from agent.configuration.followers import judge_followers
from agent.configuration.gate_references import judge_gates
from agent.configuration.group_spec import NO_KEY, failsafe_absence, has_sites
from agent.configuration.instances import INSTANCES, Instance
from agent.configuration.model import Configuration, ConsulConnection, Group, Node
from agent.configuration.notification_references import judge_notifications
from agent.configuration.remediation_references import judge_remediations
from agent.configuration.remote_fence import judge_remote_fences
from agent.configuration.traffic_references import traffic_problems
from agent.configuration.wording import nearest, not_yet
from agent.decision.group import Durability, FenceLayer
from agent.toolkit.units import format_duration
from checks.loading import is_plugin

SHORTEST_TTL_S = 0.5
SHORTEST_FENCE_BUDGET_S = 0.1
LONGEST_DEVICE_S = 600
MOST_HINTS = 50
"""Limit on "did you mean" hints, because each one searches what may be thousands of names."""


def judge(configuration: Configuration, document: Document, *, skip_plugins: bool = False) -> list[Problem]:
    """Return all inconsistencies between parts of the file. `document` provides the names and values as they were written."""
    nodes = document.names("nodes")
    return [
        *_coordination(configuration),
        *_api_addresses(configuration),
        *_checks(configuration, document, skip_plugins=skip_plugins),
        *_requires(configuration, document.names("checks")),
        *(problem for name, group in configuration.groups.items() for problem in _group(name, group, nodes, configuration.nodes)),
        *_engines(configuration, document),
        *judge_owner(configuration),
        *judge_followers(configuration),
        *judge_failsafe(configuration),
        *judge_remote_fences(configuration),
        *backup_problems(configuration),
        *judge_devices(configuration),
        *judge_gates(configuration, document),
        *judge_remediations(configuration, document),
        *judge_notifications(configuration),
        *judge_drills(configuration, document),
        *_sites(configuration, document),
        *traffic_problems(configuration, document),
    ]


def _sites(configuration: Configuration, document: Document) -> Iterator[Problem]:
    if has_sites(configuration):
        from agent.configuration.site_references import site_problems  # noqa: PLC0415 - needed only if the file has sites

        yield from site_problems(configuration, document)


# ------------------------------------------------------------------ coordination and nodes


def _coordination(configuration: Configuration) -> Iterator[Problem]:
    given = configuration.coordination
    if given.consul is not None and given.local is not None:
        yield Problem(("coordination",), "consul and local are mutually exclusive; set exactly one of them")
    elif given.consul is not None and given.consul.sites:
        for site, own in given.consul.sites.items():
            for problem in _consul((), given.consul.in_site(site)):
                base = ("coordination", "consul", *(("sites", site) if problem.path[0] in own.model_fields_set else ()))
                yield Problem((*base, *problem.path), problem.sentence, (("coordination",),))
    elif given.consul is not None:
        yield from _consul(("coordination", "consul"), given.consul)
    elif given.local is None:
        sentence = "no coordinator is configured; set consul.url or, for a single host, local.path"
        yield Problem(("coordination",), sentence)


def _consul(base: Path, consul: ConsulConnection) -> Iterator[Problem]:
    if not consul.urls:
        yield Problem((*base, "url"), "the list is empty; remove the key to use http://127.0.0.1:8500")
        return
    for place, url in enumerate(consul.urls):
        if url in consul.urls[:place]:
            yield Problem((*base, "url", place), "duplicate URL")
        elif url.split(":")[0] != consul.urls[0].split(":")[0]:
            yield Problem(
                (*base, "url", place), "all URLs must use the same scheme (http or https), because the token is sent to each of them"
            )
    if consul.token is not None and consul.token_file is not None:
        yield Problem((*base, "token"), "token and token_file are mutually exclusive")
    if consul.ca is not None and consul.ca_file is not None:
        yield Problem((*base, "ca_file"), "ca_file is an earlier name of ca; set only one of them")
    if all(url.startswith("http:") for url in consul.urls):
        for name in ("ca", "ca_file", "cert", "key"):
            if getattr(consul, name) is not None:
                yield Problem((*base, name), "this key requires an https URL", ((*base, "url"), (*base, "sites")))


def _api_addresses(configuration: Configuration) -> Iterator[Problem]:
    first: dict[str, str] = {}
    for name, node in configuration.nodes.items():
        other = first.setdefault(node.api.lower(), name)
        if other != name:
            sentence = f"the agent of {other} listens on the same address; each agent needs its own"
            yield Problem(("nodes", name, "api"), sentence, (("nodes", name, "api"), ("nodes", other, "api")))


def _node_names(path: Path, given: tuple[str, ...], nodes: tuple[str, ...]) -> Iterator[Problem]:
    """Yield an error for each unknown or repeated name in a list of nodes."""
    for place, name in enumerate(given):
        if name not in nodes:
            yield Problem((*path, place), f"unknown node {name}{nearest(name, nodes)}")
        elif name in given[:place]:
            yield Problem((*path, place), f"node {name} is listed twice")


# ------------------------------------------------------------------ checks


def _checks(configuration: Configuration, document: Document, *, skip_plugins: bool) -> Iterator[Problem]:
    for name, entry in configuration.checks.items():
        if not (skip_plugins and is_plugin(entry.type)):
            yield from judge_options(name, entry, document.spots)[1]
        if entry.on is not None:
            yield from _node_names(("checks", name, "on"), entry.on, document.names("nodes"))
            if not entry.on:
                yield Problem(("checks", name, "on"), "the list is empty; remove the key to run the check on all nodes")


def _requires(configuration: Configuration, checks: tuple[str, ...]) -> Iterator[Problem]:
    required = {name: entry.requires for name, entry in configuration.checks.items()}
    known = frozenset(checks)
    hints = 0
    for name, wanted in required.items():
        for place, other in enumerate(wanted):
            if other not in known:
                hints += 1
                hint = nearest(other, checks) if hints <= MOST_HINTS else ""
                yield Problem(("checks", name, "requires", place), f"unknown check {other}{hint}")
    for ring in _rings(required):
        first = ring[0]
        place = required[first].index(ring[1])
        yield Problem(("checks", first, "requires", place), f"circular dependency {' -> '.join(ring)}")


def _rings(required: Mapping[str, tuple[str, ...]]) -> Iterator[tuple[str, ...]]:
    """Yield each dependency cycle once, as its names with the first repeated at the end. The search is depth-first and iterative."""
    done: set[str] = set()
    for start in required:
        way: list[str] = []
        rest: list[Iterator[str]] = [iter((start,))]
        while rest:
            name = next(rest[-1], None)
            if name is None:
                rest.pop()
                done.update(way[-1:])
                way = way[:-1]
            elif name in way:
                yield (*way[way.index(name) :], name)
            elif name not in done and name in required:
                way.append(name)
                rest.append(iter(required[name]))


# ------------------------------------------------------------------ groups


def _group(name: str, group: Group, known: tuple[str, ...], nodes: Mapping[str, Node]) -> Iterator[Problem]:
    base: Path = ("groups", name)
    for member in group.members:
        if member not in known:
            yield Problem((*base, "members", member), f"unknown node {member}{nearest(member, known)}")
    yield from _node_names((*base, "witnesses"), group.witnesses, known)
    for place, witness in enumerate(group.witnesses):
        if witness in group.members:
            yield Problem((*base, "witnesses", place), f"{witness} is already a member, and members also vote; remove it from witnesses")
    if all(member.nofailover or member.priority == 0 for member in group.members.values()):
        yield Problem((*base, "members"), "no member can become the leader, because each has nofailover or priority 0")
    if group.durability is Durability.QUORUM:
        yield Problem((*base, "durability"), not_yet("quorum", ("async", "sync")))
    if group.durability is Durability.SYNC and INSTANCES[group.engine].why_not_sync:
        yield Problem((*base, "durability"), INSTANCES[group.engine].why_not_sync)
    yield from _strict_mode(base, group)
    yield from _fences(base, group, nodes)
    yield from _limits(base, group)


def _strict_mode(base: Path, group: Group) -> Iterator[Problem]:
    if group.sync_timeout != "never" or group.is_led_elsewhere:
        return
    if group.durability is not Durability.SYNC:
        sentence = "never has no effect without `durability: sync`; set that, or remove this key"
        yield Problem((*base, "sync_timeout"), sentence, ((*base, "durability"),))
    elif sum(candidacy.may_be_synchronous for candidacy in group.candidacies.values()) < 2:
        sentence = (
            "never needs two members without nosync, nofailover or priority 0, or commits would wait for ever; add one, or set a duration"
        )
        yield Problem((*base, "sync_timeout"), sentence, ((*base, "members"),))


def _fences(base: Path, group: Group, nodes: Mapping[str, Node]) -> Iterator[Problem]:
    if group.fence == "auto":
        return
    for place, layer in enumerate(group.fence):
        if layer in group.fence[:place]:
            yield Problem((*base, "fence", place), f"{layer} is listed twice")
    if FenceLayer.KERNEL in group.fence:
        for name in sorted({*group.members, *group.witnesses} & nodes.keys()):
            if not is_number(nodes[name].address):
                sentence = (
                    "expected an IP address, because the `kernel` fence admits the group's nodes by address and does not resolve host names"
                )
                yield Problem(("nodes", name, "address"), sentence)


def _limits(base: Path, group: Group) -> Iterator[Problem]:
    """Check the group's time limits against each other. An error is suppressed if one of the values involved is itself invalid."""
    lease = group.lease
    at = (*base, "lease")
    ttl = format_duration(lease.ttl)
    if lease.ttl < SHORTEST_TTL_S:
        yield Problem((*at, "ttl"), f"expected at least {format_duration(SHORTEST_TTL_S)}, not {ttl}", (at,))
    if lease.renew * 2 >= lease.ttl:
        half = format_duration(lease.ttl / 2)
        sentence = (
            f"expected less than half of ttl ({half}), not {format_duration(lease.renew)}, so that the lease survives one lost renewal"
        )
        yield Problem((*at, "renew"), sentence, (at,))
    if lease.fence_budget < SHORTEST_FENCE_BUDGET_S:
        shortest = format_duration(SHORTEST_FENCE_BUDGET_S)
        yield Problem((*at, "fence_budget"), f"expected at least {shortest}, not {format_duration(lease.fence_budget)}", (at,))
    if lease.renew > group.quorum.patience:
        sentence = f"expected at least lease.renew ({format_duration(lease.renew)}), not {format_duration(group.quorum.patience)}"
        yield Problem((*base, "quorum", "patience"), sentence, (at, (*base, "quorum")))
    if group.cooldown < lease.ttl:
        sentence = f"expected at least ttl ({ttl}), not {format_duration(group.cooldown)}, to prevent back-to-back failovers"
        yield Problem((*base, "cooldown"), sentence, (at, (*base, "cooldown")))


# ------------------------------------------------------------------ engine sections


def _engines(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in each member's merged engine settings, and the conflicts between instances."""
    instances: list[tuple[Path, str, Instance]] = []
    for name, group in configuration.groups.items():
        yield from _sections_of_others(name, group)
        at_section: Path = ("groups", name, group.engine)
        if group.section() is None and at_section in document.spots:
            continue  # the section exists but is invalid, which is already reported
        if group.section() is None and not any(member.others for member in group.members.values()):
            yield Problem(at_section, f"this section is required for engine {group.engine}")
            continue
        told: dict[Problem, list[str]] = {}
        for node in group.members:
            merged = merged_section(group, node, name, document.spots)
            for problem in merged.problems:
                told.setdefault(problem, []).append(node)
            if merged.model is not None and not merged.problems and node in configuration.nodes:
                instances.append((("groups", name, "members", node), node, merged.model))
        for problem, nodes in told.items():
            partly = len(nodes) < len(group.members) and problem.path[:3] == at_section
            yield replace(problem, sentence=f"{problem.sentence} (for {', '.join(nodes)})") if partly else problem
    yield from _collisions(configuration, instances)
    yield from dict.fromkeys(problem for each in instances for problem in _judged(configuration, document, *each))


def _judged(configuration: Configuration, document: Document, path: Path, node: str, instance: Instance) -> Iterator[Problem]:
    """Check a member's instance settings against the rest of the file: its health checks, fencing and replication keys."""
    group = configuration.groups[str(path[1])]
    at = path[:2]
    known = document.names("checks")
    for name in instance.judged_by:
        entry = configuration.checks.get(name)
        if name not in known:
            yield Problem((*at, group.engine, "health"), f"unknown check {name}{nearest(name, known)}")
        elif entry is not None and entry.on is not None and node not in entry.on:
            yield Problem((*at, group.engine, "health"), f"check {name} does not run on {node}; add the node to the check's `on`")
    if instance.shut_port is None and group.fence != "auto" and FenceLayer.KERNEL in group.fence:
        yield Problem((*at, "fence"), f"the kernel fence needs a port to block, but the instance on {node} has none that can be blocked")
    if not instance.has_data and group.durability is not Durability.ASYNC:
        yield Problem((*at, "durability"), f"engine {group.engine} does not replicate data; remove this key")
    if not instance.has_data and group.on_diverged != "rejoin":
        yield Problem((*at, "on_diverged"), f"engine {group.engine} does not replicate data; remove this key")


def _sections_of_others(name: str, group: Group) -> Iterator[Problem]:
    for engine in INSTANCES:
        if engine != group.engine and getattr(group, engine) is not None:
            yield Problem(("groups", name, engine), f"this group's engine is {group.engine}; remove this section or change the engine")


def _collisions(configuration: Configuration, instances: list[tuple[Path, str, Instance]]) -> Iterator[Problem]:
    """Yield an error if two instances share an address and port or, with the local coordinator (one host), a data directory."""
    by_address: dict[tuple[str, int], str] = {}
    by_folder: dict[str, str] = {}
    for path, node, instance in instances:
        rests_on = (path[:2], ("nodes",))
        who = other = f"{node} in group {path[1]}"
        if instance.outer_port is not None:
            other = by_address.setdefault((configuration.nodes[node].address.lower(), instance.outer_port), who)
        if other != who:
            yield Problem((*path, "port"), f"{other} uses the same address and port; each instance needs its own", rests_on)
        other = who if instance.folder is None else by_folder.setdefault(str(instance.folder), who)
        if other != who and configuration.coordination.local is not None:
            yield Problem((*path, "data_dir"), f"{other} uses the same directory; each instance on a host needs its own", rests_on)


OWNERS_KEYS = (
    *("lease", "fence", "quorum", "durability", "max_lag", "on_crash", "restart_timeout", "sync_timeout", "cooldown"),
    *("remote_fence", "on_diverged"),
)
"""Group keys that apply only if quorate itself manages failover."""
PREFERENCES = ("priority", "nofailover")
STANDBY_KEYS = ("nosync", "noloadbalance")


def judge_owner(configuration: Configuration) -> Iterator[Problem]:
    """Reject the keys that would make quorate elect, fence or promote in a group whose failover Sentinel manages.

    Two failover managers for one service are worse than none. The keys are rejected instead of ignored, because their author would
    otherwise rely on a protection that does not exist.
    """
    for name, group in configuration.groups.items():
        if not group.is_led_elsewhere:
            continue
        owner = f"{group.engine} manages failover for this group"
        for key in OWNERS_KEYS:
            if key in group.model_fields_set:
                yield Problem(("groups", name, key), f"{owner}, so quorate does not elect or fence; remove this key")
        for node, member in group.members.items():
            for key in STANDBY_KEYS:
                if key in member.model_fields_set:
                    yield Problem(("groups", name, "members", node, key), f"{owner}, where this key is not supported; remove it")
            for key in PREFERENCES:
                if key in member.model_fields_set:
                    yield Problem(
                        ("groups", name, "members", node, key), f"{owner}; remove this key and set replica-priority in Redis instead"
                    )


def judge_failsafe(configuration: Configuration) -> Iterator[Problem]:
    """Reject an explicit `failsafe: true` that cannot work for lack of a peer key.

    A group that relies on the default gets only a warning, because a default must not make a file invalid. The local coordinator is exempt,
    since it cannot become unreachable.
    """
    if configuration.coordination.consul is None:
        return
    for name, group in configuration.groups.items():
        if "failsafe" in group.lease.model_fields_set and failsafe_absence(configuration, name) == NO_KEY:
            yield Problem(("groups", name, "lease", "failsafe"), NO_KEY, (("api",), ("groups", name, "lease")))


def judge_devices(configuration: Configuration) -> Iterator[Problem]:
    """Reject watchdog timeouts that a device cannot use: fractions of a second, and values above the maximum."""
    for name, node in configuration.nodes.items():
        if node.watchdog is not None and (node.watchdog.timeout != int(node.watchdog.timeout) or node.watchdog.timeout > LONGEST_DEVICE_S):
            given = format_duration(node.watchdog.timeout)
            sentence = f"expected whole seconds, at most {format_duration(LONGEST_DEVICE_S)}, not {given}"
            yield Problem(("nodes", name, "watchdog", "timeout"), sentence)
