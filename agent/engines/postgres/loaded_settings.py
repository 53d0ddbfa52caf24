"""Reads from a new session what Postgres has made of the files that hold `postgres.parameters` and `postgres.pg_hba`."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from pathlib import Path

from pydantic import TypeAdapter

from actions.postgres.certificates import tls_files, unreadable_tls_file
from actions.postgres.instance import PostgresInstance
from actions.postgres.managed_files import BEGIN, Contents
from actions.postgres.server_log import tls_reload_error
from actions.postgres.session import PostgresSession
from agent.configuration.parsing.document import Problem
from agent.engines.contract import SettingsRefused
from agent.engines.postgres.probe import declines_tls
from agent.engines.postgres.reader import target_of
from agent.engines.postgres.wanted_settings import WantedSettings
from agent.toolkit.clients.postgres_sessions import with_server_values
from agent.toolkit.threads import in_thread
from checks.base import RunLog
from checks.network import Progress
from checks.postgres.client import connect
from checks.postgres.facts import query_json

TIMEOUT_S = 10.0
_LOAD = """
SELECT json_build_array(extract(epoch FROM pg_conf_load_time())::float8, current_setting('ssl')::bool,
  (SELECT coalesce(json_object_agg(file.name, file.error), '{}')
    FROM pg_file_settings AS file LEFT JOIN pg_settings AS live ON lower(live.name) = lower(file.name)
    WHERE file.sourcefile LIKE '%.quorate.conf' AND file.error IS NOT NULL AND live.context IS DISTINCT FROM 'postmaster'),
  (SELECT coalesce(json_agg(json_build_array(coalesce(line_number, 0), error) ORDER BY line_number), '[]')
    FROM pg_hba_file_rules WHERE error IS NOT NULL)
)::text
"""
# Text is left out, because commands and connection strings can contain secrets. set_config returns the server's value of a timeout.
_VALUES = """
SELECT json_object_agg(lower(name), json_build_array(
  CASE WHEN vartype = 'string' THEN NULL WHEN name IN ('statement_timeout', 'transaction_timeout') THEN set_config(name, NULL, true)
    ELSE current_setting(name) END,
  pending_restart, CASE WHEN sourcefile NOT LIKE '%.quorate.conf' THEN sourcefile END))::text FROM pg_settings
"""
_LOAD_TYPE = TypeAdapter(tuple[float, bool, dict[str, str], list[tuple[int, str]]])
_VALUES_TYPE = TypeAdapter(dict[str, tuple[str | None, bool, str | None]])


async def _read[T](instance: PostgresInstance, sql: str, result_type: TypeAdapter[T]) -> T:
    """Raises ProbeFailed and TimeoutError, as do the functions below."""
    async with asyncio.timeout(TIMEOUT_S), await connect(target_of(instance), Progress(RunLog())) as connection:
        return await query_json(connection, with_server_values(sql, connection.info.server_version), TIMEOUT_S, "Postgres", result_type)


async def require_loaded(
    instance: PostgresInstance, wanted: WantedSettings, old: Contents, new: Contents, signalled_wall_s: float, log_sizes: Mapping[Path, int]
) -> None:
    """Raise SettingsRefused unless the server has loaded all of the change. Postgres itself only logs what it ignores."""
    loaded_wall_s, has_tls, parameter_errors, rule_errors = await _read(instance, _LOAD, _LOAD_TYPE)
    invalid = [
        Problem(place, f"Postgres rejects it: {parameter_errors[name]}")
        for name, place in wanted.places.items()
        if name in parameter_errors
    ]
    if invalid:
        raise SettingsRefused(invalid)
    first_line = new.hba.partition(BEGIN)[0].count("\n") + len(wanted.own_rules) + 2
    for line, error in rule_errors if new.hba != old.hba else ():
        if 0 <= line - first_line < len(wanted.rules):
            raise SettingsRefused([Problem((*wanted.rules_place, line - first_line), f"Postgres rejects this rule: {error}")])
        if "cannot match because" not in error:  # Postgres only warns of a rule for TLS while that is off
            raise SettingsRefused([Problem(wanted.rules_place, f"Postgres rejects line {line} of {new.hba_file}: {error}")])
    if loaded_wall_s < signalled_wall_s and new.parameters != old.parameters:
        raise SettingsRefused([Problem(wanted.rules_place[:-1], "Postgres did not reload its configuration; see its log for the cause")])
    place = next((wanted.places[name] for name in wanted.changed_from(old.parameters) if name.lower().startswith("ssl")), None)
    if place is not None and has_tls:
        if cause := await in_thread(tls_reload_error, log_sizes) or await _unreadable_tls_file(instance):
            raise SettingsRefused([Problem(place, f"Postgres rejects the TLS settings: {cause}")])
        if await declines_tls(wanted.logins[1].target):
            sentence = "Postgres could not turn TLS on; check ssl_cert_file and ssl_key_file, and see the server's log for the cause"
            raise SettingsRefused([Problem(place, sentence)])


async def _unreadable_tls_file(instance: PostgresInstance) -> str:
    async with PostgresSession(instance) as session:
        return await unreadable_tls_file(await tls_files(instance, session), session)


async def describe_values(instance: PostgresInstance, wanted: WantedSettings, changed: Collection[str]) -> list[str]:
    """Describe the value of each parameter that has changed, or that the server does not use."""
    values = await _read(instance, _VALUES, _VALUES_TYPE)
    notes = []
    for name in sorted({*wanted.parameters, *changed}):
        value, is_pending, other_file = values.get(name.lower(), (None, False, None))
        if is_pending:
            notes.append(f"{name} remains {value or 'as it was'} until a restart")
        elif other_file and name in wanted.parameters:
            notes.append(f"{name} is {value or 'not in effect'}, because {other_file} overrides it")
        elif name in changed and name in wanted.parameters and name.lower() not in values:
            notes.append(f"{name} belongs to no loaded library, so Postgres has not checked it")
        elif name in changed:
            notes.append(f"{name} is {value or ('in effect' if name in wanted.parameters else 'reset')}")
    return notes
