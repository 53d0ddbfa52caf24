"""Builds the contents of a lab's quorate.yaml from the scenario's group and the lab's hosts. It does no I/O."""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

import yaml
from pydantic import JsonValue

from tests.lab.coordinators.base import Coordinator
from tests.lab.engines.base import ConfigTree, EngineConfig
from tests.lab.network import LabFailed
from tests.lab.scenario import GROUP, ROUTING_KEY, Scenario

API_PORT = 8480
INTERFACE = "eth0"
INFREQUENT_CHECK: ConfigTree = {"every": "2s", "timeout": "2s", "fall": 3}
"""For `other_groups`: no fault is aimed at their services, and frequent checks would overload a small machine."""


def configuration(
    scenario: Scenario,
    addresses: Mapping[str, str],
    local_host: str,
    paths: Mapping[str, Path],
    engine_config: EngineConfig,
    dns: ConfigTree | None = None,
    cloud: ConfigTree | None = None,
    *,
    coordinator: Coordinator,
    other_configs: Mapping[str, EngineConfig] | None = None,
) -> ConfigTree:
    """Return the configuration for the host `local_host`. Hosts differ only in that each lists its own server of the coordinator first.

    `paths` has the directories "state", "secrets" and "backups". `engine_config` is the engine's part, and `other_configs` the same for
    each of `other_groups`. `dns` configures the DNS record that points to the leader, and `cloud` the provider of the VIP.
    """

    def urls_of(cluster: Collection[str]) -> list[JsonValue]:
        return [coordinator.url(addresses[name]) for name in sorted(addresses, key=lambda name: name != local_host) if name in cluster]

    credentials = {} if scenario.enables_authentication else coordinator.credentials
    servers: ConfigTree = {"url": urls_of(addresses), **credentials}
    nodes: dict[str, ConfigTree] = {name: {"address": address, "api": f"{address}:{API_PORT}"} for name, address in addresses.items()}
    for name, host in scenario.hosts.items():
        if host.site is not None:
            nodes[name]["site"] = host.site
    if scenario.coordinator.per_site:
        servers = {
            "sites": {
                str(host.site): {"url": urls_of(scenario.coordinator_cluster_of(name)), **credentials}
                for name, host in scenario.hosts.items()
            }
        }
    overrides = {
        key: value for key, value in scenario.group.items() if key != "vip" and not (key == ROUTING_KEY and isinstance(value, dict))
    }
    if scenario.backups:
        overrides = merged({"backups": {"pgbackrest": {"config": str(paths["backups"] / "{node}.conf")}}}, overrides)
    groups: ConfigTree = {
        GROUP: merged(
            _group(scenario, scenario.engine, engine_config, _routing(scenario, str(urls_of([local_host])[0]), dns, cloud)), overrides
        )
    }
    checks = dict(engine_config.checks)
    for name, other_config in (other_configs or {}).items():
        other = scenario.other_groups[name]
        groups[name] = merged(_group(scenario, other.engine, other_config, _site_routing(name, other.vips, dns)), other.group)
        checks |= {
            check: merged(options, INFREQUENT_CHECK) if isinstance(options, dict) else options
            for check, options in other_config.checks.items()
        }
    secrets = paths["secrets"]
    return {
        "state_dir": str(paths["state"]),
        "coordination": {coordinator.name: servers},
        "api": {"tokens_file": str(secrets / "tokens.yaml"), "peer_key_file": str(secrets / "peer")},
        "nodes": dict(nodes),
        **({"checks": checks} if checks else {}),
        "groups": groups,
    }


def _routing(scenario: Scenario, consul: str, dns: ConfigTree | None, cloud: ConfigTree | None) -> list[JsonValue]:
    """Convert the scenario's short form of `follows_leader` to quorate's list."""
    short_form = scenario.routing
    placement: ConfigTree = {"interface": INTERFACE} if cloud is None else {"cloud": cloud}
    entries: Sequence[tuple[str, ConfigTree | None]] = (
        ("vip", {"address": short_form.vip, **placement} if short_form.vip else None),
        ("dns", dns),
        ("consul_service", {"name": short_form.consul_service, "url": consul} if short_form.consul_service else None),
    )
    return [{kind: options} for kind, options in entries if options is not None]


def _site_routing(name: str, vips: Mapping[str, str], dns: ConfigTree | None) -> list[JsonValue]:
    """Return a VIP for each site and, if there is a name server, a DNS record that points to the VIP of the leader's site."""
    routing: list[JsonValue] = [{"vip": {"address": vip, "interface": INTERFACE, "site": site}} for site, vip in vips.items()]
    if vips and dns is not None:
        routing.append({"dns": {**dns, "name": name, "addresses": {site: [vip.split("/")[0]] for site, vip in vips.items()}}})
    return routing


def _group(scenario: Scenario, engine: str, engine_config: EngineConfig, routing: list[JsonValue]) -> ConfigTree:
    base: ConfigTree = {
        "engine": engine,
        "members": {
            name: {**({"priority": priority} if engine_config.has_priorities else {}), **engine_config.members.get(name, {})}
            for name, priority in priorities(scenario).items()
        },
        "witnesses": list(scenario.witnesses),
        engine: engine_config.section,
    }
    if routing:
        base[ROUTING_KEY] = routing
    return base


def priorities(scenario: Scenario) -> dict[str, int]:
    """Return the members' priorities. The initial leader has the highest, and the others follow in the order of the file."""
    first = scenario.start.leader or scenario.members[0]
    order: Sequence[str] = (first, *(name for name in scenario.members if name != first))
    return {name: 100 - 10 * rank for rank, name in enumerate(order)}


def merged(base: ConfigTree, overrides: Mapping[str, JsonValue]) -> ConfigTree:
    """Merge recursively. Values in `overrides` take precedence."""
    result = dict(base)
    for key, value in overrides.items():
        child = result.get(key)
        result[key] = merged(child, value) if isinstance(child, dict) and isinstance(value, dict) else value
    return result


def configured_members(text: str) -> frozenset[str]:
    """Return the group's members according to the given quorate.yaml. Steps may remove members and add them again."""
    return frozenset(yaml.safe_load(text)["groups"][GROUP]["members"])


def with_changes(text: str, changes: Mapping[str, JsonValue]) -> str:
    """Return the YAML text with the given dotted keys set to new values. A value of None removes the key."""
    tree: ConfigTree = yaml.safe_load(text)
    for key, value in changes.items():
        *sections, last = key.split(".")
        parent = tree
        for section in sections:
            child = parent.setdefault(section, {})
            if not isinstance(child, dict):
                raise LabFailed(f"{key}: {section} is no section")
            parent = child
        if value is None:
            parent.pop(last, None)
        else:
            parent[last] = value
    return yaml.safe_dump(tree, sort_keys=False)
