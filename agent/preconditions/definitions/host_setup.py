"""The system users, programs, files, directories and address that a node needs on its host."""

from __future__ import annotations

import asyncio
import errno
import os
import pwd
import shutil
import socket
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.engine_section import instance_of
from agent.configuration.host_needs import exposure_of, files_used_by, has_user, keys_used_by, read_error
from agent.configuration.notification_files import notification_file_problems
from agent.configuration.parsing.document import Path as Place
from agent.configuration.parsing.document import dotted_path
from agent.configuration.sections.instances import Postgres, Redis
from agent.decision.severity import Severity
from agent.node.start_files import start_files
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition
from agent.toolkit.files import is_locked
from agent.toolkit.system.redis_programs import find_server_program
from agent.toolkit.threads import in_thread
from checks.network import RESOLVER, ProbeFailed

RESOLVE_TIMEOUT_S = 2.0
COMMAND_KEYS = frozenset({"on_elected", "on_defeated", "on_error", "up", "down", "check", "program", "start", "stop", "exec"})
"""Keys whose value is an argument list that begins with the path of a program."""
PROGRAMS_TO_LEAD = ("pg_ctl", "pg_controldata")
POSTGRES_PROGRAMS = (*PROGRAMS_TO_LEAD, "pg_rewind", "pg_basebackup")
POSTGRES_BIN_DIRS = ("usr/lib/postgresql/*/bin", "usr/pgsql-*/bin")
"""Where Debian and Red Hat install the Postgres programs. These directories are not on PATH."""
BIND_ERROR_HINTS = {
    errno.EADDRINUSE: "the port is already in use",
    errno.EADDRNOTAVAIL: "this host does not have that address; in a container, also set `listen`",
    errno.EACCES: "ports below 1024 require CAP_NET_BIND_SERVICE",
}
_before_start = partial(precondition, severity=Severity.INFO, only_in_check=True, in_check=Severity.WARNING)


def _has_a_database(context: Context) -> bool:
    return context.group.engine in ("postgres", "redis")


def _database(context: Context) -> Postgres | Redis:
    instance = instance_of(context.group, context.node)
    assert isinstance(instance, Postgres | Redis)
    return instance


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="its agent can neither control the server nor start again",
    remedy="Create the user, or correct `os_user`",
    applies=lambda context: _has_a_database(context) and _database(context).os_user,
    rules_out_successor=True,
    in_check=Severity.CRITICAL,
)
def os_user(context: Context) -> Iterator[Observation]:
    """The system user that runs the database exists."""
    user = context.once(_database).os_user
    if user is not None and not has_user(user):
        yield failed("", f"the system user {user} does not exist on {context.node}")


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="its agent cannot control the server",
    remedy="Install the server's package, or correct `bin_dir`",
    applies=_has_a_database,
    rules_out_successor=True,
)
def server_programs(context: Context) -> Iterator[Observation]:
    """The database's programs are installed. One that only a restart or a rejoin needs is a warning."""
    instance = context.once(_database)
    directory = instance.bin_dir
    programs = POSTGRES_PROGRAMS if isinstance(instance, Postgres) else (Path(find_server_program(directory, instance.control)).name,)
    missing = [program for program in programs if shutil.which(program, path=directory and str(directory)) is None]
    sentence = f"{context.node} cannot find {', '.join(missing)} {'on PATH' if directory is None else f'in {directory}'}"
    if any(program in PROGRAMS_TO_LEAD for program in missing):
        bin_dirs = sorted(str(bin_dir) for pattern in POSTGRES_BIN_DIRS for bin_dir in Path("/").glob(pattern) if bin_dir != directory)
        yield failed("", sentence, remedy=f"Set bin_dir to {' or '.join(bin_dirs)}" if bin_dirs else None)
    elif missing:
        yield failed("", sentence, member="", severity=Severity.WARNING, consequence="it could not rejoin after a change of leader")


def _is_watched(context: Context, place: Place) -> bool:
    """In an agent, a check reports its own failures, and the files in `parameters` are for Postgres to read."""
    return context.agent is None or (place[0] != "checks" and "parameters" not in place)


def _commands(context: Context) -> list[tuple[Place, str]]:
    return [
        (place, value[0])
        for place, value in keys_used_by(context.configuration, context.node)
        if place[-1] in COMMAND_KEYS and isinstance(value, list) and value and isinstance(value[0], str) and _is_watched(context, place)
    ]


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="that command would fail",
    remedy="Install it, and make it executable for the agent's user",
    applies=_commands,
    rules_out_successor=True,
)
def configured_programs(context: Context) -> Iterator[Observation]:
    """Each program that the configuration names is executable. The one that starts a service is critical."""
    for place, program in context.once(_commands):
        if shutil.which(program) is None:
            key = dotted_path(place)
            sentence = f"{context.node} cannot execute {program} ({key})"
            group = str(place[1]) if place[0] == "groups" else ""
            if group and place[-1] in ("program", "start"):
                yield failed(key, sentence, severity=Severity.CRITICAL, consequence="it could not start the service", group=group)
            else:
                yield failed(key, sentence, member="", group=group)


