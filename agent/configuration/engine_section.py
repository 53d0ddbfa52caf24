"""Merges a group's engine section with each member's overrides. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import TypeVar

from agent.configuration.document import Path, Spot
from agent.configuration.instances import INSTANCES, Instance, Postgres, Redis, Sentinel, Service
from agent.configuration.model import Configuration, Group, Member
from agent.configuration.validation import Section, Validated, validate
from agent.toolkit.errors import ConfigurationError

InstanceT = TypeVar("InstanceT", bound=Instance)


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
    return _of_kind(Postgres, group, node)


def redis_of(group: Group, node: str) -> Redis:
    """Return the member's instance settings in a group of engine redis."""
    return _of_kind(Redis, group, node)


def service_of(group: Group, node: str) -> Service:
    """Return the member's instance settings in a group of engine service."""
    return _of_kind(Service, group, node)


def sentinel_of(group: Group, node: str | None = None) -> Sentinel:
    """Return the member's instance settings in a group of engine sentinel. Omit `node` to read the group-wide settings."""
    return _of_kind(Sentinel, group, node or min(group.members))


def _of_kind(kind: type[InstanceT], group: Group, node: str) -> InstanceT:
    instance = instance_of(group, node)
    assert isinstance(instance, kind), f"{node} runs {group.engine}"
    return instance


def merged_section(group: Group, node: str, name: str, spots: Mapping[Path, Spot]) -> Validated[Instance]:
    """Merge and validate a member's engine settings. Each error is reported where its key was written: at the member or the group."""
    section = group.section()
    whole = section.others if section else {}
    own = group.members[node].others
    at_group = ("groups", name, group.engine)
    at_member = ("groups", name, "members", node)
    given = Section(spots, ("merged",), tuple(Member.model_fields), merged_from=(at_member, at_group))
    merged = validate(INSTANCES[group.engine], {**whole, **own}, given)

    def origin(path: Path) -> Path:
        key = path[1] if len(path) > 1 else ""
        is_from_member = key in own or (not whole and own)
        return (*(at_member if is_from_member else at_group), *path[1:])

    problems = tuple(replace(problem, path=origin(problem.path)) for problem in merged.problems)
    return replace(merged, problems=problems, cut=tuple(origin(path) for path in merged.cut))


KEY = "published_port"


def seen_from(configuration: Configuration, node: str) -> Configuration:
    """Return the configuration as `node` needs it, with the `port` of every other member set to the port that `node` connects to.

    The two differ for containers and behind NAT. Entries that inherit their Consul connection get that of the node's site.
    """
    configuration = configuration.in_site(configuration.nodes[node].site if node in configuration.nodes else None)
    groups = {name: _seen(group, node) if _publishes(group) else group for name, group in configuration.groups.items()}
    return configuration.model_copy(update={"groups": groups})


def _publishes(group: Group) -> bool:
    section = group.section()
    return any(KEY in each.others for each in (*group.members.values(), *([section] if section else [])))


def _seen(group: Group, node: str) -> Group:
    others = {name: instance_of(group, name).outer_port for name in group.members if name != node}
    members = {
        name: member if others.get(name) is None else member.model_copy(update={"port": others[name]})
        for name, member in group.members.items()
    }
    return group.model_copy(update={"members": members})
