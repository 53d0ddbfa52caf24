"""Checks the configuration against the local host: system users, secret files, addresses, directories and programs.

All other validation is independent of the host. A finding here does not make the file invalid, and may be resolved later, so `config check
--node` reports it as a warning before the first start. This module changes nothing on the host.
"""

from __future__ import annotations

import asyncio
import errno
import os
import pwd
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import cast

from actions.redis.process import find_server_program
from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.document import Path as Place
from agent.configuration.document import Tree, dotted_path
from agent.configuration.effective import effective_configuration
from agent.configuration.engine_section import instance_of
from agent.configuration.instances import Postgres, Redis
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import is_locked, open_regular
from agent.toolkit.secrets import permission_warning
from checks.network import RESOLVER, ProbeFailed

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
    files = [problem for key_path, tree in sections_used_by(configuration, node) for problem in _file_problems(tree, key_path)]
    return (*_missing_users(configuration, node), *files)


def _missing_users(configuration: Configuration, node: str) -> Iterator[str]:
    for name, group in configuration.groups.items():
        instance = instance_of(group, node) if node in group.members else None
        if isinstance(instance, (Postgres, Redis)) and instance.os_user is not None and not _user_exists(instance.os_user):
            yield f"groups.{name}.{group.engine}.os_user: system user {instance.os_user} does not exist on this host"


def _user_exists(user: str) -> bool:
    try:
        pwd.getpwnam(user)
    except KeyError:
        return False
    return True


def sections_used_by(configuration: Configuration, node: str) -> Iterator[tuple[Place, Tree]]:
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


def _file_problems(tree: Tree, key_path: Place) -> Iterator[str]:
    for child_path, value in _walk_keys(tree, key_path):
        key = str(child_path[-1])
        names_a_file = key in TLS_FILES | SECRET_FILES or key.endswith("_file")
        if names_a_file and key not in CREATED_LATER and isinstance(value, str):
            yield from _check_file(Path(value), child_path)


def _check_file(file: Path, key_path: Place) -> Iterator[str]:
    try:
        with open_regular(file) as stream:
            stream.read(1)
    except OSError as error:
        yield f"{dotted_path(key_path)}: cannot read {file}: {error.strerror or 'unknown error'}"
        return
    if key_path[-1] not in PUBLIC_FILES and (warning := permission_warning(file)) is not None:
        yield f"{dotted_path(key_path)}: {warning}"


RESOLVE_TIMEOUT_S = 2.0
COMMAND_KEYS = frozenset({"on_elected", "on_defeated", "on_error", "up", "down", "check", "program", "start", "stop", "exec"})
"""Keys whose value is an argument list that begins with the path of a program."""
POSTGRES_PROGRAMS = ("pg_ctl", "pg_controldata", "pg_rewind", "pg_basebackup")
POSTGRES_BIN_DIRS = ("usr/lib/postgresql/*/bin", "usr/pgsql-*/bin")
"""Where Debian and Red Hat install the Postgres programs. These directories are not on PATH."""
BIND_ERROR_HINTS = {
    errno.EADDRINUSE: "the port is already in use",
    errno.EADDRNOTAVAIL: "this host does not have that address; in a container, also set `listen`",
    errno.EACCES: "ports below 1024 require CAP_NET_BIND_SERVICE",
}


