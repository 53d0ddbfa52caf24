"""Validate a configuration against the running servers before the first start: `quorate config check --node`.

A problem with this node's own server is an error. A problem elsewhere, or one that cannot be verified now, is a warning.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable, Iterator

from actions.postgres.instance import SLOT_PREFIX, PostgresInstance, Upstream
from agent.configuration.engine_section import postgres_of
from agent.configuration.model import Configuration
from agent.engines.contract import Findings
from agent.engines.postgres.configured import instance_and_upstreams
from agent.engines.postgres.logins import FIT, RISKY, LoginTarget, refusal, standby_logins, unwise
from agent.engines.postgres.probe import PostgresProbe
from agent.engines.postgres.reader import target_of
from agent.engines.postgres.root_commands import as_data_owner, is_root_rejected
from checks.base import RunLog
from checks.network import ProbeFailed, Progress, Reason
from checks.postgres.client import ask, connect

JUDGE_S = 5.0
EMPTIED = "every failover and switchover empties them. To keep their contents, use ALTER TABLE ... SET LOGGED"
NOT_REWINDABLE = "neither data checksums nor wal_log_hints is enabled, so a diverged member cannot be rewound and needs a new base backup"
KEEPS_ALL_WAL = "max_slot_wal_keep_size is not set, so the slots of a lost site would fill the primary's disk. Set it on every member"
_SUPERUSER = "SELECT current_setting('is_superuser') = 'on'"
_UNLOGGED = "SELECT count(*) FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r'"
_SLOTS = """
SELECT coalesce(json_agg(json_build_array(slot_name, slot_type = 'logical') ORDER BY slot_name), '[]')
FROM pg_replication_slots AS slot, to_jsonb(slot) AS its
WHERE NOT pg_is_in_recovery() AND NOT temporary AND (its ->> 'failover') IS DISTINCT FROM 'true'
"""
_KEEPS_ALL_WAL = "SELECT current_setting('max_slot_wal_keep_size') = '-1'"
_REWINDABLE = "SELECT current_setting('wal_log_hints') = 'on' OR current_setting('data_checksums') = 'on'"


async def judge(configuration: Configuration, group: str, node: str) -> Findings:
    """Log in as each role on each member, and check the settings of this node's server."""
    instance, upstreams = instance_and_upstreams(configuration, group, node)
    spans_sites = configuration.groups[group].sites is not None
    doors = asyncio.gather(*(_try_login(one) for one in _doors(configuration, group, node, instance, upstreams)))
    own = await _judge_own(instance, spans_sites=spans_sites)
    refused = [(one, why) for one, why in await doors if why]
    if any(map(is_root_rejected, own.faults)):
        with contextlib.suppress(OSError), as_data_owner(instance):  # without a data directory its owner is unknown
            own = await _judge_own(instance, spans_sites=spans_sites)
    faults = (*own.faults, *(f"the {one.purpose} login failed: {why}" for one, why in refused if one.member == node))
    cautions = (*own.cautions, *(f"the {one.purpose} login to {one.member} failed: {why}" for one, why in refused if one.member != node))
    return Findings(tuple(f"groups.{group}: {line}" for line in faults), tuple(f"group {group}: {line}" for line in cautions))


def _doors(
    configuration: Configuration, group: str, node: str, instance: PostgresInstance, upstreams: dict[str, Upstream]
) -> Iterator[LoginTarget]:
    """Yield a network login for every role on every member, including this node's own server."""
    section = configuration.groups[group]
    observer = PostgresProbe(configuration, group)
    here = Upstream(node, configuration.nodes[node].address, instance.port)
    yield from standby_logins(instance, {node: here, **upstreams})
    for name in section.members:
        yield LoginTarget(name, postgres_of(section, name).monitor.user, "monitor", observer.target(name))


async def _try_login(one: LoginTarget) -> tuple[LoginTarget, str]:
    return one, await refusal(one)


def lost_slots(slots: Iterable[tuple[str, bool]], kept: Collection[str]) -> Iterator[str]:
    """Yield a warning for each logical or physical slot of a primary that no other member would have after a failover."""
    for name, is_logical in slots:
        if is_logical:
            yield (
                f"logical slot {name} will be lost at the first failover. Only PostgreSQL 17 or later can preserve it (slot option "
                "`failover`)"
            )
        elif name not in kept and not name.startswith(SLOT_PREFIX):
            outside = "If a server outside the group uses it, add it to `keep_slots`, or it will be lost at the first failover"
            yield (
                f"replication slot {name} is not managed by quorate. {outside}. If a member uses it, drop it after bootstrap, or it "
                "will retain WAL indefinitely"
            )


async def _judge_own(instance: PostgresInstance, *, spans_sites: bool = False) -> Findings:
    """Check the settings, unlogged tables and slots of this node's server, as the admin role."""
    try:
        async with asyncio.timeout(JUDGE_S):
            connection = await connect(target_of(instance), Progress(RunLog()))
            async with connection:
                if not await ask(connection, _SUPERUSER, "Postgres"):
                    return Findings((f"the admin role {instance.admin.user} must be a superuser, but is not on this node",))
                cautions = [] if await ask(connection, _REWINDABLE, "Postgres") else [NOT_REWINDABLE]
                if spans_sites and await ask(connection, _KEEPS_ALL_WAL, "Postgres"):
                    cautions.append(KEEPS_ALL_WAL)
                if number := int(await ask(connection, _UNLOGGED, "Postgres")):
                    cautions.append(f"database {instance.database} has {number} unlogged tables, and {EMPTIED}")
                cautions += lost_slots(await ask(connection, _SLOTS, "Postgres"), instance.kept_slots)
                return Findings(await unwise(connection, FIT), (*cautions, *await unwise(connection, RISKY)))
    except ProbeFailed as failed:
        if failed.failure.reason in {Reason.REFUSED, Reason.STARTING, Reason.STOPPING}:
            return Findings(cautions=("Postgres is not running on this node, so its settings were not checked",))
        return Findings((f"the admin login failed: {failed.failure.sentence}",))
    except TimeoutError:
        return Findings(cautions=(f"Postgres on this node did not respond within {JUDGE_S:g} s",))
