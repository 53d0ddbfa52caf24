"""The application's connection to Postgres."""

from __future__ import annotations

import os
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from actions.workload.postgres import servers_of
from agent.configuration.engine_section import postgres_of
from agent.configuration.sections.client import Client
from agent.preconditions.client.connection import Answer, Connection, Host
from agent.preconditions.definition import Context
from agent.toolkit.clients.postgres_queries import run_bounded
from agent.toolkit.clients.postgres_sessions import READ_COMMITTED
from agent.toolkit.files import open_regular
from agent.toolkit.system.linux import memory_file
from checks.base import CheckOptions
from checks.network import Failure, ProbeFailed, Progress, Reason
from checks.postgres import client as postgres
from checks.postgres.check import PostgresOptions
from checks.postgres.query import SERVER_SHARE, fetch_read_only
from checks.secret_file import secret_of

MAX_FILE_BYTES = 16 << 20
_FILE_PARAMETERS = ("sslrootcert", "sslcert", "sslkey", "sslcrl", "passfile")
_IDENTITY_SQL = (
    f"{READ_COMMITTED}; "  # noqa: S608 - a constant
    "SELECT ARRAY[pg_is_in_recovery()::text, extract(epoch FROM pg_postmaster_start_time())::text, pg_backend_pid()::text,"
    " CASE WHEN current_setting('default_transaction_read_only') = 'on'"
    " THEN (SELECT source FROM pg_show_all_settings() WHERE name = 'default_transaction_read_only') END]"
)
_READ_ONLY_DATABASE = "ALTER DATABASE has turned on default_transaction_read_only, which rejects its writes"
"""A read-only role is so by design, and the member's agent reports a read-only server."""
_POSITION_SQL = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END - '0/0'"
_CLASSES_IN_RECOVERY = ("0A", "25", "40", "55", "57")
"""The SQLSTATE classes of what a standby cannot run, of conflicts with its replay, and of timeouts, as with a cold cache."""
_MAY_BE_LAG = frozenset({Reason.LOGIN, Reason.NO_DATABASE, Reason.FAILED})


@dataclass(frozen=True, slots=True)
class _Rows(Answer):
    rows: tuple[tuple[int, ...], ...] = ()


def of_client(context: Context, client: Client) -> Connection:
    """A drill always looks for the primary among the hosts, so `drills.client` need not ask for that."""
    assert client.dsn is not None
    dsn = client.dsn if context.group.client else make_conninfo(client.dsn, target_session_attrs="read-write")
    return _Postgres(context, PostgresOptions.model_construct(dsn=dsn, password_file=client.password_file, query=client.query))


def of_check(context: Context, options: CheckOptions | None) -> Connection | None:
    if not isinstance(options, PostgresOptions) or options.role == "standby":
        return None
    target = postgres.parse_target(options.dsn)
    dsn = make_conninfo(target.conninfo, hostaddr="", port=target.port)  # the check connects to `host`
    return _Postgres(context, options.model_copy(update={"dsn": dsn}))


