"""Finds what the databases of the local Postgres need from their host, and what it lacks: locales, libraries, data files and collations.

No library is loaded, because a faulty one could crash the server. A session ends within SESSION_TIMEOUT_S, and DROP DATABASE and CREATE
DATABASE wait 5 s for it.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

import psycopg

from actions.base import ActionTimeout
from actions.postgres.instance import PostgresInstance
from actions.postgres.session import Connection, PostgresSession, error_summary, fetch, with_deadline
from agent.toolkit.clients.postgres_queries import open_session
from agent.toolkit.clients.postgres_sessions import SUPERUSER
from agent.toolkit.polling import Polling
from agent.toolkit.text import clean

SESSION_TIMEOUT_S = 2.0
MAX_COLLATIONS = 50
MAX_TIME_ZONES = 50
TIME_ZONE = "time zone "
DICTIONARY_FILE = "dictionary file "
_DATABASE_COLLATION_VERSION = 150000
_DEFAULT_COLLATION_OID = 100
_OPTIONS = "-c session_preload_libraries= -c local_preload_libraries="
_SETTINGS = {**SUPERUSER, "statement_timeout": "1s", "idle_session_timeout": "2s"}
"""The server ends the session even if the agent is frozen."""
_HOST_ERROR = re.compile(r"LC_COLLATE|LC_CTYPE|pg_tblspc/|U_[A-Z_]+_ERROR")
"""What Postgres names, in any language, if a locale or a tablespace is missing. A failed login has no SQLSTATE."""

_SERVER_QUERY = """
SELECT pg_postmaster_start_time()::text,
    ARRAY(SELECT datname::text FROM pg_database WHERE datallowconn AND datconnlimit <> -2 ORDER BY oid DESC)
"""
_NEEDS_QUERY = """
SELECT ARRAY(
        SELECT probin FROM pg_proc WHERE oid >= 16384 AND prolang = 13
        UNION
        SELECT btrim(name, ' "') FROM pg_db_role_setting, unnest(setconfig) AS setting,
            unnest(string_to_array(substring(setting, '^session_preload_libraries=(.*)'), ',')) AS name
        WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database())) AND btrim(name, ' "') <> ''),
    ARRAY(SELECT ARRAY[extname::text, extversion] FROM pg_extension WHERE extname <> 'plpgsql')
"""
_COLLATIONS_QUERY = """
SELECT c.oid, nspname, collname, collversion FROM pg_collation AS c JOIN pg_namespace AS n ON n.oid = collnamespace
WHERE collversion IS NOT NULL AND c.oid IN (
    SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass UNION SELECT unnest(indcollation) FROM pg_index) LIMIT %s
"""
"""pg_depend lacks the built-in collations, such as `unicode`."""
_DEFAULT_COLLATION_QUERY = """
SELECT datcollversion, pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()
"""
_SAME_LOCALE_QUERY = """
SELECT collversion, pg_collation_actual_version(c.oid) FROM pg_collation AS c, pg_database
WHERE datname = current_database() AND lower(replace(collcollate, '-', '')) = lower(replace(datcollate, '-', ''))
ORDER BY length(collname) DESC LIMIT 1
"""
"""Before Postgres 15, a database has no recorded version, but the collation of the same locale has."""
_INDEXES_QUERY = "SELECT indexrelid::regclass::text FROM pg_index WHERE %s::oid = ANY (indcollation) ORDER BY NOT indisunique, 1 LIMIT 100"
_TIME_ZONES_QUERY = """
SELECT DISTINCT substring(setting FROM 10) FROM (
    SELECT setconfig FROM pg_db_role_setting WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
    UNION ALL SELECT proconfig FROM pg_proc WHERE oid >= 16384) AS own, unnest(setconfig) AS setting
