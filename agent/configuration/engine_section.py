"""Merges a group's engine section with each member's overrides. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.configuration.model import Configuration, Group, Member
from agent.configuration.parsing.document import Path, SourceLocation
from agent.configuration.parsing.validation import Section, Validated, validate
from agent.configuration.sections.instances import INSTANCES, Instance, Postgres, Redis, Sentinel, Service
from agent.toolkit.errors import ConfigurationError


def instance_of(group: Group, node: str) -> Instance:
    """Return the settings of the instance on member `node`: the group's engine section, overridden by the member's own keys.

    Raises ConfigurationError if `node` is not a member, or if the section is invalid, which cannot happen in a loaded configuration.
    """
    if node not in group.members:
        raise ConfigurationError((f"{node} is not a member of this group; its members are {', '.join(sorted(group.members))}",))
    merged = merged_section(group, node, "", {})
    if merged.model is None or merged.problems:
        raise ConfigurationError(tuple(f"{node}: {problem.sentence}" for problem in merged.problems))
    return merged.model


def postgres_of(group: Group, node: str) -> Postgres:
    """Return the member's instance settings in a group of engine postgres."""
    return _typed_instance(Postgres, group, node)


def redis_of(group: Group, node: str) -> Redis:
    """Return the member's instance settings in a group of engine redis."""
    return _typed_instance(Redis, group, node)


def service_of(group: Group, node: str) -> Service:
    """Return the member's instance settings in a group of engine service."""
    return _typed_instance(Service, group, node)


def sentinel_of(group: Group, node: str | None = None) -> Sentinel:
    """Return the member's instance settings in a group of engine sentinel. Omit `node` to read the group-wide settings."""
    return _typed_instance(Sentinel, group, node or min(group.members))


def _typed_instance[InstanceT: Instance](kind: type[InstanceT], group: Group, node: str) -> InstanceT:
    instance = instance_of(group, node)
    assert isinstance(instance, kind), f"{node} runs {group.engine}"
    return instance


def merged_section(group: Group, node: str, name: str, locations: Mapping[Path, SourceLocation]) -> Validated[Instance]:
    """Merge and validate a member's engine settings. Each error is reported where its key was written: at the member or the group."""
    section = group.section()
    group_keys = section.extra_values if section else {}
    member_keys = group.members[node].extra_values
    group_path = ("groups", name, group.engine)
    member_path = ("groups", name, "members", node)
    context = Section(locations, ("merged",), tuple(Member.model_fields), merged_from=(member_path, group_path))
    values = {**group_keys, **member_keys}
    shared = group_keys.get("parameters")
    own = member_keys.get("parameters")
    if isinstance(shared, dict) and isinstance(own, dict):
        values["parameters"] = shared | own
    merged = validate(INSTANCES[group.engine], values, context)

    def origin(path: Path) -> Path:
        key = path[1] if len(path) > 1 else ""
        is_from_member = key in member_keys or (not group_keys and member_keys)
        if key == "parameters" and isinstance(own, dict) and len(path) > 2:
            is_from_member = path[2] in own
        return (*(member_path if is_from_member else group_path), *path[1:])

    problems = tuple(replace(problem, path=origin(problem.path)) for problem in merged.problems)
    return replace(merged, problems=problems, removed=tuple(origin(path) for path in merged.removed))


PUBLISHED_PORT_KEY = "published_port"


def seen_from(configuration: Configuration, node: str) -> Configuration:
    """Return the configuration from the point of view of `node`.

    The `port` of every other member is replaced by the port that `node` connects to, which differs from the listening port for containers
    and behind NAT. Entries that inherit their Consul connection get the connection of the node's site.
    """
    configuration = configuration.in_site(configuration.nodes[node].site if node in configuration.nodes else None)
    groups = {name: _group_seen_from(group, node) if _has_published_port(group) else group for name, group in configuration.groups.items()}
    return configuration.model_copy(update={"groups": groups})


def _has_published_port(group: Group) -> bool:
    section = group.section()
    return any(PUBLISHED_PORT_KEY in settings.extra_values for settings in (*group.members.values(), *([section] if section else [])))


def _group_seen_from(group: Group, node: str) -> Group:
    outer_ports = {name: instance_of(group, name).external_port for name in group.members if name != node}
    members = {
        name: member if outer_ports.get(name) is None else member.model_copy(update={"port": outer_ports[name]})
        for name, member in group.members.items()
    }
    return group.model_copy(update={"members": members})
