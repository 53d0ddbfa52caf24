"""The client's connection to Postgres. Each write inserts one row into a table of its own."""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from string.templatelib import Template

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.rows import TupleRow
from psycopg.sql import Identifier

from actions.base import ActionError
from actions.postgres.session import Connection, PostgresSession, error_summary, fetch, with_deadline
from agent.toolkit.connections import first_reachable
from agent.toolkit.resolver import addresses_of

DRILL_TABLE = "quorate_drill"


@dataclass(frozen=True, slots=True)
class PostgresServer:
    """One host of a connection string."""

    parameters: Mapping[str, str] = field(repr=False)
    table: str

    @property
    def name(self) -> str:
        return f"{self.parameters['host']}:{self.parameters['port']}"

    @contextlib.asynccontextmanager
    async def connect(self) -> AsyncIterator[_Table]:
        connection = await self._log_in()
        try:
            yield _Table(connection, self.table)
        finally:
            await connection.close()

    async def _log_in(self) -> Connection:
        """Connect to the first address that works. The name is resolved here, because psycopg would use the event loop's threads."""
        host = self.parameters.get("hostaddr") or self.parameters["host"]
        addresses = [""] if host.startswith(("/", "@")) else await addresses_of(host)
        try:
            return await first_reachable(addresses, self._log_in_at, skips=lambda error: isinstance(error, psycopg.Error))
        except psycopg.Error as error:
            raise ActionError(error_summary(error).rpartition(" failed: ")[2]) from None

    async def _log_in_at(self, address: str) -> Connection:
        conninfo = make_conninfo("", **{**self.parameters, "hostaddr": address})
        return await psycopg.AsyncConnection.connect(conninfo, autocommit=True, prepare_threshold=None)


def servers_of(dsn: str, password: str | None = None, table: str = DRILL_TABLE) -> tuple[PostgresServer, ...]:
    """Return one server for each host of a connection string. Raises ValueError, which does not quote the string."""
    try:
        parameters = {key: str(value) for key, value in conninfo_to_dict(dsn).items() if value}
    except psycopg.Error:
        raise ValueError("expected a libpq connection string, such as host=db.example.test dbname=app user=drill") from None
    hosts = parameters.get("host", parameters.get("hostaddr", "")).split(",")
    addresses = parameters["hostaddr"].split(",") if "hostaddr" in parameters else [""] * len(hosts)
    ports = [port or "5432" for port in parameters.get("port", "").split(",")]
    ports *= len(hosts) if len(ports) == 1 else 1
    if not all(hosts):
        raise ValueError("expected a connection string with a host")
    if any("@" in host[1:] for host in hosts):  # libpq ends a URL's login at the first @, and messages would show the rest as a host
        raise ValueError("expected a host without @; write an @ in the user or password as %40, or use password_file")
    if not len(hosts) == len(addresses) == len(ports):
        raise ValueError("expected as many ports and addresses as hosts")
    if not all(port.isascii() and port.isdigit() and len(port) <= 5 and 1 <= int(port) <= 65535 for port in ports):
        raise ValueError("expected a port between 1 and 65535")
    common = {"gssencmode": "disable", "fallback_application_name": table, **parameters, **({"password": password} if password else {})}
    common |= {"client_encoding": "UTF8", "target_session_attrs": "read-write"}
    return tuple(
        PostgresServer({**common, "host": host, "hostaddr": address, "port": port}, table)
        for host, address, port in zip(hosts, addresses, ports, strict=True)
    )


def _creation_of(table: Identifier) -> Template:
    return t"CREATE TABLE IF NOT EXISTS {table:i} (id bigint PRIMARY KEY)"


async def create_table_for(user: str, admin: PostgresSession) -> None:
    """Create the drills' table for a role that may not create tables. Raises ActionError."""
    table = Identifier("public", DRILL_TABLE)
    try:
        await admin.rows(_creation_of(table))
        await admin.rows(t"GRANT SELECT, INSERT, DELETE ON {table:i} TO {user:i}")
    except psycopg.Error as error:
        raise ActionError(error_summary(error)) from None
    finally:
        await admin.disconnect()


class _Table:
    def __init__(self, connection: Connection, name: str) -> None:
        self._connection = connection
        self._name = name

    async def reset(self) -> None:
        if await self._rows(t"SELECT 1 WHERE to_regclass({self._name:l}) IS NULL"):  # IF NOT EXISTS needs the privilege too
            await self._rows(_creation_of(Identifier(self._name)))
        await self._rows(t"DELETE FROM {self._name:i}")

    async def write(self, number: int) -> None:
        await self._rows(t"INSERT INTO {self._name:i} (id) VALUES ({number:l})")

    async def stored(self) -> set[int]:
        return {row[0] for row in await self._rows(t"SELECT id FROM {self._name:i}")}

    async def _rows(self, query: Template) -> list[TupleRow]:
        try:
            return await with_deadline(self._connection, fetch(self._connection, query), math.inf)  # the writer cancels it at its deadline
        except psycopg.Error as error:
            raise ActionError(error_summary(error)) from None