def _files(context: Context) -> list[tuple[Place, Path]]:
    """Return the files to test. In an agent, `files_in_effect` has those that the agent loads when it starts."""
    loaded = {path for file in start_files(context.configuration, context.node) for path in file.paths} if context.agent else set()
    files = files_used_by(context.configuration, context.node)
    return [(place, file) for place, file in files if _is_watched(context, place) and file not in loaded]


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="whatever needs it would fail",
    remedy="Restore the file, and make it readable for the agent's user",
    applies=_files,
    in_check=Severity.CRITICAL,
)
def readable_files(context: Context) -> Iterator[Observation]:
    """Each secret or TLS file that the configuration names is readable."""
    for place, file in context.once(_files):
        if error := read_error(file):
            yield failed(dotted_path(place), f"{context.node} cannot read {file} ({dotted_path(place)}: {error})")


@_before_start(Scope.NODE, consequence="", remedy="", in_check=Severity.CRITICAL)
def private_secrets(context: Context) -> Iterator[Observation]:
    """No secret file is accessible to all users."""
    for place, file in _files(context):
        if exposure := exposure_of(place, file):
            yield failed(dotted_path(place), f"{dotted_path(place)}: {exposure}")


@_before_start(Scope.NODE, consequence="", remedy="")
def notification_files(context: Context) -> Iterator[Observation]:
    """The files of each notification channel are readable, valid and private."""
    for problem in notification_file_problems(context.configuration):
        yield failed(problem, problem)


@_before_start(Scope.NODE, consequence="other nodes could not reach the agent", remedy="Correct the address, or free the port")
async def api_address(context: Context) -> AsyncIterator[Observation]:
    """The agent can listen on the address at which the other nodes expect it."""
    entry = context.configuration.nodes[context.node]
    key = f"nodes.{context.node}.{'api' if entry.listen is None else 'listen'}"
    host, port = host_and_port(entry.listen_address)
    try:
        address, *_ = await asyncio.wait_for(RESOLVER.resolve(host), RESOLVE_TIMEOUT_S)
    except ProbeFailed, TimeoutError:
        yield failed("", f"{key}: cannot resolve host name {host}", remedy="Use its IP address, or fix the name service")
        return
    if is_local_only(address) and not is_local_only(host):
        yield failed("", f"{key}: {host} resolves to {address} on this host", remedy="Use its IP address, or fix /etc/hosts")
        return
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as test_socket:
        test_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            test_socket.bind((address, port))
        except OSError as error:
            if error.errno != errno.EADDRINUSE or not await in_thread(
                is_locked, context.configuration.state_dir / context.node / "agent.lock"
            ):
                yield failed(
                    "", f"{key}: cannot listen on {entry.listen_address} ({BIND_ERROR_HINTS.get(error.errno or 0, error.strerror)})"
                )


@_before_start(Scope.NODE, consequence="the agent could not keep its state", remedy="Create it for the agent's user")
def agent_directories(context: Context) -> Iterator[Observation]:
    """The state directory, and that of the local coordinator, are writable or can be created."""
    configuration = context.configuration
    directories = {"state_dir": (configuration.state_dir / context.node, configuration.state_dir)}
    if (local := configuration.coordination.local) is not None and not local.path.parent.is_dir():
        directories["coordination.local.path"] = (local.path.parent, local.path.parent)
    for key, (directory, top) in directories.items():
        existing = next(parent for parent in (directory, *directory.parents) if os.access(parent, os.F_OK))
        if not os.access(existing, os.W_OK | os.X_OK):
            user = _current_user()
            yield failed(key, f"{key}: user {user} cannot write to {existing}", remedy=f"Run `install -d -o {user} -m 700 {top}` as root")


@_before_start(
    Scope.MEMBER,
    consequence="the agent could not start or rewind the server",
    remedy="Run the agent and the watchdog as the directory's owner, or set os_user",
    applies=lambda context: _has_a_database(context) and _database(context).os_user is None,
)
def data_directory(context: Context) -> Iterator[Observation]:
    """Without `os_user`, the agent's user owns the data directory and, for Postgres, may write to its parent."""
    instance = _database(context)
    directory = instance.data_dir
    user = _current_user()
    if (owner := _owner(directory)) not in (None, user):
        yield failed("", f"{directory} is owned by {owner}, not {user}")
    elif isinstance(instance, Postgres) and not os.access(directory.parent, os.W_OK | os.X_OK):
        sentence = (
            f"user {user} cannot write to {directory.parent}, which holds the server log, the password file and a rewind's saved files"
        )
        remedy = f"Run `chown {user} {directory.parent}` as root, or move the data to a subdirectory such as {directory / 'main'}"
        yield failed("", sentence, remedy=remedy)


def _current_user() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:  # a container's user may have no name
        return str(os.geteuid())


def _owner(directory: Path) -> str | None:
    try:
        return directory.owner()
    except OSError, KeyError:
        return None
