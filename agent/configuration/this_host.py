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

from actions.redis.process import program_in
from agent.configuration.address import host_and_port, is_only_here
from agent.configuration.document import Path as Place
from agent.configuration.document import Tree, dotted
from agent.configuration.engine_section import instance_of
from agent.configuration.instances import Postgres, Redis
from agent.configuration.model import Configuration
from agent.configuration.shown import shown
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import is_locked, open_regular
from agent.toolkit.secrets import exposure
from checks.network import RESOLVER, ProbeFailed

SECRET_FILES = frozenset({"kubeconfig"})
"""Keys that name a file with secrets although they do not end in `_file`."""
NOT_YET = frozenset({"config_file", "track_file"})
"""Keys of files that need not exist yet, because they arrive with a copy of the data or quorate writes them."""
TLS_FILES = frozenset({"cert", "key", "ca", "client_ca"})
PUBLIC = (TLS_FILES | {"ca_file"}) - {"key"}
"""Keys of files that may be readable by all users."""


def refuse_strange_users(configuration: Configuration, node: str) -> None:
    """Raise ConfigurationError if a system user that a database on this node runs as does not exist.

    Groups of engine service are not checked here. They report a missing user themselves and do not acquire the lease.
    """
    problems = tuple(_strange_users(configuration, node))
    if problems:
        raise ConfigurationError(problems)


