"""Reads what streaming replication does not copy: replication slots, pg_hba.conf, settings and the files that they name. Needs a superuser.

The result travels in every heartbeat, so it is bounded, and a rule is represented by its line number and a digest, never by its text.
So is a setting whose value is text, because commands and connection strings can contain secrets.
"""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Awaitable, Callable, Mapping

from pydantic import TypeAdapter

from actions.postgres.files import ROLE_SETTINGS
from actions.postgres.instance import SLOT_PREFIX
from actions.postgres.managed_files import BEGIN, END
from actions.postgres.minimum_settings import MINIMUM_SETTING_LABELS
from agent.decision.settings import conceal, with_settings
from agent.decision.view import Inventory, NamedFile, RuleTraits
from agent.engines.named_files import MAX_FILE_BYTES, named_file, pem_file
from agent.toolkit.clients.postgres_sessions import with_server_values
from checks.network import ProbeFailed
from checks.postgres.client import Connection
from checks.postgres.facts import query_json

MinimumsReader = Callable[[], Awaitable[Mapping[str, int]]]
SettingReader = Callable[[str], Awaitable[str]]
MAX_SLOTS = 20
MAX_PENDING = 20
MAX_RULES = 50
"""Further rules share the last digest."""
NOT_COMPARED = frozenset(
    {
        *ROLE_SETTINGS,
        *("listen_addresses", "port", "unix_socket_directories", "cluster_name", "application_name"),
        *("data_directory", "config_file", "hba_file", "ident_file", "external_pid_file", "stats_temp_directory"),
        *("log_directory", "log_filename", "syslog_ident", "ssl_cert_file", "ssl_key_file", "ssl_passphrase_command", "krb_server_keyfile"),
        *("recovery_min_apply_delay", "promote_trigger_file", "synchronized_standby_slots"),
    }
)
"""Settings that quorate manages, or that identify one member."""

