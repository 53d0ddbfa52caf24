"""Creates the first database of a new Postgres group. Never creates a second one: a member without data takes a base backup."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from pathlib import Path

import psycopg

from actions.base import ActionError
from actions.postgres.commands import run
from actions.postgres.instance import PostgresInstance
from actions.postgres.misplaced_data import is_cluster, refuse_nearby_cluster
from agent.configuration.engine_section import postgres_of
from agent.configuration.instances import Postgres
from agent.configuration.model import Configuration, Group
from agent.coordination.coordinator import Coordinator
from agent.coordination.values import ConsentValue, decode
from agent.decision.lease import formation_key, group_folder, lease_key
from agent.decision.transaction import Entry
from agent.engines.instances import login_of
from agent.engines.postgres.configured import instance_and_upstreams
from agent.setup import postgres_rights
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError, QuorateError, UsageError
from agent.toolkit.files import sync_folder
from agent.toolkit.mounts import missing_mount
from agent.watchdog.process import kill_tree
from agent.wiring import open_coordinator

WAIT_S = 300
LOOK_S = 0.5
ANSWER_S = 10
SETTINGS = """
listen_addresses = '*'
port = {port}
unix_socket_directories = '{sockets}'
unix_socket_permissions = 0700  # pg_hba.conf trusts all socket connections, so only the server's user may connect
"""
LOGINS = """\
local  all          all       trust
host   all          all  all  scram-sha-256
host   replication  all  all  scram-sha-256
"""


async def create(configuration: Configuration, group: str, node: str, tell: Callable[[str], None]) -> str:
    """Create the database if this is the group's first member and no member has data.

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
                tell(f"warning: {instance.data_dir.parent} contains another PostgreSQL cluster, which the group does not use")
            return f"{instance.data_dir} already contains a database and was left unchanged"
        if mount := missing_mount(instance.data_dir):
            raise QuorateError(f"{mount} is in /etc/fstab but is not mounted. Mount it")
        refuse_nearby_cluster(instance.data_dir, _data_dirs(configuration))
        if node != first:
            return f"nothing to create on {node}; {first} creates the first database, and {node} takes a base backup from the primary"
        if instance.config_file is not None or os.geteuid() == 0:
            raise UsageError(
                "the database can only be created by the Postgres system user, with its configuration in data_dir; on Debian, use "
                "pg_createcluster"
            )
        if why := await ask_coordinator(configuration, group, lambda entries: why_not_new(entries, group, upstreams), tell):
            return f"nothing to create because {why}; {node} takes a base backup from the primary"
        await _make(instance, postgres_of(section, node))
    except (ActionError, OSError, psycopg.Error) as error:
        raise QuorateError(f"cannot create a database in {instance.data_dir}: {' '.join(str(error).split())}") from None
    return f"created a database with quorate's roles in {instance.data_dir}"


def _data_dirs(configuration: Configuration) -> set[Path]:
    groups = (group for group in configuration.groups.values() if group.engine == "postgres")
    return {postgres_of(group, member).data_dir for group in groups for member in group.members}


def first_member(section: Group, default: str) -> str:
    """Return the only member that may create the group's database: the first that can be promoted."""
    return next((name for name, member in section.members.items() if member.priority and not member.nofailover), default)


def why_not_new(entries: Mapping[str, Entry], group: str, others: Collection[str]) -> str:
    """Return why the group is not new, or "" if it never had a lease and all other members confirm that they have no data.

    Raises CoordinationError while a member has not reported.
    """
    if lease_key(group) in entries:
        return f"{group} is already bootstrapped"
    said = {name: decode(ConsentValue, entries[key].value) for name in others if (key := formation_key(group, name)) in entries}
    if owner := next((name for name, word in said.items() if word is not None and word.system_identifier), None):
        return f"{owner} has data"
    if silent := [name for name in others if said.get(name) is None]:
        raise CoordinationError(f"no agent has reported yet whether there is data on {' and '.join(silent)}")
    return ""


async def ask_coordinator(
    configuration: Configuration, group: str, why_not: Callable[[Mapping[str, Entry]], str], tell: Callable[[str], None]
) -> str:
    """Return the result of `find_obstacle` for the group's keys. Retry for up to TIMEOUT_S while it raises CoordinationError."""
    coordinator = await open_coordinator(configuration, SystemClock())
    try:
        return await _ask(coordinator, group, why_not, tell)
    finally:
        await coordinator.close()


async def _ask(coordinator: Coordinator, group: str, why_not: Callable[[Mapping[str, Entry]], str], tell: Callable[[str], None]) -> str:
    hindrance = ""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(WAIT_S):
            while True:
                try:
                    return why_not((await coordinator.read(group_folder(group), ANSWER_S)).entries)
                except CoordinationError as error:
                    if str(error) != hindrance:
                        hindrance = str(error)
                        tell(f"waiting: {hindrance}")
                await asyncio.sleep(LOOK_S)
    raise CoordinationError(f"no database was created within {WAIT_S} s: {hindrance}")


async def _make(final: PostgresInstance, section: Postgres) -> None:
    """Create the cluster in a staging directory next to data_dir, without a TCP listener, and rename it when it is complete."""
    if final.data_dir.exists() and any(final.data_dir.iterdir()):
        raise ActionError("the directory has no database, but is not empty. Empty it, or use a subdirectory as data_dir")
    draft = final.data_dir.with_name(f"{final.data_dir.name}.quorate.new")
    instance = replace(final, data_dir=draft)
    where = ("-D", str(draft))
    await asyncio.to_thread(kill_tree, str(draft), os.geteuid(), ANSWER_S)  # left over from an interrupted run
    shutil.rmtree(draft, ignore_errors=True)
    await _run(instance, "initdb", *where, "-U", instance.admin.user, "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--data-checksums")
    with (draft / "postgresql.conf").open("a", encoding="utf-8") as file:
        file.write(SETTINGS.format(port=instance.port, sockets=str(instance.socket_dir).replace("'", "''")))
    (draft / "pg_hba.conf").write_text(LOGINS, encoding="utf-8")
    await _run(instance, "pg_ctl", "start", "-w", *where, "-l", str(instance.log_file), "-o", "-c listen_addresses=")
    try:
        await asyncio.to_thread(_make_roles, instance, section)
    finally:
        await _run(instance, "pg_ctl", "stop", "-w", *where)
    await _run(instance, "initdb", "--sync-only", *where)
    draft.rename(final.data_dir)
    sync_folder(draft.parent)
    await _run(final, "pg_controldata", "-D", str(final.data_dir))


def _make_roles(instance: PostgresInstance, section: Postgres) -> None:
    with psycopg.connect(instance.local_conninfo, autocommit=True, client_encoding="UTF8", connect_timeout=ANSWER_S) as connection:
        postgres_rights.make_role(connection, instance.admin, "LOGIN", ())
        for key, rights in postgres_rights.RIGHTS.items():
            if (login := getattr(section, key)) is not None:
                postgres_rights.make_role(connection, login_of(login), *rights)


async def _run(instance: PostgresInstance, program: str, *arguments: str) -> None:
    done = await run(instance, program, *arguments, timeout_s=WAIT_S)
    if done.code != 0:
        raise ActionError(done.last_words)
