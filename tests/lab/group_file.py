"""Builds the contents of a lab's quorate.yaml from the scenario's group and the lab's hosts. It does no I/O."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import yaml
from pydantic import JsonValue

from tests.lab.engines.base import Keys, Tree
from tests.lab.network import LabFailed
from tests.lab.scenario import FOLLOWERS, GROUP, Scenario

API_PORT = 8480
CONSUL_PORT = 8500
INTERFACE = "eth0"
CALM_CHECK: Tree = {"every": "2s", "timeout": "2s", "fall": 3}
"""For `other_groups`: no fault is aimed at their services, and frequent checks would overload a small machine."""


def configuration(
    scenario: Scenario,
    addresses: Mapping[str, str],
    own: str,
    places: Mapping[str, Path],
    keys: Keys,
    dns: Tree | None = None,
    *,
    other_keys: Mapping[str, Keys] | None = None,
) -> Tree:
    """Return the configuration for the host `local_host`. Hosts differ only in that each lists its own Consul server first.

    `paths` has the directories "state" and "secrets". `engine_config` is the engine's part, and `other_configs` the same for each of
    `other_groups`. `dns` configures the DNS record that points to the leader.
    """

    def urls_of(cluster: Collection[str]) -> list[JsonValue]:
        return [f"http://{addresses[name]}:{CONSUL_PORT}" for name in sorted(addresses, key=lambda name: name != own) if name in cluster]

    consul: Tree = {"url": urls_of(addresses)}
    nodes: dict[str, Tree] = {name: {"address": address, "api": f"{address}:{API_PORT}"} for name, address in addresses.items()}
    for name, host in scenario.hosts.items():
        if host.site is not None:
            nodes[name]["site"] = host.site
    if scenario.consul == "per_site":
        consul = {"sites": {str(host.site): {"url": urls_of(scenario.consul_cluster_of(name))} for name, host in scenario.hosts.items()}}
    given = {key: value for key, value in scenario.group.items() if key != "vip" and not (key == FOLLOWERS and isinstance(value, dict))}
    groups: Tree = {GROUP: merged(_group(scenario, scenario.engine, keys, _followers(scenario, str(urls_of([own])[0]), dns)), given)}
    checks = dict(keys.checks)
    for name, its_keys in (other_keys or {}).items():
        other = scenario.other_groups[name]
        groups[name] = merged(_group(scenario, other.engine, its_keys, _site_followers(name, other.vips, dns)), other.group)
        checks |= {check: merged(each, CALM_CHECK) if isinstance(each, dict) else each for check, each in its_keys.checks.items()}
    secrets = places["secrets"]
    return {
        "state_dir": str(places["state"]),
        "coordination": {"consul": consul},
        "api": {"tokens_file": str(secrets / "tokens.yaml"), "peer_key_file": str(secrets / "peer")},
        "nodes": dict(nodes),
        **({"checks": checks} if checks else {}),
        "groups": groups,
    }


def _followers(scenario: Scenario, consul: str, dns: Tree | None) -> list[JsonValue]:
    """Convert the scenario's short form of `follows_leader` to quorate's list."""
    short = scenario.followers
    given: Sequence[tuple[str, Tree | None]] = (
        ("vip", {"address": short.vip, "interface": INTERFACE} if short.vip else None),
        ("dns", dns),
        ("consul_service", {"name": short.consul_service, "url": consul} if short.consul_service else None),
    )
    return [{kind: options} for kind, options in given if options is not None]


def _site_followers(name: str, vips: Mapping[str, str], dns: Tree | None) -> list[JsonValue]:
    """Return a VIP for each site and, if there is a name server, a DNS record that points to the VIP of the leader's site."""
    followers: list[JsonValue] = [{"vip": {"address": vip, "interface": INTERFACE, "site": site}} for site, vip in vips.items()]
    if vips and dns is not None:
        followers.append({"dns": {**dns, "name": name, "addresses": {site: [vip.split("/")[0]] for site, vip in vips.items()}}})
    return followers


def _group(scenario: Scenario, engine: str, keys: Keys, followers: list[JsonValue]) -> Tree:
    base: Tree = {
        "engine": engine,
        "members": {
            name: {**({"priority": priority} if keys.chooses else {}), **keys.members.get(name, {})}
            for name, priority in priorities(scenario).items()
        },
        "witnesses": list(scenario.witnesses),
        engine: keys.section,
    }
    if followers:
        base[FOLLOWERS] = followers
    return base


def priorities(scenario: Scenario) -> dict[str, int]:
    """Return the members' priorities. The initial leader has the highest, and the others follow in the order of the file."""
    first = scenario.start.leader or scenario.members[0]
    order: Sequence[str] = (first, *(name for name in scenario.members if name != first))
    return {name: 100 - 10 * place for place, name in enumerate(order)}


def merged(base: Tree, over: Mapping[str, JsonValue]) -> Tree:
    """Merge recursively. Values in `overrides` take precedence."""
    result = dict(base)
    for key, value in over.items():
        below = result.get(key)
        result[key] = merged(below, value) if isinstance(below, dict) and isinstance(value, dict) else value
    return result


def members_in(text: str) -> frozenset[str]:
    """Return the group's members according to the given quorate.yaml. Steps may remove members and add them again."""
    return frozenset(yaml.safe_load(text)["groups"][GROUP]["members"])


def changed(text: str, changes: Mapping[str, JsonValue]) -> str:
    """Return the YAML text with the given dotted keys set to new values. A value of None removes the key."""
    tree: Tree = yaml.safe_load(text)
    for key, value in changes.items():
        *sections, last = key.split(".")
        place = tree
        for section in sections:
            below = place.setdefault(section, {})
            if not isinstance(below, dict):
                raise LabFailed(f"{key}: {section} is no section")
            place = below
        if value is None:
            place.pop(last, None)
        else:
            place[last] = value
    return yaml.safe_dump(tree, sort_keys=False)