# Rules for replication alone often differ by host, and the agent tests those logins directly. Options that hold a secret are left out.
_INVENTORY = f"""
WITH block AS MATERIALIZED (
  SELECT array_position(lines, '{BEGIN.strip()}') AS first, array_position(lines, '{END.strip()}') AS last
  FROM string_to_array(encode(pg_read_binary_file(current_setting('hba_file')), 'escape'), chr(10)) AS lines)
SELECT json_build_array(
  (SELECT coalesce(json_agg(json_build_array(slot_name, slot_type = 'logical') ORDER BY slot_name), '[]')
    FROM pg_replication_slots WHERE NOT temporary),
  (SELECT coalesce(json_agg(json_build_array(line_number, json_build_array(type, database, user_name, address, netmask, auth_method,
      ARRAY(SELECT option FROM unnest(options) AS option WHERE option !~ '^(ldapbindpasswd|radiussecrets)='))::text,
      CASE WHEN netmask IS NULL OR netmask ~ '^(255[.]?|ffff:?)+$' THEN coalesce(address, 'localhost') ELSE '' END,
      (auth_method = 'reject') IS TRUE,
      (SELECT line_number BETWEEN first AND last FROM block) IS TRUE
        AND (to_jsonb(rule) ->> 'file_name' = current_setting('hba_file')) IS NOT FALSE)), '[]')
    FROM pg_hba_file_rules AS rule WHERE line_number IS NOT NULL AND database IS DISTINCT FROM '{{replication}}'),
  current_setting('server_version_num')::int
)::text
"""  # noqa: S608 - made of constants
_PENDING = "SELECT coalesce(json_agg(name ORDER BY name), '[]')::text FROM pg_settings WHERE pending_restart AND name !~ '^recovery_target'"
# The flagged settings that a restart would not change: one that was added to the files and removed again, and a cluster_name that the
# agent overrides, as it does unless `postgres.parameters` has one.
_UNCHANGED_BY_A_RESTART = """
SELECT coalesce(json_agg(name), '[]')::text FROM pg_settings AS own
WHERE pending_restart AND source <> 'configuration file' AND NOT EXISTS (
  SELECT FROM pg_file_settings AS file WHERE lower(file.name) = lower(own.name)
    AND ((own.name, own.source) <> ('cluster_name', 'command line') OR file.sourcefile ~ '[.]quorate[.]conf$'))
"""
_ON_THE_COMMAND_LINE = "SELECT coalesce(json_object_agg(name, setting), '{}')::text FROM pg_settings WHERE source = 'command line'"
# Each setting that is not at its default, whether it is text, and whether it comes from quorate.yaml. The agent's session and its start
# without the archive hide some of the server's values, so those are taken from the files.
_SETTINGS = """
SELECT coalesce(json_agg(json_build_array(name, value, vartype = 'string', is_declared)), '[]')::text FROM (
  SELECT name, vartype, boot_val, (sourcefile ~ '[.]quorate[.]conf$') IS TRUE AS is_declared, CASE
      WHEN source IN ('client', 'session', 'user', 'database', 'database user', 'global')
        OR (name, source) = ('restore_command', 'command line')
        THEN (SELECT file.setting FROM pg_file_settings AS file WHERE lower(file.name) = lower(own.name) ORDER BY seqno DESC LIMIT 1)
      WHEN source IN ('configuration file', 'command line') AND reset_val IS DISTINCT FROM boot_val
        THEN CASE vartype WHEN 'string' THEN reset_val ELSE current_setting(name) END
    END AS value
  FROM pg_settings AS own WHERE context <> 'internal' AND name !~ '^recovery_target'
) AS settings WHERE value <> coalesce(boot_val, '')
"""
# For each setting that a standby needs at least as high as its primary: its value, whether the agent raised it, and the configured value.
_MINIMUM_SETTINGS = f"""
SELECT json_agg(json_build_array(name, setting::int, source = 'command line', coalesce(
  (SELECT substring(file.setting FROM '^[0-9]{{1,9}}$') FROM pg_file_settings AS file
    WHERE lower(file.name) = own.name ORDER BY seqno DESC LIMIT 1),
  boot_val)::int))::text
FROM pg_settings AS own WHERE name IN ({", ".join(f"'{name}'" for name in MINIMUM_SETTING_LABELS)})
"""  # noqa: S608 - made of constants
# Whether a rule for clients on the network verifies their certificates, the user name maps of such rules, and the TLS files in use.
_FILES_IN_USE = """
WITH rules AS MATERIALIZED (SELECT auth_method, options FROM pg_hba_file_rules WHERE type <> 'local' AND database <> '{replication}')
SELECT json_build_array(
  EXISTS (SELECT FROM rules WHERE auth_method = 'cert' OR options::text ~ 'clientcert='),
  ARRAY(SELECT substring(option FROM 5) FROM rules, unnest(options) AS option WHERE option ^@ 'map='),
  ARRAY(SELECT name FROM pg_settings WHERE name IN ('ssl_ca_file', 'ssl_crl_file') AND setting <> '' AND current_setting('ssl')::bool)
)::text
"""
_FILE = "SELECT to_json(coalesce(encode(pg_read_binary_file(current_setting('{}'), 0, {}, true), 'escape'), ''))::text"
_MAPPINGS = """
SELECT coalesce(json_agg(json_build_array(line_number, ARRAY[map_name, sys_name, pg_username])), '[]')::text
FROM pg_ident_file_mappings WHERE error IS NULL
"""
_MAPPINGS_VERSION = 150000
_TEXT = TypeAdapter(str)
_USES = TypeAdapter(tuple[bool, list[str], list[str]])
_LINES = TypeAdapter(list[tuple[int, list[str]]])
_MINIMUMS = TypeAdapter(list[tuple[str, int, bool, int]])
_NAMES = TypeAdapter(list[str])
_VALUES_BY_NAME = TypeAdapter(dict[str, str])
_VALUES = TypeAdapter(list[tuple[str, str, bool, bool]])
_SLOTS_AND_RULES = TypeAdapter(tuple[list[tuple[str, bool]], list[tuple[int, str, str, bool, bool]], int])


