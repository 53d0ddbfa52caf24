"""The system users and files that a node needs on its host. All other validation is independent of the host."""

from __future__ import annotations

import pwd
from collections.abc import Iterator
from pathlib import Path
from typing import cast

from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import instance_of
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Path as Place
from agent.configuration.parsing.document import Tree, dotted_path
from agent.configuration.sections.instances import Postgres, Redis
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import open_regular
from agent.toolkit.security.secrets import permission_warning

SECRET_FILES = frozenset({"kubeconfig"})
"""Keys that name a file with secrets although they do not end in `_file`."""
CREATED_LATER = frozenset({"config_file", "track_file"})
"""Keys of files that need not exist yet, because they arrive with a copy of the data or quorate writes them."""
TLS_FILES = frozenset({"cert", "key", "ca", "client_ca"})
PUBLIC_FILES = (TLS_FILES | {"ca_file"}) - {"key"}
"""Keys of files that may be readable by all users."""


def require_os_users(configuration: Configuration, node: str) -> None:
    """Raise ConfigurationError if a system user that a database on this node runs as does not exist.

    Groups of engine service are not checked here. They report a missing user themselves and do not acquire the lease.
    """
    problems = tuple(_missing_users(configuration, node))
    if problems:
        raise ConfigurationError(problems)


def missing_users_and_files(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each missing system user, missing or unreadable file, and secret file that all users can read."""
    problems = [*_missing_users(configuration, node)]
    for place, file in files_used_by(configuration, node):
        error = read_error(file)
        if problem := f"cannot read {file}: {error}" if error else exposure_of(place, file):
            problems.append(f"{dotted_path(place)}: {problem}")
    return tuple(problems)


def _missing_users(configuration: Configuration, node: str) -> Iterator[str]:
    for name, group in configuration.groups.items():
        instance = instance_of(group, node) if node in group.members else None
        if isinstance(instance, (Postgres, Redis)) and instance.os_user is not None and not has_user(instance.os_user):
            yield f"groups.{name}.{group.engine}.os_user: system user {instance.os_user} does not exist on this host"


def has_user(user: str) -> bool:
    try:
        pwd.getpwnam(user)
    except KeyError:
        return False
    return True


def keys_used_by(configuration: Configuration, node: str) -> Iterator[tuple[Place, Tree]]:
    """Yield the path and value of every key that this node reads."""
    for place, tree in _sections_used_by(configuration, node):
        yield from _walk_keys(tree, place)


def _sections_used_by(configuration: Configuration, node: str) -> Iterator[tuple[Place, Tree]]:
    """Yield the path and content of each part of the configuration that this node reads."""
    tree = cast("dict[str, dict[str, dict[str, Tree]]]", effective_configuration(configuration.in_site(configuration.nodes[node].site)))
    yield ("coordination",), cast("Tree", tree["coordination"])
    yield ("api",), cast("Tree", tree["api"])
    for name, check in tree["checks"].items():
        if node in (configuration.checks[name].on or configuration.nodes):
            yield ("checks", name), check
    for name, split in tree["traffic"].items():
        has_proxy = node in (configuration.traffic[name].on or configuration.nodes)
        yield ("traffic", name), split if has_proxy else {"counts": split.get("counts")}
    for name, group in tree["groups"].items():
        members = cast("dict[str, dict[str, Tree]]", group.pop("members"))
        if node in members:
            yield ("groups", name), group
            yield ("groups", name, "members", node), members[node]
        elif node in configuration.groups[name].witnesses:  # a witness only probes the members' services
            yield from ((("groups", name, "members", other, "monitor"), member.get("monitor")) for other, member in members.items())


def _walk_keys(tree: Tree, key_path: Place) -> Iterator[tuple[Place, Tree]]:
    """Yield the path and value of every key at any depth."""
    if isinstance(tree, dict):
        for key, value in tree.items():
            yield (*key_path, key), value
            yield from _walk_keys(value, (*key_path, key))
    elif isinstance(tree, list):
        for index, value in enumerate(tree):
            yield from _walk_keys(value, (*key_path, index))


def files_used_by(configuration: Configuration, node: str) -> Iterator[tuple[Place, Path]]:
    """Yield each file that must exist on this node, with the path of the key that names it."""
    for place, value in keys_used_by(configuration, node):
        key = str(place[-1])
        names_a_file = key in TLS_FILES | SECRET_FILES or key.endswith("_file")
        is_parameter = place[0] == "groups" and place[-2] == "parameters"  # Postgres has its own rules for their paths and modes
        if names_a_file and key not in CREATED_LATER and not is_parameter and isinstance(value, str):
            yield place, Path(value)


def read_error(file: Path) -> str:
    """Return why the file cannot be read, or an empty string."""
    try:
        with open_regular(file) as stream:
            stream.read(1)
    except OSError as error:
        return error.strerror or "unknown error"
    return ""


def exposure_of(place: Place, file: Path) -> str | None:
    """Return a message if the file holds a secret, and all users can access it."""
    return None if place[-1] in PUBLIC_FILES else permission_warning(file)
