"""Creates the first database of a new Postgres group. Never creates a second one: a member without data takes a base backup."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import psycopg

from actions.base import ActionError
from actions.postgres.commands import run
from actions.postgres.files import AUTO_CONF, setting_line
from actions.postgres.instance import PostgresInstance
from actions.postgres.managed_files import read_text, rewrite
from actions.postgres.misplaced_data import is_cluster, refuse_nearby_cluster
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration, Group
from agent.configuration.sections.instances import Postgres
from agent.coordination.admission import ForeignGroup
from agent.coordination.values import ConsentValue, decode
from agent.decision.lease import bootstrap_key, group_prefix, lease_key
from agent.decision.transaction import Entry
from agent.engines.instances import login_of
from agent.engines.postgres.root_commands import with_owner
from agent.engines.postgres.settings import instance_and_upstreams
from agent.node.ownership import open_guarded_coordinator
from agent.setup import postgres_roles
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, QuorateError, UsageError
from agent.toolkit.files import sync_directory
from agent.toolkit.polling import Polling
from agent.toolkit.system.mounts import missing_mount
from agent.toolkit.threads import in_thread
from agent.toolkit.units import format_duration
from agent.watchdog.process import kill_tree

TIMEOUT_S = 300
COMMAND_TIMEOUT_S = 86400
"""The scripts of a container image may load a large dump."""
POLL_INTERVAL_S = 0.5
REQUEST_TIMEOUT_S = 10
SETTINGS = """
listen_addresses = '*'
port = {port}
unix_socket_directories = '{sockets}'
unix_socket_permissions = 0700  # pg_hba.conf trusts all socket connections, so only the server's user may connect
"""
PG_HBA = """\
local  all          all       trust
host   all          all  all  scram-sha-256
host   replication  all  all  scram-sha-256
"""


async def create(configuration: Configuration, group: str, node: str, report: Callable[[str], None], command: Sequence[str] = ()) -> str:
    """Create the database if this is the group's first member and no member has data. A `command` takes the place of initdb.

    Return a message that says what was done, or why nothing was. Raises QuorateError.
    """
    section = configuration.groups[group]
    if section.engine != "postgres" or node not in section.members:
        raise UsageError(f"{node} is not a Postgres member of group {group}")
    instance, upstreams = instance_and_upstreams(configuration, group, node)
    first = first_member(section, node)
    try:
        if is_cluster(instance.data_dir):
            if is_cluster(instance.data_dir.parent):
                report(f"warning: {instance.data_dir.parent} contains another PostgreSQL cluster, which the group does not use")
            return f"{instance.data_dir} already contains a database and was left unchanged"
        if mount := missing_mount(instance.data_dir):
            raise QuorateError(f"{mount} is in /etc/fstab but is not mounted. Mount it")
        refuse_nearby_cluster(instance.data_dir, _data_dirs(configuration))
        if node != first:
            return f"nothing to create on {node}; {first} creates the first database, and {node} takes a base backup from the primary"
        if not command and (instance.config_file is not None or os.geteuid() == 0):
            raise UsageError(
                "the database can only be created by the Postgres system user, with its configuration in data_dir; on Debian, use "
                "pg_createcluster"
            )
        if reason := await poll_coordinator(
            configuration, group, node, lambda entries: reason_group_is_not_new(entries, group, upstreams), report
        ):
            return f"nothing to create because {reason}; {node} takes a base backup from the primary"
        await _create_cluster(with_owner(instance), postgres_of(section, node), command)
    except (ActionError, OSError, psycopg.Error) as error:
        raise QuorateError(f"cannot create a database in {instance.data_dir}: {' '.join(str(error).split())}") from None
    return f"created a database with quorate's roles in {instance.data_dir}"


def _data_dirs(configuration: Configuration) -> set[Path]:
    groups = (group for group in configuration.groups.values() if group.engine == "postgres")
    return {postgres_of(group, member).data_dir for group in groups for member in group.members}


def first_member(section: Group, default: str) -> str:
    """Return the only member that may create the group's database: the first that can be promoted."""
    return next((name for name, member in section.members.items() if member.priority and not member.nofailover), default)


def reason_group_is_not_new(entries: Mapping[str, Entry], group: str, others: Collection[str]) -> str:
    """Return why the group is not new, or "" if it never had a lease and all other members confirm that they have no data.

    Raises CoordinationError while a member has not reported.
    """
    if lease_key(group) in entries:
        return f"{group} is already bootstrapped"
    confirmations = {name: decode(ConsentValue, entries[key].value) for name in others if (key := bootstrap_key(group, name)) in entries}
    if owner := next(
        (name for name, confirmation in confirmations.items() if confirmation is not None and confirmation.system_identifier), None
    ):
        return f"{owner} has data"
    if unreported := [name for name in others if confirmations.get(name) is None]:
        raise CoordinationError(f"no agent has reported yet whether there is data on {' and '.join(unreported)}")
    return ""


