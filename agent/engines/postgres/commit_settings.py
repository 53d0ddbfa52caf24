"""Finds the settings with which Postgres acknowledges a commit before it is safe: on the server, in a database or for a role.

What a session sets for itself cannot be seen from outside, and is that client's own choice.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from pydantic import TypeAdapter

from agent.configuration.postgres_settings import COMMIT_SETTING, durability_risk
from agent.configuration.sections.instances import DurabilityExceptions
from agent.toolkit.text import clean
from checks.postgres.client import Connection
from checks.postgres.facts import query_json

MAX_LISTED = 3
MAX_MESSAGE_LENGTH = 600
# A setting of the agent's own role or session hides the server's value, which is then taken from the files.
_QUERY = """
SELECT json_build_array(
  extract(epoch FROM now())::float8,
  (SELECT json_agg(json_build_object('name', name, 'value', CASE
      WHEN source NOT IN ('client', 'session', 'user', 'database', 'database user', 'global') THEN setting
      ELSE coalesce((SELECT file.setting FROM pg_file_settings AS file WHERE lower(file.name) = own.name ORDER BY seqno DESC LIMIT 1), 'on')
    END) ORDER BY name)
    FROM pg_settings AS own WHERE name IN ('synchronous_commit', 'fsync', 'full_page_writes')),
  (SELECT coalesce(json_agg(json_build_object(
      'name', 'synchronous_commit', 'value', split_part(entry, '=', 2), 'role', rolname, 'database', datname, 'is_in_catalog', true)
      ORDER BY rolname, datname), '[]')
    FROM pg_db_role_setting CROSS JOIN unnest(setconfig) AS entry
    LEFT JOIN pg_roles ON pg_roles.oid = setrole LEFT JOIN pg_database ON pg_database.oid = setdatabase
    WHERE lower(entry) LIKE 'synchronous\\_commit=%' AND rolcanlogin IS NOT false AND NOT pg_is_in_recovery()),
  (SELECT coalesce(json_agg(json_build_array(usename, datname, started)), '[]') FROM (
    SELECT usename, datname, extract(epoch FROM min(backend_start))::float8 AS started FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND usename IS NOT NULL AND datname IS NOT NULL AND application_name NOT LIKE 'quorate%'
    GROUP BY 1, 2) AS sessions)
)::text
"""


@dataclass(frozen=True, slots=True)
class Setting:
    """One value, and where it is set. In the catalog, `role` and `database` are None if it applies to all of them."""

    name: str
    value: str
    role: str | None = None
    database: str | None = None
    is_in_catalog: bool = False

    @property
    def scope(self) -> str:
        parts = [*([] if self.role is None else [f"role {self.role}"]), *([] if self.database is None else [f"database {self.database}"])]
        return " in ".join(parts) or ("all roles" if self.is_in_catalog else "the server")

    def applies_to(self, role: str, database: str) -> bool:
        return self.role in (None, role) and self.database in (None, database)


@dataclass(frozen=True, slots=True)
class CommitPolicy:
    """What the group promises for a commit, and the exceptions that its configuration declares."""

    is_synchronous: bool
    exceptions: DurabilityExceptions

    def is_risky(self, setting: Setting) -> bool:
        return bool(durability_risk(setting.name, setting.value, is_synchronous=self.is_synchronous))

    def accepts(self, setting: Setting) -> bool:
        if setting.role is None and setting.database is None:
            return setting.name in self.exceptions.settings
        return setting.role in self.exceptions.roles or setting.database in self.exceptions.databases


_RESULT = TypeAdapter(tuple[float, list[Setting], list[Setting], list[tuple[str, str, float]]])


class CommitSettings:
    """Watches one server. Without a policy it reports nothing."""

    def __init__(self, policy: CommitPolicy | None) -> None:
        self.policy = policy
        self._current: tuple[Setting, ...] = ()
        self._last_seen_wall_s: dict[Setting, float] = {}
        """When each risky setting of a role or database was last seen, by the server's clock, while a session may still have it."""

    async def read(self, connection: Connection, timeout_s: float) -> None:
        """Read the settings. Raises ProbeFailed."""
        if self.policy is None:
            return
        wall_s, of_server, in_catalog, sessions = await query_json(connection, _QUERY, timeout_s, "Postgres", _RESULT)
        self._current = tuple(filter(self.policy.is_risky, (*of_server, *in_catalog)))
        still_in_use = {
            setting: seen_wall_s
            for setting, seen_wall_s in self._last_seen_wall_s.items()
            if any(setting.applies_to(role, database) and started_wall_s < seen_wall_s for role, database, started_wall_s in sessions)
        }
        self._last_seen_wall_s = still_in_use | {setting: wall_s for setting in self._current if setting.is_in_catalog}

    def _risks(self) -> Iterator[Setting]:
        if self.policy is not None:
            yield from filter(self.policy.is_risky, dict.fromkeys((*self._current, *self._last_seen_wall_s)))

    @property
    def has_unprotected_commits(self) -> bool:
        """Whether an acknowledged commit can be lost. A declared exception counts too, unless it says that the storage is safe."""
        policy = self.policy
        return policy is not None and any(risk.name != "full_page_writes" or not policy.accepts(risk) for risk in self._risks())

    @property
    def warning(self) -> str:
        """Name the risky settings that are not declared, and say what to do. Empty if there are none."""
        policy = self.policy
        if policy is None:
            return ""
        risks = [risk for risk in self._risks() if not policy.accepts(risk)]
        messages = [self._describe(risk) for risk in risks[:MAX_LISTED]]
        more = f" (and {len(risks) - MAX_LISTED} more)" if len(risks) > MAX_LISTED else ""
        advice = "Correct that, or declare it in postgres.durability_exceptions"
        return f"{clean('; '.join(messages), MAX_MESSAGE_LENGTH)}{more}. {advice}" if risks else ""

    def _describe(self, risk: Setting) -> str:
        if risk not in self._current:
            return f"older sessions of {risk.scope} keep {COMMIT_SETTING} = {risk.value} until they reconnect"
        return f"{risk.name} is {risk.value} for {risk.scope}, so {durability_risk(risk.name, risk.value, is_synchronous=True)}"