class _Postgres(Connection):
    def __init__(self, context: Context, options: PostgresOptions) -> None:
        servers = (server.parameters for server in servers_of(options.dsn))
        nodes = context.configuration.nodes
        super().__init__(
            tuple(Host(server["host"], server["hostaddr"] or server["host"], int(server["port"])) for server in servers),
            {name: Host("", nodes[name].address, postgres_of(context.group, name).port) for name in context.group.members},
            skips_standbys=conninfo_to_dict(options.dsn).get("target_session_attrs") in ("read-write", "primary"),
        )
        self._context = context
        self._options = options
        self._awaited_lsns: dict[str, int] = {}
        """For each member that was behind at its last failure, the leader's position at the first."""

    async def use(self, host: Host, progress: Progress) -> Answer:
        options = self._options
        password = secret_of("password_file", options.password, options.password_file)
        with ExitStack() as stack:
            named = conninfo_to_dict(options.dsn)
            files = {key: _copy_in_memory(str(named[key]), stack) for key in _FILE_PARAMETERS if named.get(key)}
            dsn = make_conninfo(options.dsn, host=host.name, hostaddr="", port=host.port, **files)
            target = replace(postgres.parse_target(dsn, password), host=host.address, name=f"Postgres at {host}")
            connection = await postgres.connect(target, progress)
        try:
            progress.enter("waiting for the first reply")
            in_recovery, started, pid, read_only_source = await postgres.query_value(connection, _IDENTITY_SQL, target.name)
            rows = await self._query(connection, progress)
            warnings = tuple(entry for entry in progress.login_warnings if not entry[0].startswith(_CLASSES_IN_RECOVERY))
            refusal = _READ_ONLY_DATABASE if read_only_source == "database" else ""
            return _Rows(in_recovery == "true", started, int(pid) != connection.info.backend_pid, warnings, rows, write_refusal=refusal)
        finally:
            await connection.close()

    async def _query(self, connection: postgres.Connection, progress: Progress) -> tuple[tuple[int, ...], ...]:
        if self._options.query is None:
            return ()
        progress.enter("running the query", local_reason=Reason.QUERY)
        try:
            return tuple(
                await run_bounded(connection, fetch_read_only(connection, self._options.query, SERVER_SHARE * progress.remaining_s))
            )
        except psycopg.Error as error:
            reason = Reason.QUERY if error.sqlstate is None or error.sqlstate.startswith(_CLASSES_IN_RECOVERY) else Reason.FAILED
            raise ProbeFailed(reason, f"the query failed: {error.diag.message_primary or error}") from None

    async def to_member(self, member: str) -> Answer | Failure:
        if isinstance(outcome := await super().to_member(member), Answer) and not outcome.warnings:
            self._awaited_lsns.pop(member, None)
        return outcome

    async def identify(self, member: str, query: str | None = None) -> Answer | Failure:
        instance = postgres_of(self._context.group, member)
        login = instance.monitor
        tls = {} if instance.tls is None else instance.tls.parameters
        dsn = make_conninfo("", host=self.members[member].address, user=login.user, dbname=instance.database, **tls)
        options = PostgresOptions.model_construct(dsn=dsn, password=login.password, password_file=login.password_file, query=query)
        return await _Postgres(self._context, options).to_member(member)

    async def excuse(self, failure: Failure, member: str, leader: str) -> str:
        """A new role, password or table is missing on a standby until that has replayed it."""
        if failure.reason is Reason.QUERY:
            return "that may happen only on a standby"
        if failure.reason not in _MAY_BE_LAG:
            return ""
        awaited_lsn = self._awaited_lsns.pop(member, 0) or await self._lsn_of(leader)
        if 0 < await self._lsn_of(member) < awaited_lsn:
            self._awaited_lsns[member] = awaited_lsn
            return f"{member} has yet to replay the latest changes"
        return ""

    async def _lsn_of(self, member: str) -> int:
        """Return 0 if it is unknown."""
        answer = await self.identify(member, _POSITION_SQL)
        return int(answer.rows[0][0] or 0) if isinstance(answer, _Rows) else 0


def _copy_in_memory(path: str, stack: ExitStack) -> str:
    """Return a path that no disk delays. psycopg holds the GIL while libpq reads a file, which would stop every thread."""
    try:
        with open_regular(Path(path)) as file:
            content = file.read(MAX_FILE_BYTES)
    except FileNotFoundError:
        return path  # it may be optional, or a keyword such as `system`
    except OSError as error:
        raise ProbeFailed(Reason.LOCAL, f"cannot read {path}: {error.strerror}") from None
    copy = stack.enter_context(os.fdopen(memory_file("quorate"), "wb", buffering=0))
    os.fchmod(copy.fileno(), 0o600)
    copy.write(content)
    return f"/proc/self/fd/{copy.fileno()}"
