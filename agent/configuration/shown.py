"""The effective configuration for `config show`, with defaults filled in, member sections merged and secrets masked. Pure."""

from __future__ import annotations

from typing import cast

from pydantic import BaseModel

from agent.configuration.backup_references import POSTGRES_KEYS
from agent.configuration.document import Tree
from agent.configuration.engine_section import instance_of
from agent.configuration.group_spec import consul_sites
from agent.configuration.model import CheckEntry, Configuration, Defaults, Group, Member
from agent.configuration.references import OWNERS_KEYS, PREFERENCES, STANDBY_KEYS
from agent.configuration.secrets import masked

Shown = dict[str, Tree]


def shown(configuration: Configuration) -> Shown:
    """Return the configuration as a tree of plain values with the file's own keys.

    Each member shows its merged engine settings, so the group's engine section is omitted.
    """
    tree = _dump(configuration)
    tree["checks"] = {name: _check(entry, configuration.defaults) for name, entry in configuration.checks.items()}
    consul = configuration.coordination.consul
    has_two_consuls = bool(consul_sites(configuration))
    tree["groups"] = {name: _group(group, has_two_consuls=has_two_consuls) for name, group in configuration.groups.items()}
    if consul is not None and consul.sites:
        tree["coordination"] = {"consul": {"sites": {site: _dump(consul.in_site(site)) for site in consul.sites}}}
    return cast("Shown", masked(tree))


def _check(entry: CheckEntry, defaults: Defaults) -> Shown:
    own = {key: value for key, value in _dump(entry).items() if key not in entry.others}
    options: Shown = entry.others if entry.options is None else _dump(entry.options)  # None if plugins were skipped
    return {"type": entry.type, "level": entry.level.value, **_dump(defaults), **own, **options}


def _group(group: Group, *, has_two_consuls: bool) -> Shown:
    owners = {*OWNERS_KEYS, *PREFERENCES, *STANDBY_KEYS} if group.is_led_elsewhere else set()
    members: Shown = {
        name: {**_without(owners, {key: getattr(member, key) for key in Member.model_fields}), **_dump(instance_of(group, name))}
        for name, member in group.members.items()
    }
    sites: Shown = {"sites": {"first": group.sites.first}} if group.sites is not None and has_two_consuls else {}
    foreign = set() if group.engine == "postgres" else {*POSTGRES_KEYS}
    backups: Shown = {} if group.backups is None else {"backups": _without(foreign, _dump(group.backups))}
    return {**_without({group.engine, *owners}, _dump(group)), "members": members, **sites, **backups, **_drills(group)}


def _drills(group: Group) -> Shown:
    """Return the `drills` section without the default keys that drill_references.py would reject for this group."""
    if group.drills is None:
        return {}
    drills = _without({"kill"} if group.is_led_elsewhere else set(), _dump(group.drills))
    drills["restore"] = _without({"database"} if group.engine == "redis" else set(), _dump(group.drills.restore))
    return {"drills": _without({"restore"} if group.backups is None else set(), drills)}


def _without(keys: set[str], tree: Shown) -> Shown:
    return {key: value for key, value in tree.items() if key not in keys}


def _dump(model: BaseModel) -> Shown:
    return cast("Shown", model.model_dump(mode="json", exclude_none=True))
