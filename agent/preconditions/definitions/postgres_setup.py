"""What `quorate config check --node` verifies of the node's own Postgres, before an agent takes it over."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Any

from actions.base import ActionError
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance
from agent.configuration.parsing.document import dotted_path
from agent.decision.severity import Severity
from agent.engines.contract import SettingsRefused
from agent.engines.postgres.commit_settings import CommitSettings
from agent.engines.postgres.reader import target_of
from agent.engines.postgres.root_commands import as_data_owner, is_root_rejected, with_owner
from agent.engines.postgres.settings import commit_policy
from agent.engines.postgres.wanted_settings import validate_parameters, wanted_settings
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
from agent.preconditions.local_postgres import local_postgres
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.client import Connection, connect, query_value
from checks.postgres.facts import read_settings

TIMEOUT_S = 5.0
FORBIDDEN_SETTINGS = {
    "wal_level": ("minimal", "replication is impossible", "replica"),
    "hot_standby": ("off", "the agent cannot connect to a standby", "on"),
    "max_wal_senders": ("0", "standbys cannot connect", "10"),
}
"""For each setting, the value that no member may have, its consequence, and a good value."""
_SUPERUSER = "SELECT current_setting('is_superuser') = 'on'"
_SLOTS = """
SELECT coalesce(json_agg(json_build_array(slot_name, slot_type = 'logical') ORDER BY slot_name), '[]')
FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
WHERE NOT pg_is_in_recovery() AND NOT temporary AND (its ->> 'failover') IS DISTINCT FROM 'true'
"""
_CAN_KEEP_LOGICAL_SLOTS = "SELECT current_setting('server_version_num')::int >= 170000 AND current_setting('wal_level') = 'logical'"
_REWINDABLE = "SELECT current_setting('wal_log_hints') = 'on' OR current_setting('data_checksums') = 'on'"
_warning = partial(precondition, Scope.MEMBER, Severity.INFO, only_in_check=True, in_check=Severity.WARNING)
_error = partial(_warning, in_check=Severity.CRITICAL)


async def _connect(instance: PostgresInstance) -> Connection:
    """Log in as the admin role. If peer authentication rejects root, try again as the owner of the data."""
    try:
        return await connect(target_of(instance), Progress(RunLog()))
    except ProbeFailed as error:
        if is_root_rejected(error.failure.sentence):
            with contextlib.suppress(OSError), as_data_owner(instance):  # without a data directory its owner is unknown
                return await connect(target_of(instance), Progress(RunLog()))
        raise


async def _read(context: Context, read: Callable[[Connection], Awaitable[Any]]) -> Any:
    """Return what `read` finds, or None if the server cannot be queried, which `postgres_admin` reports."""
    with contextlib.suppress(ProbeFailed, TimeoutError):
        async with asyncio.timeout(TIMEOUT_S), await _connect(local_postgres(context)) as connection:
            return await read(connection)
    return None


async def _value(context: Context, sql: str) -> Any:
    return await _read(context, lambda connection: query_value(connection, sql, "Postgres"))


@_error(consequence="the agent cannot control the server", remedy="Correct `admin`, or admit that role on the socket in pg_hba.conf")
async def postgres_admin(context: Context) -> AsyncIterator[Observation]:
    """The admin role can log in over the socket, and is a superuser."""
    instance = local_postgres(context)
    try:
        async with asyncio.timeout(TIMEOUT_S), await _connect(instance) as connection:
            is_superuser = await query_value(connection, _SUPERUSER, "Postgres")
    except ProbeFailed as error:
        if error.failure.reason in {Reason.REFUSED, Reason.STARTING, Reason.STOPPING}:
            yield unknown("", f"Postgres is not running on {context.node}, so its settings were not checked")
        else:
            yield failed("", f"the admin login on {context.node} fails ({error.failure.sentence})")
    except TimeoutError:
        yield unknown("", f"Postgres on {context.node} did not respond within {TIMEOUT_S:g} s")
    else:
        if not is_superuser:
            yield failed("", f"the admin role {instance.admin.user} is not a superuser on {context.node}", remedy="Make it one")


@_error(consequence="the server cannot be a member", remedy="Change the setting, and restart Postgres")
async def replication_settings(context: Context) -> AsyncIterator[Observation]:
    """`wal_level`, `hot_standby` and `max_wal_senders` allow replication, wherever they are set."""
    values = await _read(context, lambda connection: read_settings(connection, tuple(FORBIDDEN_SETTINGS), TIMEOUT_S)) or {}
    for name, (bad, consequence, good) in FORBIDDEN_SETTINGS.items():
        if values.get(name) == bad:
            yield failed(name, f"{name} is {bad} on {context.node}", consequence=consequence, remedy=f"Set {name} = {good}")


@_error(consequence="the agent would not apply the parameters", remedy="Correct the value")
async def valid_parameters(context: Context) -> AsyncIterator[Observation]:
    """Postgres accepts `postgres.parameters`."""
    instance = await in_thread(with_owner, local_postgres(context))
    try:
        await validate_parameters(instance, wanted_settings(context.configuration, context.group_name, context.node))
    except SettingsRefused as error:
        for problem in error.problems:
            yield failed(dotted_path(problem.path), f"{dotted_path(problem.path[2:])}: {problem.sentence}")
    except ActionError, OSError:
        return  # other tests report missing programs and permissions


@_warning(consequence="a diverged member cannot be rewound and needs a new base backup", remedy="Set wal_log_hints = on")
async def rewindable(context: Context) -> AsyncIterator[Observation]:
    """Data checksums or `wal_log_hints` are enabled."""
    if await _value(context, _REWINDABLE) is False:
        yield failed("", f"neither data checksums nor wal_log_hints is enabled on {context.node}")


@_warning(consequence="`logical_slots: failover` has no effect", remedy="Use Postgres 17 or later, with wal_level = logical")
async def slot_synchronisation(context: Context) -> AsyncIterator[Observation]:
    """With `logical_slots: failover`, the server can synchronise slots."""
    if local_postgres(context).keeps_logical_slots and await _value(context, _CAN_KEEP_LOGICAL_SLOTS) is False:
        yield failed("", f"Postgres on {context.node} cannot synchronise logical slots")


@_warning(
    consequence="it retains WAL on every member for as long as nothing reads it",
    remedy="If a member uses it, drop it after the bootstrap, because quorate creates its own",
)
async def existing_slots(context: Context) -> AsyncIterator[Observation]:
    """An existing primary has no replication slot that would be lost or left unused."""
    kept_slots = local_postgres(context).kept_slots
    for name, is_logical in await _value(context, _SLOTS) or ():
        if is_logical:
            remedy = "Only Postgres 17 or later can preserve it, with the slot's option `failover` and `logical_slots: failover`"
            yield failed(name, f"logical slot {name} is not synchronised", consequence="the first failover loses it", remedy=remedy)
        elif name not in kept_slots and not name.startswith(SLOT_PREFIX):
            yield failed(name, f"replication slot {name} is not one of quorate's")


@_warning(consequence="", remedy="")
async def durable_settings(context: Context) -> AsyncIterator[Observation]:
    """No setting of the running server, a role or a database [weakens durability](postgres.md), unless it is declared as intended."""
    settings = CommitSettings(commit_policy(context.configuration, context.group_name, context.node))
    await _read(context, lambda connection: settings.read(connection, TIMEOUT_S))
    if settings.warning:
        yield failed("", settings.warning)