def lacking(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each missing system user, missing or unreadable file, and secret file that all users can read."""
    files = [fault for place, tree in parts_of(configuration, node) for fault in _files(tree, place)]
    return (*_strange_users(configuration, node), *files)


def _strange_users(configuration: Configuration, node: str) -> Iterator[str]:
    for name, group in configuration.groups.items():
        instance = instance_of(group, node) if node in group.members else None
        if isinstance(instance, (Postgres, Redis)) and instance.os_user is not None and not _is_there(instance.os_user):
            yield f"groups.{name}.{group.engine}.os_user: system user {instance.os_user} does not exist on this host"


def _is_there(user: str) -> bool:
    try:
        pwd.getpwnam(user)
    except KeyError:
        return False
    return True


def parts_of(configuration: Configuration, node: str) -> Iterator[tuple[Place, Tree]]:
    """Yield the path and content of each part of the configuration that this node reads."""
    tree = cast("dict[str, dict[str, dict[str, Tree]]]", shown(configuration.in_site(configuration.nodes[node].site)))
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


def _keys(tree: Tree, place: Place) -> Iterator[tuple[Place, Tree]]:
    """Yield the path and value of every key at any depth."""
    if isinstance(tree, dict):
        for key, value in tree.items():
            yield (*place, key), value
            yield from _keys(value, (*place, key))
    elif isinstance(tree, list):
        for index, value in enumerate(tree):
            yield from _keys(value, (*place, index))


def _files(tree: Tree, place: Place) -> Iterator[str]:
    for at, value in _keys(tree, place):
        key = str(at[-1])
        names_a_file = key in TLS_FILES | SECRET_FILES or key.endswith("_file")
        if names_a_file and key not in NOT_YET and isinstance(value, str):
            yield from _fault_of(Path(value), at)


def _fault_of(file: Path, place: Place) -> Iterator[str]:
    try:
        with open_regular(file) as opened:
            opened.read(1)
    except OSError as error:
        yield f"{dotted(place)}: cannot read {file}: {error.strerror or 'unknown error'}"
        return
    if place[-1] not in PUBLIC and (exposed := exposure(file)) is not None:
        yield f"{dotted(place)}: {exposed}"


LOOKUP_S = 2.0
COMMANDS = frozenset({"on_elected", "on_defeated", "on_error", "up", "down", "check", "program", "start", "stop", "exec"})
"""Keys whose value is an argument list that begins with the path of a program."""
POSTGRES_PROGRAMS = ("pg_ctl", "pg_controldata", "pg_rewind", "pg_basebackup")
POSTGRES_HOMES = ("usr/lib/postgresql/*/bin", "usr/pgsql-*/bin")
"""Where Debian and Red Hat install the Postgres programs. These directories are not on PATH."""
REASONS = {
    errno.EADDRINUSE: "the port is already in use",
    errno.EADDRNOTAVAIL: "this host does not have that address; in a container, also set `listen`",
    errno.EACCES: "ports below 1024 require CAP_NET_BIND_SERVICE",
}


def unready(configuration: Configuration, node: str) -> tuple[str, ...]:
    """Return a message for each problem with this host's listen address, directories and programs."""
    return (
        *_address(configuration, node),
        *_folder(configuration.state_dir / node),
        *_store(configuration),
        *_services(configuration, node),
        *(missing for place, tree in parts_of(configuration, node) for missing in _commands(tree, place)),
    )


def _address(configuration: Configuration, node: str) -> Iterator[str]:
    """Check that the agent can listen on the address at which the other nodes expect it."""
    entry = configuration.nodes[node]
    place = f"nodes.{node}.{'api' if entry.listen is None else 'listen'}"
    host, port = host_and_port(entry.listens_on)
    try:
        address = asyncio.run(_resolve(host))
    except (ProbeFailed, TimeoutError):
        yield f"{place}: cannot resolve host name {host}"
        return
    if is_only_here(address) and not is_only_here(host):
        yield (
            f"{place}: {host} resolves to {address} on this host, so other hosts could not reach the agent. Use its IP address, or fix "
            "/etc/hosts"
        )
        return
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as tried:
        tried.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            tried.bind((address, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE or not is_locked(configuration.state_dir / node / "agent.lock"):
                yield f"{place}: cannot listen on {entry.listens_on} ({REASONS.get(error.errno or 0, error.strerror)})"


async def _resolve(host: str) -> str:
    async with asyncio.timeout(LOOKUP_S):
        return (await RESOLVER.resolve(host))[0]


def _nearest_existing(folder: Path) -> Path:
    return next(parent for parent in (folder, *folder.parents) if os.access(parent, os.F_OK))


def _folder(folder: Path) -> Iterator[str]:
    there = _nearest_existing(folder)
    if not os.access(there, os.W_OK | os.X_OK):
        yield f"state_dir: user {_own_name()} cannot write to {there}. Run `install -d -o {_own_name()} -m 700 {folder.parent}` as root"


def _store(configuration: Configuration) -> Iterator[str]:
    """Check that the directory of the local coordinator's file exists or can be created."""
    local = configuration.coordination.local
    folder = None if local is None else local.path.parent
    if folder is not None and not folder.is_dir() and not os.access(_nearest_existing(folder), os.W_OK | os.X_OK):
        yield f"coordination.local.path: cannot create {folder}. Run `install -d -o {_own_name()} -m 700 {folder}` as root"


def _services(configuration: Configuration, node: str) -> Iterator[str]:
    """Check that the database programs are installed, and that this user has the access needed to run the databases."""
    for name, group in configuration.groups.items():
        instance = instance_of(group, node) if node in group.members else None
        if not isinstance(instance, (Postgres, Redis)):
            continue
        place = f"groups.{name}.{group.engine}"
        folder = instance.bin_dir
        programs = POSTGRES_PROGRAMS if isinstance(instance, Postgres) else (Path(program_in(folder, instance.control)).name,)
        if missing := [program for program in programs if shutil.which(program, path=folder and str(folder)) is None]:
            found = sorted(str(home) for pattern in POSTGRES_HOMES for home in Path("/").glob(pattern)) if "pg_ctl" in missing else []
            hint = f"; set bin_dir to {' or '.join(found)}" if found else ""
            yield f"{place}.bin_dir: cannot find {', '.join(missing)} {'on PATH' if folder is None else f'in {folder}'}{hint}"
        owner = _owner(instance.data_dir)
        if instance.os_user is None and owner not in (None, _own_name()):
            yield (
                f"{place}: {instance.data_dir} is owned by {owner}. The agent and the watchdog must run as {owner}, unless os_user is set"
            )
        elif isinstance(instance, Postgres) and instance.os_user is None and not os.access(instance.data_dir.parent, os.W_OK | os.X_OK):
            own = _own_name()
            above = instance.data_dir.parent
            yield (
                f"{place}.data_dir: user {own} cannot write to {above}, where the server log, the password file and files saved by a "
                f"rewind are kept. Run `chown {own} {above}` as root, or move the data to a subdirectory such as "
                f"{instance.data_dir / 'main'}"
            )


def _own_name() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:  # a container's user may have no name
        return str(os.geteuid())


def _owner(folder: Path) -> str | None:
    try:
        return folder.owner()
    except (OSError, KeyError):
        return None


def _commands(tree: Tree, place: Place) -> Iterator[str]:
    for at, value in _keys(tree, place):
        program = value[0] if at[-1] in COMMANDS and isinstance(value, list) and value else None
        if isinstance(program, str) and shutil.which(program) is None:
            yield f"{dotted(at)}: {program} does not exist or is not executable by this user"
