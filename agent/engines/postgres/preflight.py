"""Validate a configuration against the running servers before the first start: `quorate config check --node`.

A problem with this node's own server is an error. A problem elsewhere, or one that cannot be verified now, is a warning.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable, Iterator, Mapping

from actions.base import ActionError
from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream
from agent.configuration.document import dotted_path
from agent.configuration.model import Configuration
from agent.engines.contract import Findings, SettingsRefused
from agent.engines.postgres.commit_settings import CommitPolicy, CommitSettings
from agent.engines.postgres.managed_settings import validate_parameters, wanted_settings
from agent.engines.postgres.probe import LoginTarget, login_rejection, monitor_logins, standby_logins
from agent.engines.postgres.reader import target_of
from agent.engines.postgres.root_commands import as_data_owner, is_root_rejected
from agent.engines.postgres.settings import commit_policy, instance_and_upstreams
from checks.base import RunLog
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.client import Connection, connect, query_value
from checks.postgres.facts import read_settings

TIMEOUT_S = 5.0
UNLOGGED_ADVICE = "every failover and switchover empties them. To keep their contents, use ALTER TABLE ... SET LOGGED"
NOT_REWINDABLE = "neither data checksums nor wal_log_hints is enabled, so a diverged member cannot be rewound and needs a new base backup"
_SUPERUSER = "SELECT current_setting('is_superuser') = 'on'"
_UNLOGGED = "SELECT count(*) FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'"
_SLOTS = """
SELECT coalesce(json_agg(json_build_array(slot_name, slot_type = 'logical') ORDER BY slot_name), '[]')
FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
WHERE NOT pg_is_in_recovery() AND NOT temporary AND (its ->> 'failover') IS DISTINCT FROM 'true'
"""
_CAN_KEEP_LOGICAL_SLOTS = "SELECT current_setting('server_version_num')::int >= 170000 AND current_setting('wal_level') = 'logical'"
_REWINDABLE = "SELECT current_setting('wal_log_hints') = 'on' OR current_setting('data_checksums') = 'on'"


async def validate(configuration: Configuration, group: str, node: str) -> Findings:
    """Log in as each role on each member, and check the settings of this node's server."""
    instance, upstreams = instance_and_upstreams(configuration, group, node)
    policy = commit_policy(configuration, group, node)
    logins = tuple(_login_targets(configuration, group, node, instance, upstreams))
    rejections = asyncio.gather(*map(login_rejection, logins))
    local = await _validate_local_server(instance, policy)
    refused = [(login, reason) for login, reason in zip(logins, await rejections, strict=True) if reason]
    if any(map(is_root_rejected, local.errors)):
        with contextlib.suppress(OSError), as_data_owner(instance):  # without a data directory its owner is unknown
            local = await _validate_local_server(instance, policy)
    errors = (*local.errors, *(f"the {login.purpose} login failed: {reason}" for login, reason in refused if login.member == node))
    try:
        await validate_parameters(instance, wanted_settings(configuration, group, node))
    except SettingsRefused as error:
        errors += tuple(f"{dotted_path(problem.path[2:])}: {problem.sentence}" for problem in error.problems)
    except (ActionError, OSError):
        pass  # the other checks report missing programs and permissions
    warnings = (
        *local.warnings,
        *(f"the {login.purpose} login to {login.member} failed: {reason}" for login, reason in refused if login.member != node),
    )
    return Findings(tuple(f"groups.{group}: {line}" for line in errors), tuple(f"group {group}: {line}" for line in warnings))


def _login_targets(
    configuration: Configuration, group: str, node: str, instance: PostgresInstance, upstreams: dict[str, Upstream]
) -> Iterator[LoginTarget]:
    """Yield a network login for every role on every member, including this node's own server."""
    local = Upstream(node, configuration.nodes[node].address, instance.port)
    yield from standby_logins(instance, {node: local, **upstreams})
    yield from monitor_logins(configuration, group)


def slot_warnings(slots: Iterable[tuple[str, bool]], kept_slots: Collection[str]) -> Iterator[str]:
    """Yield a warning for each logical or physical slot of a primary that no other member would have after a failover."""
    for name, is_logical in slots:
        if is_logical:
            yield (
                f"logical slot {name} will be lost at the first failover. Only PostgreSQL 17 or later can preserve it, with the slot's "
                "option `failover` and `logical_slots: failover`"
            )
        elif name not in kept_slots and not name.startswith(SLOT_PREFIX):
            advice = "If a server outside the group uses it, add it to `keep_slots`, or it will be lost at the first failover"
            yield (
                f"replication slot {name} is not managed by quorate. {advice}. If a member uses it, drop it after bootstrap, or it "
                "will retain WAL indefinitely"
            )


async def _validate_local_server(instance: PostgresInstance, policy: CommitPolicy) -> Findings:
    """Check the settings, unlogged tables and slots of this node's server, as the admin role."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            connection = await connect(target_of(instance), Progress(RunLog()))
            async with connection:
                if not await query_value(connection, _SUPERUSER, "Postgres"):
                    return Findings((f"the admin role {instance.admin.user} must be a superuser, but is not on this node",))
                warnings = [] if await query_value(connection, _REWINDABLE, "Postgres") else [NOT_REWINDABLE]
                if count := int(await query_value(connection, _UNLOGGED, "Postgres")):
                    warnings.append(f"database {instance.database} has {count} unlogged tables, and {UNLOGGED_ADVICE}")
                if instance.keeps_logical_slots and not await query_value(connection, _CAN_KEEP_LOGICAL_SLOTS, "Postgres"):
                    warnings.append(
                        "`logical_slots: failover` has no effect, because it needs Postgres 17 or later and wal_level = logical"
                    )
                warnings += slot_warnings(await query_value(connection, _SLOTS, "Postgres"), instance.kept_slots)
                commit_settings = CommitSettings(policy)
                await commit_settings.read(connection, TIMEOUT_S)
                return Findings(await forbidden_settings(connection), (*warnings, *filter(None, [commit_settings.warning])))
    except ProbeFailed as error:
        if error.failure.reason in {Reason.REFUSED, Reason.STARTING, Reason.STOPPING}:
            return Findings(warnings=("Postgres is not running on this node, so its settings were not checked",))
        return Findings((f"the admin login failed: {error.failure.sentence}",))
    except TimeoutError:
        return Findings(warnings=(f"Postgres on this node did not respond within {TIMEOUT_S:g} s",))


FORBIDDEN_SETTINGS: Mapping[str, tuple[frozenset[str], str]] = {
    "wal_level": (frozenset({"minimal"}), "replication is impossible; set wal_level = replica"),
    "hot_standby": (frozenset({"off"}), "the agent cannot connect to a standby; set hot_standby = on"),
    "max_wal_senders": (frozenset({"0"}), "standbys cannot connect; set max_wal_senders = 10"),
}
"""For each setting, the values that no member may have, and their consequence."""


async def forbidden_settings(connection: Connection) -> tuple[str, ...]:
    """Return a message for each of FORBIDDEN_SETTINGS that the running server has, wherever it was set."""
    values = await read_settings(connection, tuple(FORBIDDEN_SETTINGS), TIMEOUT_S)
    return tuple(
        f"{name} is {values[name]}, so {sentence}"
        for name, (bad_values, sentence) in FORBIDDEN_SETTINGS.items()
        if values.get(name) in bad_values
    )