WHERE lower(setting) ^@ 'timezone=' ORDER BY 1 LIMIT %s
"""
_MISSING_DICTIONARY_FILES_QUERY = """
SELECT DISTINCT file FROM pg_ts_dict JOIN pg_ts_template AS template ON template.oid = dicttemplate, pg_config,
    regexp_matches(lower(dictinitoption), '(\\w+)"? = ''?(\\w+)', 'g') AS option,
    LATERAL (SELECT option[2] || CASE
        WHEN option[1] = 'stopwords' AND tmplname IN ('simple', 'snowball', 'ispell') THEN '.stop'
        WHEN (tmplname, option[1]) = ('synonym', 'synonyms') THEN '.syn'
        WHEN (tmplname, option[1]) = ('ispell', 'dictfile') THEN '.dict'
        WHEN (tmplname, option[1]) = ('ispell', 'afffile') THEN '.affix'
        WHEN (tmplname, option[1]) = ('thesaurus', 'dictfile') THEN '.ths'
        WHEN option[1] = 'rules' AND tmplname IN ('unaccent', 'xsyn_template') THEN '.rules' END) AS named (file)
WHERE pg_ts_dict.oid >= 16384 AND name = 'SHAREDIR' AND file IS NOT NULL
    AND (pg_stat_file(setting || '/tsearch_data/' || file, true)).size IS NULL
ORDER BY 1 LIMIT 100
"""
"""Using a dictionary would load its library, and can take seconds."""
_UNLOGGED_QUERY = """
SELECT oid::regclass::text FROM pg_class
WHERE CASE WHEN (relpersistence, relkind) = ('u', 'r') THEN (pg_stat_file(pg_relation_filepath(oid), true)).size > 0 END ORDER BY 1 LIMIT 10
"""
"""pg_relation_size would wait for a lock on the table."""
_MISSING_LIBRARIES_QUERY = """
SELECT library FROM unnest(%s::text[]) AS library WHERE NOT EXISTS (
    SELECT FROM unnest(string_to_array('$libdir:' || current_setting('dynamic_library_path'), ':')) AS directory,
        unnest(ARRAY['', '.so']) AS suffix, pg_config,
        pg_stat_file(replace(CASE WHEN library ^@ '/' THEN '' ELSE directory || '/' END, '$libdir', setting) || library || suffix, true)
    WHERE name = 'PKGLIBDIR' AND NOT isdir)
