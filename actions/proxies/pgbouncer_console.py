"""The client for PgBouncer's admin console, which uses the PostgreSQL protocol. Only this module needs a PostgreSQL client."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from string.templatelib import Template
from typing import Any, LiteralString, Self

import psycopg
from psycopg import sql
from psycopg.conninfo import make_conninfo

from actions.base import ActionError, ActionTimeout
from actions.postgres.session import Connection, error_summary, with_deadline
from actions.proxies.common import request_deadline, split_socket
from actions.proxies.pgbouncer_options import PgBouncerOptions
from actions.secret_file import read_credential
from agent.toolkit.clients.postgres_queries import connect
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

SOCKET_NAME = ".s.PGSQL."
SHOW_STATE_VERSION = (1, 19)
PROBE_CONNECTIONS = 12
"""If this many connections reach one process, it has the address to itself. With two processes, that happens once in 2,000 times."""
SHARED_CONNECTIONS = 32
"""This many connections miss a given one of eight processes once in 70 times."""


@dataclass(frozen=True, slots=True)
class Console:
    """An open connection to the admin console. Each command has its own deadline."""

    socket: str
    name: str
    connection: Connection
    timeout_s: float

    async def set_config_file(self, file: str) -> None:
        """Make PgBouncer read its configuration from this file from now on."""
        await self.execute(t"SET conffile = {file:l}")

    async def execute_for_database(self, command: LiteralString, database: str) -> None:
        """Run a command for one database."""
        await self.execute(t"{sql.SQL(command):q} {database:i}")

    async def pause(self, database: str, patience_s: float) -> bool:
        """Pause a database, and return whether its running transactions ended in time. If not, this connection is unusable afterwards."""
        try:
            await with_deadline(self.connection, self._rows(t"PAUSE {database:i}"), patience_s)
        except ActionTimeout:
            return False
        except psycopg.Error as error:
            raise ActionError(f"{self.name} rejected the command: {clean(error_summary(error))}") from None
        return True

    async def is_all_paused(self) -> bool | None:
        """Return whether all databases are paused, or None if this version does not report it."""
        if self.version < SHOW_STATE_VERSION:
            return None
        return any(row["value"] == "yes" for row in await self.execute("SHOW STATE") if row["key"] in {"paused", "suspended"})

    async def settings(self) -> Mapping[str, str]:
        return {row["key"]: str(row["value"]) for row in await self.execute("SHOW CONFIG")}

    async def is_admin(self, user: str) -> bool:
        """Return whether the user, who has logged in, may also change something. One of `stats_users` may only read."""
        settings = await self.settings()
        return user == "pgbouncer" or settings["auth_type"] == "any" or user in settings["admin_users"].replace(",", " ").split()

    @property
    def version(self) -> tuple[int, ...]:
        """The version from the startup message, such as (1, 18, 0) for `1.18.0/bouncer`."""
        version_text = self.connection.info.parameter_status("server_version") or ""
        return tuple(int(number) for number in re.findall(r"\d+", version_text.partition("/")[0]))

    async def execute(self, command: LiteralString | Template) -> Sequence[Mapping[str, Any]]:
        """Run a command and return its rows by column name, because the columns differ between versions. Raises ActionError."""
        try:
            async with request_deadline(self.name, self.timeout_s):
                return await with_deadline(self.connection, self._rows(command), 2 * self.timeout_s)
        except psycopg.Error as error:
            raise ActionError(f"{self.name} rejected the command: {clean(error_summary(error))}") from None

    async def _rows(self, command: LiteralString | Template) -> Sequence[Mapping[str, Any]]:
        cursor = await self.connection.execute(command)
        names = [column.name for column in cursor.description or ()]
        return [dict(zip(names, row, strict=True)) for row in await cursor.fetchall()] if names else []


@asynccontextmanager
async def open_console(options: PgBouncerOptions, socket: str) -> AsyncIterator[Console]:
    """Connect to the console at `socket`. Raises ActionError if the connection fails."""
    directory, _, number = socket.rpartition(f"/{SOCKET_NAME}")
    host, port = (directory, int(number)) if directory else split_socket(socket)
    password = await in_thread(read_credential, "password_file", options.password_file)
    name = f"PgBouncer at {socket}"
    tls = "" if options.tls is None else make_conninfo(**options.tls.parameters)
    try:
        async with request_deadline(name, options.timeout):
            connection = await connect(tls, host=host, port=port, user=options.user, password=password, dbname="pgbouncer")
    except psycopg.Error as error:
        raise ActionError(f"cannot connect to {name} as {options.user}: {clean(error_summary(error))}") from None
    try:
        yield Console(socket, name, connection, options.timeout)
    finally:
        await connection.close()


class Processes(AsyncExitStack):
    """Iterates over connections to the processes behind one console address, which stay open until the block ends.

    With `so_reuseport`, the kernel gives each TCP connection to any of the processes that share the address. They cannot be listed or told
    apart, so many connections are opened, and several of them reach the same process.
    """

    def __init__(self, options: PgBouncerOptions, socket: str) -> None:
        super().__init__()
        self._options = options
        self._socket = socket
        self.consoles: list[Console] = []
        self.is_shared = False
        """Whether several processes were found. It is known once the iteration has ended."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Console:
        if not await self._may_have_more():
            raise StopAsyncIteration
        self.consoles.append(await self.enter_async_context(open_console(self._options, self._socket)))
        return self.consoles[-1]

    async def _may_have_more(self) -> bool:
        if len(self.consoles) == 1:
            return not self._socket.startswith("/") and (await self.consoles[0].settings()).get("so_reuseport") == "1"
        if len(self.consoles) == PROBE_CONNECTIONS:
            pools = await self.consoles[0].execute("SHOW POOLS")
            self.is_shared = sum(pool["cl_active"] for pool in pools if pool["database"] == "pgbouncer") < PROBE_CONNECTIONS
            return self.is_shared
        return len(self.consoles) < SHARED_CONNECTIONS