async def read_inventory(
    connection: Connection, timeout_s: float, read_minimums: MinimumsReader | None = None, read_next: SettingReader | None = None
) -> Inventory:
    """Read the server's replication slots, pg_hba.conf rules and settings. Raises ProbeFailed.

    On a standby, `read_minimums` returns the values below which it cannot start. `read_next` returns the value that a setting has at the
    next start, for which the files do not suffice if the server is always started with options, as in a container.
    """
    slots, rows, version = await query_json(connection, _INVENTORY, timeout_s, "Postgres", _SLOTS_AND_RULES)
    rules = [(line, text) for line, text, *_ in rows]
    traits = tuple(RuleTraits(host and conceal(host), is_reject, is_declared) for _, _, host, is_reject, is_declared in rows)
    if len(rules) > MAX_RULES:
        traits = ()
        rules[MAX_RULES - 1 :] = [(rules[MAX_RULES - 1][0], "".join(text for _, text in rules[MAX_RULES - 1 :]))]
    pending = await query_json(connection, _PENDING, timeout_s, "Postgres", _NAMES)  # first: reading pg_file_settings sets the flag too
    if pending:
        unchanged = await query_json(connection, _UNCHANGED_BY_A_RESTART, timeout_s, "Postgres", _NAMES)
        pending = [name for name in pending if name not in unchanged]
    options = {} if read_next is None else await query_json(connection, _ON_THE_COMMAND_LINE, timeout_s, "Postgres", _VALUES_BY_NAME)
    asked = [name for name in options if name in pending or name in MINIMUM_SETTING_LABELS]
    upcoming = {} if read_next is None else {name: await read_next(name) for name in asked}
    pending = [name for name in pending if name not in upcoming or upcoming[name] != options[name]]
    values = await query_json(connection, with_server_values(_SETTINGS, version), timeout_s, "Postgres", _VALUES)
    lowered = []
    for name, running, is_raised, in_files in await query_json(connection, _MINIMUM_SETTINGS, timeout_s, "Postgres", _MINIMUMS):
        configured = int(upcoming[name]) if upcoming.get(name, "").isdigit() else in_files
        if is_raised:  # Postgres does not flag it, because the command line overrides the files
            minimum = 0 if read_minimums is None else (await read_minimums()).get(name, running)
            pending = [other for other in pending if other != name] + ([name] if max(configured, minimum) != running else [])
        if name in pending and configured < running:
            lowered.append(name)
    inventory = Inventory(
        pending_restart=tuple(sorted(pending)[:MAX_PENDING]),
        lowered_settings=tuple(lowered),
        logical_slots=tuple(name for name, is_logical in slots if is_logical)[:MAX_SLOTS],
        physical_slots=tuple(name for name, is_logical in slots if not is_logical and not name.startswith(SLOT_PREFIX))[:MAX_SLOTS],
        access_rules=tuple((line, hashlib.blake2s(text.encode(), digest_size=4).hexdigest()) for line, text in rules),
        rule_traits=traits,
        declared_settings=tuple(name for name, _, _, is_declared in values if is_declared),
        server_version=divmod(version, 10_000),
        files=await read_files(connection, timeout_s, version),
    )
    compared = {name: conceal(value) if is_text else value for name, value, is_text, _ in values if name not in NOT_COMPARED}
    return with_settings(inventory, compared)


async def read_files(connection: Connection, timeout_s: float, version: int) -> tuple[NamedFile, ...]:
    """Read the CAs, revocation lists and user name maps that are in use. A missing file is empty, and an unreadable one is left out."""

    async def text_of(setting: str) -> str:
        return await query_json(connection, _FILE.format(setting, MAX_FILE_BYTES), timeout_s, "Postgres", _TEXT)

    files = []
    with contextlib.suppress(ProbeFailed):
        verifies_clients, maps, settings = await query_json(connection, _FILES_IN_USE, timeout_s, "Postgres", _USES)
        for setting in settings:
            files.append(pem_file(setting, await text_of(setting), admits_clients=verifies_clients and setting == "ssl_ca_file"))  # noqa: PERF401
        if maps:
            has_view = version >= _MAPPINGS_VERSION
            lines = (
                await query_json(connection, _MAPPINGS, timeout_s, "Postgres", _LINES) if has_view else _split(await text_of("ident_file"))
            )
            used = ((number, repr(words)) for number, words in lines if words and words[0] in maps)
            files.append(named_file("ident_file", used, admits_clients=True))
    return tuple(files)


def _split(text: str) -> list[tuple[int, list[str]]]:
    """Return the number and the words of each line of pg_ident.conf."""
    lines = enumerate((re.findall(r'(?:"[^"]*"|[^\s"#])+|#.*', line) for line in text.split("\n")), 1)
    return [(number, [word.replace('"', "") for word in words if not word.startswith("#")]) for number, words in lines]