def host_problems(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each problem with this host's listen address, directories and programs."""
    return (
        *_listen_problems(configuration, node),
        *_state_dir_problems(configuration.state_dir / node),
        *_local_store_problems(configuration),
        *_service_problems(configuration, node),
        *(missing for key_path, tree in sections_used_by(configuration, node) for missing in _missing_programs(tree, key_path)),
    )


def _listen_problems(configuration: Configuration, node: str) -> Iterator[str]:
    """Check that the agent can listen on the address at which the other nodes expect it."""
    entry = configuration.nodes[node]
    key_path = f"nodes.{node}.{'api' if entry.listen is None else 'listen'}"
    host, port = host_and_port(entry.listen_address)
    try:
        address = asyncio.run(_resolve(host))
    except (ProbeFailed, TimeoutError):
        yield f"{key_path}: cannot resolve host name {host}"
        return
    if is_local_only(address) and not is_local_only(host):
        yield (
            f"{key_path}: {host} resolves to {address} on this host, so other hosts could not reach the agent. Use its IP address, or fix "
            "/etc/hosts"
        )
        return
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as test_socket:
        test_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            test_socket.bind((address, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE or not is_locked(configuration.state_dir / node / "agent.lock"):
                yield f"{key_path}: cannot listen on {entry.listen_address} ({BIND_ERROR_HINTS.get(error.errno or 0, error.strerror)})"


async def _resolve(host: str) -> str:
    async with asyncio.timeout(RESOLVE_TIMEOUT_S):
        return (await RESOLVER.resolve(host))[0]


def _nearest_existing(directory: Path) -> Path:
    return next(parent for parent in (directory, *directory.parents) if os.access(parent, os.F_OK))


def _state_dir_problems(directory: Path) -> Iterator[str]:
    existing = _nearest_existing(directory)
    if not os.access(existing, os.W_OK | os.X_OK):
        yield (
            f"state_dir: user {_current_user()} cannot write to {existing}. "
            f"Run `install -d -o {_current_user()} -m 700 {directory.parent}` as root"
        )


def _local_store_problems(configuration: Configuration) -> Iterator[str]:
    """Check that the directory of the local coordinator's file exists or can be created."""
    local = configuration.coordination.local
    directory = None if local is None else local.path.parent
    if directory is not None and not directory.is_dir() and not os.access(_nearest_existing(directory), os.W_OK | os.X_OK):
        yield f"coordination.local.path: cannot create {directory}. Run `install -d -o {_current_user()} -m 700 {directory}` as root"


def _service_problems(configuration: Configuration, node: str) -> Iterator[str]:
    """Check that the database programs are installed, and that this user has the access needed to run the databases."""
    for name, group in configuration.groups.items():
        instance = instance_of(group, node) if node in group.members else None
        if not isinstance(instance, (Postgres, Redis)):
            continue
        key_path = f"groups.{name}.{group.engine}"
        directory = instance.bin_dir
        programs = POSTGRES_PROGRAMS if isinstance(instance, Postgres) else (Path(find_server_program(directory, instance.control)).name,)
        if missing := [program for program in programs if shutil.which(program, path=directory and str(directory)) is None]:
            bin_dirs = (
                sorted(str(bin_dir) for pattern in POSTGRES_BIN_DIRS for bin_dir in Path("/").glob(pattern)) if "pg_ctl" in missing else []
            )
            hint = f"; set bin_dir to {' or '.join(bin_dirs)}" if bin_dirs else ""
            yield f"{key_path}.bin_dir: cannot find {', '.join(missing)} {'on PATH' if directory is None else f'in {directory}'}{hint}"
        owner = _owner(instance.data_dir)
        if instance.os_user is None and owner not in (None, _current_user()):
            yield (
                f"{key_path}: {instance.data_dir} is owned by {owner}. "
                f"The agent and the watchdog must run as {owner}, unless os_user is set"
            )
        elif isinstance(instance, Postgres) and instance.os_user is None and not os.access(instance.data_dir.parent, os.W_OK | os.X_OK):
            user = _current_user()
            parent = instance.data_dir.parent
            yield (
                f"{key_path}.data_dir: user {user} cannot write to {parent}, where the server log, the password file and files saved by a "
                f"rewind are kept. Run `chown {user} {parent}` as root, or move the data to a subdirectory such as "
                f"{instance.data_dir / 'main'}"
            )


def _current_user() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:  # a container's user may have no name
        return str(os.geteuid())


def _owner(directory: Path) -> str | None:
    try:
        return directory.owner()
    except (OSError, KeyError):
        return None


def _missing_programs(tree: Tree, key_path: Place) -> Iterator[str]:
    for child_path, value in _walk_keys(tree, key_path):
        program = value[0] if child_path[-1] in COMMAND_KEYS and isinstance(value, list) and value else None
        if isinstance(program, str) and shutil.which(program) is None:
            yield f"{dotted_path(child_path)}: {program} does not exist or is not executable by this user"
