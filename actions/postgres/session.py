"""Connections for actions: one persistent admin session over the local socket, and short-lived ones to an upstream.

Every query has a deadline that holds even if the server is frozen. A failed session is dropped, and the next query opens a new one.
Passwords are passed to libpq as arguments and never appear in messages.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager
from string.templatelib import Template
from typing import LiteralString, Self

import psycopg
from psycopg.rows import TupleRow

from actions.base import ActionError, ActionTimeout
from actions.instance import Login
from actions.postgres.instance import PostgresInstance, Upstream
from agent.toolkit.clients.postgres_queries import open_session, run_bounded
from agent.toolkit.clients.postgres_sessions import OWN, SUPERUSER, WRITING, Settings

Connection = psycopg.AsyncConnection[TupleRow]


class PostgresSession:
    """The persistent admin session. One task uses it at a time; the others wait. `async with` closes it at the end of the block."""

    def __init__(self, instance: PostgresInstance, settings: Settings = WRITING) -> None:
        self._instance = instance
        timeout_ms = round(max(1.0, instance.query_timeout_s) * 1000)
        self._settings = {**settings, "synchronous_commit": "local", "statement_timeout": str(timeout_ms)}  # it waits for no standby
        self._connection: Connection | None = None
        self._connect_lock = asyncio.Lock()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.disconnect()

    async def connection(self, timeout_s: float) -> Connection:
        """Return the open connection (autocommit), or open a new one. Raises ActionTimeout or ActionError.

        A dead connection is detected only when it is used.
        """
        async with self._connect_lock:
            if self._connection is None or self._connection.closed:
                self._connection = await self._open(timeout_s)
            return self._connection

    async def _open(self, timeout_s: float) -> Connection:
        conninfo = self._instance.local_conninfo
        try:
            async with asyncio.timeout(timeout_s):
                return await open_session(conninfo, self._settings, password=self._instance.admin.password)
        except TimeoutError:
            raise ActionTimeout(f"Postgres on port {self._instance.port} did not respond within {timeout_s:g} s") from None
        except psycopg.Error as error:
            raise ActionError(f"cannot connect to Postgres on port {self._instance.port}: {error_summary(error)}") from None

    async def rows(
        self, query: LiteralString | Template, parameters: Sequence[object] = (), *, timeout_s: float | None = None, once: bool = False
    ) -> list[TupleRow]:
        """Run one query and return its rows. If a reused connection turns out to be dead, reconnect and retry, unless `once` is set.

        Raises ActionTimeout, ActionError if it cannot connect, and psycopg.Error for an error from the server.
        """
        limit_s = self._instance.query_timeout_s if timeout_s is None else timeout_s
        previous = self._connection
        connection = await self.connection(limit_s)
        try:
            return await self._execute(connection, query, parameters, limit_s)
        except psycopg.OperationalError:
            await self.disconnect()
            if once or connection is not previous:
                raise
        return await self._execute(await self.connection(limit_s), query, parameters, limit_s)

    async def _execute(
        self, connection: Connection, query: LiteralString | Template, parameters: Sequence[object], timeout_s: float
    ) -> list[TupleRow]:
        try:
            return await with_deadline(connection, fetch(connection, query, parameters), timeout_s)
        except ActionTimeout, asyncio.CancelledError:
            await self.disconnect()
            raise

    async def live_connection(self, timeout_s: float) -> Connection:
        """Return the connection, after verifying that it responds."""
        await self.rows("SELECT 1", timeout_s=timeout_s)
        return await self.connection(timeout_s)

    async def disconnect_if_idle(self) -> None:
        """Close the connection, unless a task is using it."""
        connection = self._connection
        if connection is not None and not connection.lock.locked():
            await self.disconnect()

    async def disconnect(self) -> None:
        """Close the connection. The next query opens a new one."""
        connection = self._connection
        self._connection = None
        if connection is not None:
            await connection.close()


async def query_once(instance: PostgresInstance, query: LiteralString, parameters: Sequence[object] = ()) -> list[TupleRow]:
    """Run one query in an admin session of its own. Raises like `PostgresSession.rows`."""
    async with PostgresSession(instance) as session:
        return await session.rows(query, parameters)


@asynccontextmanager
async def upstream_connection(
    instance: PostgresInstance, upstream: Upstream, login: Login, timeout_s: float | None = None, *, replication: bool = False
) -> AsyncIterator[Connection]:
    """Open a short-lived connection to `upstream`. Raises ActionTimeout or ActionError if it cannot connect."""
    timeout_s = instance.query_timeout_s if timeout_s is None else timeout_s
    server = f"{upstream.node} at {upstream.host}:{upstream.port}"
    try:
        async with asyncio.timeout(timeout_s):
            conninfo = instance.remote_conninfo(upstream, login, None if replication else instance.database)
            settings = {} if replication else OWN  # no role's settings apply to a physical WAL sender
            connection = await open_session(conninfo, settings, password=login.password, replication="true" if replication else None)
    except TimeoutError:
        raise ActionTimeout(f"{server} did not respond within {timeout_s:g} s") from None
    except psycopg.Error as error:
        raise ActionError(f"cannot connect to {server} as {login.user}: {error_summary(error)}") from None
    try:
        yield connection
    finally:
        await connection.close()


async def local_replication_connection(instance: PostgresInstance) -> Connection:
    """Connect the admin role to a WAL sender. With a database, that needs no rule of its own in pg_hba.conf. The caller sets a deadline."""
    return await open_session(instance.local_conninfo, SUPERUSER, password=instance.admin.password, replication="database")


async def fetch(connection: Connection, query: LiteralString | Template, parameters: Sequence[object] = ()) -> list[TupleRow]:
    """Run a query and return all rows, or an empty list if it has no result. It has no deadline; see `with_deadline`."""
    cursor = await (connection.execute(query) if isinstance(query, Template) else connection.execute(query, parameters or None))
    return [] if cursor.description is None else await cursor.fetchall()


async def with_deadline[T](connection: Connection, operation: Coroutine[object, object, T], timeout_s: float) -> T:
    """Await `operation` on `connection`. On timeout or cancellation, shut down the socket, so that nothing waits for the server."""
    try:
        return await run_bounded(connection, operation, timeout_s)
    except TimeoutError:
        raise ActionTimeout(f"Postgres did not respond within {timeout_s:g} s") from None


@contextmanager
def as_action_error(message: str) -> Iterator[None]:
    """Convert an error from Postgres to an ActionError that begins with `message`."""
    try:
        yield
    except psycopg.Error as error:
        raise ActionError(f"{message}: {error_summary(error)}") from None


def error_summary(error: BaseException) -> str:
    """Return the first line of an error, without libpq's prefix."""
    lines = [line.strip() for line in str(error).splitlines() if line.strip()]
    first_line = lines[0] if lines else type(error).__name__
    return first_line.rpartition("FATAL:  ")[2].removeprefix("connection failed: ")
