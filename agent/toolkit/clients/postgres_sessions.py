"""The settings of quorate's own Postgres sessions, which no role or database can override. Pure.

An application may have set anything for its database, or for all roles. A standby refuses every query of a serializable session, a timeout
ends a backup or drops a temporary slot, and another search_path can put a user's function in the place of a built-in one.
"""

from __future__ import annotations

from collections.abc import Mapping

Settings = Mapping[str, str]

OWN: Settings = frozendict(
    {
        "default_transaction_isolation": "read committed",
        "search_path": "pg_catalog",
        "statement_timeout": "0",
        "lock_timeout": "0",
        "idle_in_transaction_session_timeout": "0",
        "idle_session_timeout": "0",
        "transaction_timeout": "0",
        "exit_on_error": "off",
        "jit": "off",
        "standard_conforming_strings": "on",
        "quote_all_identifiers": "off",
        "datestyle": "ISO",
        "intervalstyle": "postgres",
        "bytea_output": "hex",
        "extra_float_digits": "1",
    }
)
"""For every role. A session that reads the server's status must still see default_transaction_read_only and synchronous_commit."""
SUPERUSER: Settings = frozendict({"role": "none", **OWN})
"""Another role may need the privileges of the one that it is switched to."""
WRITING: Settings = frozendict({**SUPERUSER, "default_transaction_read_only": "off"})
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
"""All that a standby needs of a session that otherwise keeps its settings."""
_FIRST_VERSIONS = {"idle_session_timeout": 140000, "transaction_timeout": 170000}


def _known(settings: Settings, server_version: int) -> Settings:
    return {name: value for name, value in settings.items() if server_version >= _FIRST_VERSIONS.get(name, 0)}


def setup_sql(settings: Settings, server_version: int) -> str:
    """Return the statements that follow a login. They take no snapshot, so a standby runs them at any isolation level."""
    return "; ".join(f"SET {name} = '{value}'" for name, value in _known(settings, server_version).items())


def startup_options(settings: Settings, server_version: int) -> str:
    """Return the same as libpq's `options`, for another program. A version of 0 stands for an unknown one."""
    assignments = (f"{name}={value}".replace(" ", "\\ ") for name, value in _known(settings, server_version).items())
    return " ".join(f"-c {assignment}" for assignment in assignments)


def bounded_sql(sql: str, timeout_s: float) -> str:
    """Prefix `sql` with what it needs in any session, and with a statement_timeout, so that no backend runs on after its client.

    The settings end with the query's transaction, because a pooler may pass the session on to another client.
    """
    return f"{READ_COMMITTED}; SET LOCAL search_path = pg_catalog; {local_timeout_sql(timeout_s)}; {sql}"


def local_timeout_sql(timeout_s: float) -> str:
    return f"SET LOCAL statement_timeout = {max(1, round(timeout_s * 1000))}"


def with_server_values(sql: str, server_version: int) -> str:
    """Prefix a query of pg_settings, so that it sees the values that OWN hides. Those stay that protect the query itself."""
    names = (name for name in _known(OWN, server_version) if name not in ("search_path", "statement_timeout", "transaction_timeout"))
    return "".join(f"SET LOCAL {name} TO DEFAULT; " for name in names) + sql
