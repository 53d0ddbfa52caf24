"""The effective configuration for `config show`, with defaults filled in, member sections merged and secrets masked."""

from __future__ import annotations

from typing import cast

from pydantic import BaseModel

from agent.configuration.engine_section import instance_of
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.model import CheckEntry, Configuration, Defaults, Group, Member
from agent.configuration.parsing.document import Tree
from agent.configuration.references.backup_references import POSTGRES_KEYS
from agent.configuration.references.cross_validation import FAILOVER_KEYS, PREFERENCE_KEYS, STANDBY_KEYS
from agent.configuration.secrets import masked

ConfigTree = dict[str, Tree]


def effective_configuration(configuration: Configuration) -> ConfigTree:
    """Return the configuration as a tree of plain values with the file's own keys.

    Each member shows its merged engine settings, so the group's engine section is omitted. So is `member_checks`, whose checks are shown.
    """
    tree = _dump(configuration)
    tree["checks"] = {name: _check_tree(entry, configuration.defaults) for name, entry in configuration.checks.items()}
    cluster = configuration.coordination.cluster
    has_two_clusters = bool(coordinator_sites(configuration))
    tree["groups"] = {name: _group_tree(group, has_two_clusters=has_two_clusters) for name, group in configuration.groups.items()}
    if cluster is not None and cluster.sites:
        tree["coordination"] = {cluster.kind: {"sites": {site: _dump(cluster.in_site(site)) for site in cluster.sites}}}
    return cast("ConfigTree", masked(tree))


def _check_tree(entry: CheckEntry, defaults: Defaults) -> ConfigTree:
    common = {key: value for key, value in _dump(entry).items() if key not in entry.extra_values}
    options: ConfigTree = entry.extra_values if entry.options is None else _dump(entry.options)  # None if plugins were skipped
    return {"type": entry.type, "level": entry.level.value, **_dump(defaults), **common, **options}


def _group_tree(group: Group, *, has_two_clusters: bool) -> ConfigTree:
    inapplicable_keys = {*FAILOVER_KEYS, *PREFERENCE_KEYS, *STANDBY_KEYS} if group.has_external_failover else set()
    members: ConfigTree = {
        name: {**_without(inapplicable_keys, {key: getattr(member, key) for key in Member.model_fields}), **_dump(instance_of(group, name))}
        for name, member in group.members.items()
    }
    sites: ConfigTree = {"sites": {"first": group.sites.first}} if group.sites is not None and has_two_clusters else {}
    postgres_only_keys = set() if group.engine == "postgres" else {*POSTGRES_KEYS}
    backups: ConfigTree = {} if group.backups is None else {"backups": _without(postgres_only_keys, _dump(group.backups))}
    return {
        **_without({group.engine, "member_checks", *inapplicable_keys}, _dump(group)),
        "members": members,
        **sites,
        **backups,
        **_drills_tree(group),
    }


def _drills_tree(group: Group) -> ConfigTree:
    """Return the group's `drills` section as plain values, without the defaults that do not apply to this group.

    drill_references.py would reject those keys if the output were loaded as a configuration file.
    """
    if group.drills is None:
        return {}
    drills = _without({"kill"} if group.has_external_failover else set(), _dump(group.drills))
    drills = _without({"rehearsal"} if group.sites is None else set(), drills)
    drills["restore"] = _without({"database"} if group.engine == "redis" else set(), _dump(group.drills.restore))
    return {"drills": _without({"restore"} if group.backups is None else set(), drills)}


def _without(keys: set[str], tree: ConfigTree) -> ConfigTree:
    return {key: value for key, value in tree.items() if key not in keys}


def _dump(model: BaseModel) -> ConfigTree:
    return cast("ConfigTree", model.model_dump(mode="json", exclude_none=True))