async def poll_coordinator(
    configuration: Configuration, group: str, node: str, find_obstacle: Callable[[Mapping[str, Entry]], str], report: Callable[[str], None]
) -> str:
    """Return the result of `find_obstacle` for the group's keys. Retry for up to TIMEOUT_S while it raises CoordinationError."""
    coordinator = await open_guarded_coordinator(configuration, group, node, SystemClock(), None)
    last_error = ""
    try:
        async for _ in Polling(TIMEOUT_S, POLL_INTERVAL_S):
            try:
                return find_obstacle((await coordinator.read(group_prefix(group), REQUEST_TIMEOUT_S)).entries)
            except ForeignGroup:
                raise
            except CoordinationError as error:
                if str(error) != last_error:
                    last_error = str(error)
                    report(f"waiting: {last_error}")
    finally:
        await coordinator.close()
    raise CoordinationError(f"no database was created within {TIMEOUT_S} s: {last_error}")


async def _create_cluster(final: PostgresInstance, section: Postgres, command: Sequence[str]) -> None:
    """Create the cluster in a staging directory next to data_dir, without a TCP listener, and rename it when it is complete."""
    if final.data_dir.exists() and any(final.data_dir.iterdir()):
        raise ActionError("the directory has no database, but is not empty. Empty it, or use a subdirectory as data_dir")
    staging_dir = final.data_dir.with_name(f"{final.data_dir.name}.quorate.new")
    instance = replace(final, data_dir=staging_dir)
    data_dir_args = ("-D", str(staging_dir))
    await in_thread(kill_tree, str(staging_dir), os.geteuid(), REQUEST_TIMEOUT_S)  # left over from an interrupted run
    shutil.rmtree(staging_dir, ignore_errors=True)
    await (in_thread(_initialise_with, command, instance, section) if command else _initialise(instance))
    await _run(instance, "pg_ctl", "start", "-w", *data_dir_args, "-l", str(instance.log_file), "-o", "-c listen_addresses=")
    try:
        await in_thread(_create_roles, instance, section, keeps_superuser=bool(command))
    finally:
        await _run(instance, "pg_ctl", "stop", "-w", *data_dir_args)
    await _run(instance, "initdb", "--sync-only", *data_dir_args)
    staging_dir.rename(final.data_dir)
    sync_directory(staging_dir.parent)
    await _run(final, "pg_controldata", "-D", str(final.data_dir))


async def _initialise(instance: PostgresInstance) -> None:
    options = ("-U", instance.admin.user, "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--data-checksums")
    await _run(instance, "initdb", "-D", str(instance.data_dir), *options)
    with (instance.data_dir / "postgresql.conf").open("a") as file:
        file.write(SETTINGS.format(port=instance.port, sockets=str(instance.socket_dir).replace("'", "''")))
    (instance.data_dir / "pg_hba.conf").write_text(PG_HBA)


def _initialise_with(command: Sequence[str], instance: PostgresInstance, section: Postgres) -> None:
    """Let the command create the cluster in PGDATA, and add what replication and pg_rewind need."""
    data_dir = instance.data_dir
    try:
        environment = os.environ | {"PGDATA": str(data_dir)}
        code = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, timeout=COMMAND_TIMEOUT_S, check=False).returncode
    except subprocess.TimeoutExpired:
        raise ActionError(f"the command did not finish within {format_duration(COMMAND_TIMEOUT_S)}") from None
    if code != 0 or not is_cluster(data_dir):
        raise ActionError(f"the command exited with code {code}" if code else "the command created no cluster in PGDATA")
    logins = ((getattr(section, key), options) for key, (options, _) in postgres_roles.PRIVILEGES.items())
    roles = [postgres_roles.Role(login.user, Path(), options) for login, options in logins if login is not None]
    entries = postgres_roles.pg_hba_entries(roles, instance.database, ("0.0.0.0/0", "::/0"))
    rewrite(data_dir / "pg_hba.conf", postgres_roles.with_pg_hba_entries(read_text(data_dir / "pg_hba.conf"), entries))
    rewrite(data_dir / AUTO_CONF, f"{read_text(data_dir / AUTO_CONF)}{setting_line('wal_log_hints', 'on')}\n")


def _create_roles(instance: PostgresInstance, section: Postgres, *, keeps_superuser: bool) -> None:
    with psycopg.connect(instance.local_conninfo, autocommit=True, client_encoding="UTF8", connect_timeout=REQUEST_TIMEOUT_S) as connection:
        if not keeps_superuser:
            postgres_roles.create_or_update_role(connection, instance.admin, "LOGIN", ())
        for key, privileges in postgres_roles.PRIVILEGES.items():
            if (login := getattr(section, key)) is not None:
                postgres_roles.create_or_update_role(connection, login_of(login), *privileges)


async def _run(instance: PostgresInstance, program: str, *arguments: str) -> None:
    result = await run(instance, program, *arguments, timeout_s=TIMEOUT_S)
    if result.code != 0:
        raise ActionError(result.error_line)
