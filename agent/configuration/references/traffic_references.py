"""Cross-validation of the `traffic` section. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from actions.loading import Package, known_kinds
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Document, Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.references.gate_references import check_of, condition_problems, needs_in
from agent.configuration.sections.traffic import Split
from agent.toolkit.units import format_duration
from checks.base import Level
from checks.loading import is_plugin


def proxy_nodes(configuration: Configuration, name: str) -> tuple[str, ...]:
    return configuration.traffic[name].on or tuple(configuration.nodes)


def cloudspace_check(configuration: Configuration, split: Split, side: str) -> str | None:
    """Return the first of the side's checks that can count the nodes of a Kubernetes cluster, or None."""
    types = {
        check: configuration.checks[check].type for check in map(check_of, needs_in(split.sides[side])) if check in configuration.checks
    }
    return next((check for check, kind in types.items() if kind == "cloudspace" or is_plugin(kind)), None)


def traffic_problems(configuration: Configuration, document: Document) -> Iterator[Problem]:
    checks = document.names("checks")
    owners: dict[tuple[str, object], str] = {}
    for name, split in configuration.traffic.items():
        base: Path = ("traffic", name)
        if name in configuration.groups:
            yield Problem(base, "a group has the same name, so their jobs could not be told apart; rename one of them", (("groups",),))
        yield from _node_problems(base, split, configuration, document.names("nodes"))
        for side, condition in split.sides.items():
            yield from condition_problems((*base, "sides", side, "needs"), condition, configuration, checks)
        if len(split.sides) != 2:
            yield Problem((*base, "sides"), f"expected exactly two sides, such as blue and green, not {len(split.sides)}")
        if split.start is not None and split.start not in split.sides:
            yield Problem((*base, "start"), f"unknown side {split.start}{did_you_mean(split.start, split.sides)}", ((*base, "sides"),))
        yield from _proxy_problems(base, split)
        yield from _rollout_problems(base, split) if split.balance is None else _balance_problems(base, split, configuration)
        for kind, options in split.proxies.items():
            target = getattr(options, "path", None) or f"{options.backend} at {options.socket}"
            for node in proxy_nodes(configuration, name):
                if (owner := owners.setdefault((node, target), name)) != name:
                    yield Problem((*base, kind), f"the split {owner} also controls {target}; each split needs its own")


def _node_problems(base: Path, split: Split, configuration: Configuration, nodes: tuple[str, ...]) -> Iterator[Problem]:
    if split.on == ():
        yield Problem((*base, "on"), "the list is empty; name the nodes that have a proxy, or remove the key to use all nodes")
    for index, node in enumerate(split.on or ()):
        if node not in nodes:
            yield Problem((*base, "on", index), f"unknown node {node}{did_you_mean(node, nodes)}")
    if not coordinator_sites(configuration):
        return
    sites = {node.site for name, node in configuration.nodes.items() if split.on is None or name in split.on}
    if len(sites) > 1:
        sentence = (
            f"each site has its own {configuration.coordination.title}, so list the nodes of one site; configure one split for each site"
        )
        yield Problem((*base, "on"), sentence)
    for check in sorted({check_of(need) for side in split.sides.values() for need in needs_in(side)} & configuration.checks.keys()):
        check_sites = {node.site for name, node in configuration.nodes.items() if name in (configuration.checks[check].on or (name,))}
        if len(sites) == 1 and not sites & check_sites:
            yield Problem((*base, "sides"), f"no node in the site of these proxies runs check {check}; add one to the check's `on`")


def _proxy_problems(base: Path, split: Split) -> Iterator[Problem]:
    kinds = known_kinds(Package.WEIGHTS)
    if len(split.proxies) != 1:
        yield Problem(base, f"expected exactly one of the keys {', '.join(kinds)}", tuple((*base, kind) for kind in kinds))
    for kind, options in split.proxies.items():
        path = (*base, kind, options.sides_key)
        targets_by_side = getattr(options, options.sides_key)
        if targets_by_side.keys() != split.sides.keys() and len(split.sides) == 2:
            yield Problem(path, f"expected one entry for each of the sides {' and '.join(split.sides)}", (path, (*base, "sides")))
        names = Counter(name for targets in targets_by_side.values() for name in ((targets,) if isinstance(targets, str) else targets))
        yield from (Problem(path, f"{name} is listed twice; each side needs its own") for name, count in names.items() if count > 1)
        if (service := getattr(options, "service", None)) and {service, f"{service}@file"} & names.keys():
            yield Problem(path, f"{service} is the weighted service itself; the sides need other names")


def _rollout_problems(base: Path, split: Split) -> Iterator[Problem]:
    rollout = split.rollout
    depends_on = ((*base, "counts"), (*base, "balance"), (*base, "rollout"))
    if rollout.patience <= rollout.hold:
        sentence = f"patience ({format_duration(rollout.patience)}) must be longer than hold ({format_duration(rollout.hold)})"
        yield Problem((*base, "rollout"), sentence)
    for kind, options in split.proxies.items():
        if split.counts is None and not options.measures:
            sentence = f"{kind} has no counters. Set its `access_log`, or set `counts` to Prometheus queries or to none (checks only)"
            yield Problem(base, sentence, depends_on)
        elif "slow" in rollout.model_fields_set and (split.counts is not None or not split.compares_latency):
            sentence = "this key applies only to Traefik's counters and nginx's access_log. Remove it; `counts.slow` works with any proxy"
            yield Problem((*base, "rollout", "slow"), sentence, depends_on)


def _balance_problems(base: Path, split: Split, configuration: Configuration) -> Iterator[Problem]:
    assert split.balance is not None
    for key in sorted({"rollout", "counts", "start"} & split.model_fields_set):
        yield Problem((*base, key), "a split with `balance` has no rollouts; remove this key")
    for side in split.sides if split.balance.by == "nodes" else ():
        if (check := cloudspace_check(configuration, split, side)) is None:
            path = (*base, "sides", side, "needs")
            yield Problem(path, "`by: nodes` requires a check of type cloudspace here; add one, or use `by: health`", (path, ("checks",)))
        elif configuration.checks[check].type == "cloudspace" and configuration.checks[check].level is Level.LIVENESS:
            sentence = f"the split {base[-1]} is balanced by nodes, which only `level: readiness` and `level: deep` count; set one of them"
            yield Problem(("checks", check), sentence)