"""


@dataclass(frozen=True, slots=True)
class Mismatch:
    """A collation whose recorded version is not that of this host, with the indexes that use it."""

    recorded: str
    actual: str
    indexes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Database:
    """What one database needs."""

    libraries: tuple[str, ...] = ()
    extensions: tuple[tuple[str, str], ...] = ()
    mismatches: tuple[Mismatch, ...] = ()
    error: str = ""
    """Why no client could use it on this host."""
    untested_reason: str = ""
    missing_data: tuple[str, ...] = ()
    """The time zones and dictionary files that it uses and this host lacks."""
    unlogged_tables: tuple[str, ...] = ()
    """Some of its unlogged tables that are not empty."""


class Databases:
    """The databases of one instance. They are examined a few at a time, and their libraries are looked for each time."""

    def __init__(self, instance: PostgresInstance) -> None:
        self._instance = instance
        self._started = ""
        self.known: dict[str, Database] = {}
        """In the order in which they were examined."""
        self.outdated: set[str] = set()
        self.missing_libraries: set[str] = set()
        self._packaged_versions: dict[str, str] = {}

    def older_extensions(self, database: Database) -> Iterator[tuple[str, str, str]]:
        """Yield the name, the version in use and the installed version of each extension whose package is older."""
        for name, version in database.extensions:
            if (packaged := self._packaged_versions.get(name)) and _numbers(packaged) < _numbers(version):
                yield name, version, packaged

    def _is_faulty(self, name: str) -> bool:
        database = self.known.get(name, Database())
        lacks_code = self.missing_libraries.intersection(database.libraries) or any(self.older_extensions(database))
        return bool(database.error or database.mismatches or database.missing_data or lacks_code)

    async def refresh(self, budget_s: float, count: int | None) -> None:
        """Examine the new and outdated databases, one faulty one, and `count` others in turn. Raises ActionError and psycopg.Error."""
        async with PostgresSession(self._instance) as session:
            ((started, names),) = await session.rows(_SERVER_QUERY)
            existing = set(names)
            self.known = {name: database for name, database in self.known.items() if name in existing}
            self.outdated = existing if started != self._started else (self.outdated & existing) | (existing - self.known.keys())
            self._started = started
            faulty = [name for name in self.known if self._is_faulty(name)]
            due = [*faulty[:1], *(name for name in names if name in self.outdated), *list(self.known)[:count]]
            await self._examine_within(budget_s, dict.fromkeys(due))
            await self._read_packages(session)
            if faulty and not self._is_faulty(faulty[0]):  # the others have probably been repaired too
                self.outdated.update(filter(self._is_faulty, faulty))

    async def _examine_within(self, budget_s: float, names: Iterable[str]) -> None:
        remaining = iter(names)
        async for _ in Polling(budget_s, 0):
            if (name := next(remaining, None)) is None:
                return
            found = await _examine(self._instance, name)
            last = self.known.pop(name, found)
            self.known[name] = replace(last, untested_reason=found.untested_reason) if found.untested_reason else found
            self.outdated.discard(name)

    async def _read_packages(self, session: PostgresSession) -> None:
        if libraries := sorted({library for database in self.known.values() for library in database.libraries}):
            self.missing_libraries = {library for (library,) in await session.rows(_MISSING_LIBRARIES_QUERY, (libraries,))}
            self._packaged_versions = dict(await session.rows("SELECT name, default_version FROM pg_available_extensions"))


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]{1,9}", version)]


async def _examine(instance: PostgresInstance, name: str) -> Database:
    try:
        async with asyncio.timeout(SESSION_TIMEOUT_S):
            password = instance.admin.password
            connection = await open_session(instance.local_conninfo, _SETTINGS, dbname=name, options=_OPTIONS, password=password)
            try:
                return await with_deadline(connection, _read(connection), SESSION_TIMEOUT_S)
            finally:
                await connection.close()
    except TimeoutError, ActionTimeout:
        return Database(untested_reason=f"no response within {SESSION_TIMEOUT_S:g} s")
    except psycopg.Error as error:
        if isinstance(error, psycopg.errors.InvalidParameterValue) or _HOST_ERROR.search(str(error)):
            return Database(error=clean(str(error).rpartition("FATAL:")[2].partition("HINT:")[0].replace("\nDETAIL:", ".")))
        return Database(untested_reason=error_summary(error))


async def _read(connection: Connection) -> Database:
    ((libraries, extensions),) = await fetch(connection, _NEEDS_QUERY)
    default_query = _DEFAULT_COLLATION_QUERY if connection.info.server_version >= _DATABASE_COLLATION_VERSION else _SAME_LOCALE_QUERY
    versions = [(_DEFAULT_COLLATION_OID, recorded, actual) for recorded, actual in await fetch(connection, default_query)]
    for oid, schema, name, recorded in await fetch(connection, _COLLATIONS_QUERY, (MAX_COLLATIONS,)):
        query = t"SELECT pg_collation_actual_version({oid:l}), 'a' < 'b' COLLATE {schema:i}.{name:i}"
        ((actual, _),) = await fetch(connection, query)  # the comparison fails without the locale
        versions.append((oid, recorded, actual))
    mismatches = [
        Mismatch(recorded, actual or "none", tuple(index for (index,) in await fetch(connection, _INDEXES_QUERY, (oid,))))
        for oid, recorded, actual in versions
        if recorded not in (None, actual)
    ]
    names = tuple(library.removeprefix("$libdir/") for library in libraries)
    unlogged = tuple(clean(table) for (table,) in await fetch(connection, _UNLOGGED_QUERY))
    missing_data = await _missing_data(connection)
    return Database(names, tuple(map(tuple, extensions)), tuple(mismatches), missing_data=missing_data, unlogged_tables=unlogged)


async def _missing_data(connection: Connection) -> tuple[str, ...]:
    missing = [DICTIONARY_FILE + file for (file,) in await fetch(connection, _MISSING_DICTIONARY_FILES_QUERY)]
    for (zone,) in await fetch(connection, _TIME_ZONES_QUERY, (MAX_TIME_ZONES,)):
        try:
            await fetch(connection, "SELECT set_config('timezone', %s, true)", (zone,))
        except psycopg.errors.InvalidParameterValue:
            missing.append(TIME_ZONE + zone)
    return tuple(map(clean, missing))
