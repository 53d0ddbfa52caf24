"""Detects configuration changes that require a restart of the agent and cannot be reloaded. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping

from pydantic import BaseModel

from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration, Group
from agent.configuration.postgres_settings import RELOADABLE_KEYS
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import abridged

MAX_LISTED_KEYS = 12
RELOADABLE_PATH = re.compile(r"nodes\.[^.]+\.web_url")
GROUP_SETTINGS: Mapping[str, Callable[[Group], object]] = {
    "fence of a group": lambda group: group.fence,
    "follows_leader of a group": lambda group: group.follows_leader,
    "remote_fence of a group": lambda group: group.remote_fence,
    "backups.clone of a group": lambda group: group.backups.pgbackrest if group.backups and group.backups.clone == "backup" else None,
    "sites.first of a group": lambda group: group.sites and group.sites.first,
    "members of a group": lambda group: (group.members.keys(), group.witnesses),
}


class RestartNeeded(ConfigurationError):
    """The file's `configuration` is valid, but the keys in `changed_keys` cannot be reloaded.

    `moves_state` means that the keys locate the lease or the node's state. Agents that use different locations can elect two leaders, so an
    operator must restart them together. Other URLs do not count, because they may lead to the same cluster.
    """

    def __init__(self, configuration: Configuration, changed_keys: str, *, moves_state: bool) -> None:
        super().__init__((f"changing {changed_keys} requires a restart of the agent; the configuration was not reloaded",))
        self.configuration = configuration
        self.changed_keys = changed_keys
        self.moves_state = moves_state


def refuse_restart_only(old: Configuration, new: Configuration) -> None:
    """Raise RestartNeeded if the new configuration changes a setting that takes effect only after a restart."""
    common_groups = [name for name in old.groups if name in new.groups]
    changed = [
        path
        for name in ("state_dir", "coordination", "api", "nodes")
        for path in _changed_keys(getattr(old, name), getattr(new, name), name)
        if not RELOADABLE_PATH.fullmatch(path)
    ]
    changed += ["the list of groups"] if old.groups.keys() != new.groups.keys() else []
    changed += [
        label
        for label, setting_of in GROUP_SETTINGS.items()
        if any(setting_of(old.groups[name]) != setting_of(new.groups[name]) for name in common_groups)
    ]
    changed += ["the instance settings of a group"] if _instances(old, new, common_groups) != _instances(new, old, common_groups) else []
    if changed:
        raise RestartNeeded(new, abridged(changed, MAX_LISTED_KEYS), moves_state=_state_location(old) != _state_location(new))


def _state_location(configuration: Configuration) -> object:
    cluster = configuration.coordination.cluster
    if cluster is None:
        return configuration.state_dir, configuration.coordination
    return configuration.state_dir, cluster.kind, {site: cluster.in_site(site).prefix for site in cluster.sites or (None,)}


def _changed_keys(before: object, after: object, path: str) -> Iterator[str]:
    """Yield the dotted path of each key whose value differs."""
    old, new = (dict(value) if isinstance(value, (BaseModel, dict)) else None for value in (before, after))
    if old is None or new is None:
        yield from [path] if before != after else []
        return
    for key in (*old, *(key for key in new if key not in old)):
        yield from _changed_keys(old.get(key), new.get(key), f"{path}.{key}")


def _instances(configuration: Configuration, other: Configuration, names: list[str]) -> list[dict[str, object]]:
    """Return the instance settings in `configuration` for each member of the named groups that also exists in `other`.

    The agent builds its services and probes from these settings only at startup.
    """
    pairs = [(configuration.groups[name], other.groups[name]) for name in names]
    instances = (instance_of(group, node) for group, other_group in pairs for node in sorted(group.members) if node in other_group.members)
    return [{key: value for key, value in instance if key not in RELOADABLE_KEYS} for instance in instances]
