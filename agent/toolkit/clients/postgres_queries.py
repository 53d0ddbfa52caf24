"""Connects to Postgres with psycopg, and aborts a query at once, even if the server is frozen.

When cancelled, psycopg first asks the server to cancel and waits (6 s were seen for a deadline of 1 s), so the socket is shut down instead.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from collections.abc import Coroutine
from typing import Any

import psycopg
from psycopg.conninfo import conninfo_to_dict, make_conninfo

from agent.toolkit.clients.postgres_sessions import Settings, setup_sql
from agent.toolkit.resolver import UnresolvedName, addresses_of
from agent.toolkit.waiting import discard_error, wait_for_future

_ABORT_GRACE_S = 1.0


async def connect(conninfo: str = "", **parameters: str | int | None) -> psycopg.AsyncConnection[Any]:
    """Open a connection to one host, in autocommit mode. Raises psycopg.Error. The caller enforces the deadline.

    psycopg is given the host's addresses, because it would look them up in asyncio's pool of threads.
    """
    options = conninfo_to_dict(conninfo, **parameters)
    host = str(options["host"])
    if not options.get("hostaddr") and not host.startswith(("/", "@")):
        try:
            addresses = await addresses_of(host)
        except UnresolvedName as error:
            raise psycopg.OperationalError(str(error)) from None
        options |= {"host": ",".join(host for _ in addresses), "hostaddr": ",".join(addresses)}
    return await psycopg.AsyncConnection.connect(make_conninfo("", **options), autocommit=True, prepare_threshold=None)


async def open_session(conninfo: str, settings: Settings, **parameters: str | int | None) -> psycopg.AsyncConnection[Any]:
    """Like `connect`, for one of quorate's own sessions. Without the client encoding, a SQL_ASCII cluster would return bytes."""
    return await set_up_session(await connect(conninfo, client_encoding="UTF8", **parameters), settings)


async def set_up_session(connection: psycopg.AsyncConnection[Any], settings: Settings) -> psycopg.AsyncConnection[Any]:
    """Fix the settings of a new session, or close it. Raises psycopg.Error. The caller enforces the deadline."""
    try:
        if settings:
            await run_bounded(connection, connection.execute(setup_sql(settings, connection.info.server_version).encode()))
    except BaseException:
        await connection.close()
        raise
    return connection


async def run_bounded[T](connection: psycopg.AsyncConnection[Any], operation: Coroutine[Any, Any, T], timeout_s: float | None = None) -> T:
    """Await `operation` on `connection`. Raises TimeoutError. After that or a cancellation, the connection is unusable."""
    task = asyncio.ensure_future(operation)
    task.add_done_callback(discard_error)
    try:
        await wait_for_future(task, timeout_s)
        if task.done():
            return task.result()
        raise TimeoutError
    finally:
        if not task.done():
            shut_down_socket(connection)
            await wait_for_future(task, _ABORT_GRACE_S)


def shut_down_socket(connection: psycopg.AsyncConnection[Any]) -> None:
    """Abort whatever is in progress on `connection` at once, without notifying the server."""
    with contextlib.suppress(OSError, psycopg.Error), socket.socket(fileno=os.dup(connection.pgconn.socket)) as sock:
        sock.shutdown(socket.SHUT_RDWR)
