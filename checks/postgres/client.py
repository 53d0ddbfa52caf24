"""The PostgreSQL client of the checks. Every connection ends on time whatever the server does, and every failure is classified.

When cancelled, psycopg asks the server to cancel the query and waits: indefinitely with a stopped server in older versions, and for seconds
in newer ones. The socket is therefore shut down first. Connection failures are reported only as text, in the server's language, so if the
text is not recognised, a raw start-up packet is sent to obtain the SQLSTATE. Messages never contain a password.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import socket
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar

import psycopg
from psycopg import pq
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.pq.abc import PGconn
from pydantic import SecretStr

from agent.toolkit.names import is_address
from agent.toolkit.waiting import shielded
from agent.toolkit.words import clean
from checks.base import RunLog
from checks.findings import Cause
from checks.network import (
    MAY_SERVE,
    RESOLVER,
    Failure,
    LastKnownResolver,
    ProbeFailed,
    Progress,
    Reason,
    Resolver,
    explain_os_error,
    late,
)

Connection = psycopg.AsyncConnection[tuple[Any, ...]]

T = TypeVar("T")

_CUT_GRACE_S = 1.0
_PLAIN_QUESTION_S = 1.0
_PROTOCOL_3 = (196608).to_bytes(4, "big")
_GSS_REQUEST = (8).to_bytes(4, "big") + (80877104).to_bytes(4, "big")
_KNOWS_GSS = 120000
"""The first server version that understands GSSENCRequest."""
_LET_IN = (0).to_bytes(4, "big")
"""AuthenticationOk: a login without a password."""


@dataclass(frozen=True, slots=True)
class Target:
    """The address of one server and the role to connect as. The conninfo contains no password."""

    conninfo: str
    name: str
    """The server's name in messages, with its `host:port` or socket directory."""
    host: str
    port: int
    password: SecretStr | None = None
    startup_packet: bytes = b""
    """The StartupMessage that a client sends first, without TLS."""

    @property
    def is_socket(self) -> bool:
        return self.host.startswith(("/", "@"))


def parse_target(dsn: str, password: SecretStr | None = None) -> Target:
    """Parse a libpq connection string that names one host. The ValueError for an invalid one does not repeat the string."""
    try:
        parameters = {key: str(value) for key, value in conninfo_to_dict(dsn).items() if value is not None}
    except psycopg.Error as error:
        strange = re.fullmatch(r'invalid connection option "(\w+)"\s*', str(error), re.ASCII)
        if strange is not None:
            raise ValueError(f"unknown libpq option {strange[1]}") from None
        raise ValueError("expected a libpq connection string, such as host=… user=…, or a URL") from None
    if "service" in parameters and not parameters.keys() & {"host", "hostaddr"}:
        raise ValueError("expected a host: service= depends on a file of one user on one host. Copy the settings of the service here")
    host = parameters.get("host") or parameters.get("hostaddr") or os.environ.get("PGHOST") or "/var/run/postgresql"
    port = parameters.get("port") or os.environ.get("PGPORT") or "5432"
    if "," in host or "," in port:
        raise ValueError("expected one host; define a separate check for each server")
    if not port.isdigit() or not 1 <= int(port) <= 65535:
        raise ValueError("expected a port between 1 and 65535")
    inline = parameters.pop("password", None)
    for handled in ("connect_timeout", "target_session_attrs", "load_balance_hosts"):
        parameters.pop(handled, None)
    settings = {"gssencmode": "disable", "fallback_application_name": "quorate", **parameters, "host": host, "port": port}
    secret = password or (SecretStr(inline) if inline else None)
    name = f"Postgres at {host}" + (f" (port {port})" if host.startswith("/") else f":{port}")
    return Target(make_conninfo("", **settings), name, host, int(port), secret, _startup_packet(parameters))


def _startup_packet(parameters: Mapping[str, str]) -> bytes:
    user = parameters.get("user") or "quorate"
    said = {"user": user, "database": parameters.get("dbname") or user}
    packet = _PROTOCOL_3 + b"".join(f"{key}\0{value}\0".encode() for key, value in said.items()) + b"\0"
    return (len(packet) + 4).to_bytes(4, "big") + packet


async def connect(target: Target, progress: Progress, resolver: Resolver = RESOLVER) -> Connection:
    """Open a connection in autocommit mode. Raises ProbeFailed. The caller enforces the deadline and may cancel at any time."""
    if target.is_socket:
        return await _connect_once(target, None, progress)
    addresses = [target.host]
    if not is_address(target.host):
        progress.enter("resolving the host name", ours=Reason.UNRESOLVED)
        addresses = await resolver.resolve(target.host)
    for address in addresses[:-1]:
        # A name may have several addresses, as localhost does. Try the next one only if no server was reached at this one.
        try:
            return await _connect_once(target, address, progress)
        except ProbeFailed as failed:
            if failed.failure.reason not in {Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.LOCAL}:
                raise
    return await _connect_once(target, addresses[-1], progress)


async def _connect_once(target: Target, address: str | None, progress: Progress) -> Connection:
    progress.enter(f"connecting to {address or target.host} port {target.port}")
    extra = {"client_encoding": "UTF8"}  # otherwise a SQL_ASCII database (the C locale's default) returns bytes
    if address is not None:
        extra["hostaddr"] = address
    if target.password is not None:
        extra["password"] = target.password.get_secret_value()
    try:
        return await log_in(make_conninfo(target.conninfo, **extra), progress)
    except psycopg.Error as error:
        raise (await _explain_connect(error, target, address)).error from None


async def run_bounded(connection: Connection, question: Coroutine[Any, Any, T]) -> T:
    """Await `operation` on `connection`. On cancellation the socket is shut down, so nothing waits and the connection is unusable."""
    task = asyncio.ensure_future(question)
    try:
        return await shielded(task)
    except asyncio.CancelledError:
        cut(connection)
        await asyncio.wait({task}, timeout=_CUT_GRACE_S)
        raise


def cut(connection: Connection) -> None:
    """Abort whatever is in progress on `connection` at once, without notifying the server."""
    with contextlib.suppress(OSError, psycopg.Error), socket.socket(fileno=os.dup(connection.pgconn.socket)) as handle:
        handle.shutdown(socket.SHUT_RDWR)


async def ask(connection: Connection, sql: str, target_name: str) -> Any:
    """Run `sql` in one round trip, and return the first column of its only row. Raises ProbeFailed, and is safe to cancel."""
    try:
        row = await run_bounded(connection, _fetch(connection, sql))
    except psycopg.Error as error:
        raise explain_query(error, target_name).error from None
    if row is None:
        raise ProbeFailed(Reason.GARBAGE, f"{target_name} returned no rows")
    return row[0]


async def _fetch(connection: Connection, sql: str) -> tuple[Any, ...] | None:
    async with connection.cursor() as cursor:
        await cursor.execute(sql.encode())
        while cursor.nextset():  # a SET may precede the query in the same round trip
            pass
        return await cursor.fetchone()


# ------------------------------------------------------------------ failure classification

_GARBAGE = "did not send a valid Postgres response"
_CLOSED = "closed the connection unexpectedly"
_STARTING = "is starting up and does not accept connections yet"
_TLS_FAILED = "failed the TLS handshake or certificate verification: {detail}"
_TEXTS: tuple[tuple[str, Reason, str], ...] = (
    (r"database system is (starting up|in recovery mode|not yet accepting)", Reason.STARTING, _STARTING),
    (r"database system is not accepting", Reason.STARTING, "is in recovery and does not accept connections"),
    (r"database system is shutting down|terminating connection due to", Reason.STOPPING, "is shutting down"),
    (r"too many clients|remaining connection slots|too many connections", Reason.FULL, "has no free connection slots"),
    (r"password authentication failed|no password supplied", Reason.LOGIN, "rejected the login: wrong or missing password"),
    (r"authentication failed|no pg_hba.conf entry|pg_hba.conf rejects", Reason.LOGIN, "rejected the login: {detail}"),
    (r'role ".*" (does not exist|is not permitted)', Reason.LOGIN, "rejected the login: {detail}"),
    (r'database ".*" (does not exist|is not currently)', Reason.NO_DATABASE, "denied access to the database: {detail}"),
    (r'for database ".*"', Reason.LOGIN, "denied access to the database: {detail}"),
    (r"closed the connection|connection reset|broken pipe|\bEOF\b|could not (receive|send) data", Reason.CLOSED, _CLOSED),
    (r"invalid response to SSL|expected authentication request|error response during SSL", Reason.GARBAGE, _GARBAGE),
    (r"unexpected message|lost synchronization|invalid message|unexpected response|insufficient data", Reason.GARBAGE, _GARBAGE),
    (r"does not support SSL", Reason.TLS, "does not support TLS, but the connection string requires it"),
    (r"certificate verify failed|server certificate for", Reason.TLS, _TLS_FAILED),
    (r"certificate|sslmode|private key|alert unknown ca", Reason.TLS_CLIENT, _TLS_FAILED),
    (r"\bSSL\b", Reason.TLS, _TLS_FAILED),
    (r"connection refused", Reason.REFUSED, "refuses connections"),
    (r"no such file or directory", Reason.REFUSED, "is not listening: the socket does not exist"),
    (r"no route to host|host is down", Reason.UNREACHABLE, "is unreachable: no route to host"),
    (r"timeout expired|timed out", Reason.TIMEOUT, "is not responding: the connection timed out"),
    (r"resource temporarily unavailable", Reason.TIMEOUT, "is not accepting connections: its listen queue is full"),
    (r"network is (unreachable|down)", Reason.NO_ROUTE, "is unreachable: this host has no route to it"),
    (r"permission denied|too many open files|cannot assign", Reason.LOCAL, "cannot be probed from this host: {detail}"),
)
"""Patterns for libpq's messages and the server's English ones. The first match wins, and `{detail}` is the original message."""

_CODES: dict[str, tuple[Reason, str]] = {
    "57P03": (Reason.STARTING, "is not accepting connections at present"),
    "57P01": (Reason.STOPPING, "is shutting down"),
    "57P05": (Reason.CLOSED, "closed the connection after an idle timeout"),
    "57P02": (Reason.STOPPING, "has crashed and is restarting"),
    "57014": (Reason.TIMEOUT, "did not complete the query in time"),
    "53300": (Reason.FULL, "has no free connection slots"),
    "3D000": (Reason.NO_DATABASE, "has no such database"),
    "28P01": (Reason.LOGIN, "rejected the login: wrong or missing password"),
    "28000": (Reason.LOGIN, "rejected the login"),
    "42501": (Reason.LOGIN, "denied the query ({detail}); grant pg_monitor to the role"),
}


def explain_text(text: str, name: str) -> Failure | None:
    """Classify a libpq error message. Return None if it is not recognised; the server may use another language."""
    said = _said(text)
    for pattern, reason, sentence in _TEXTS:
        if re.search(pattern, said, re.IGNORECASE):
            return Failure(reason, f"{name} {sentence.format(detail=said)}")
    return None


def _said(text: str) -> str:
    """Return the error message without its severity and its host and port prefix, which could match any pattern."""
    first = re.sub(r'connection to server (at|on socket) ".*?".*? failed: ', "", text.removeprefix("connection failed: "))
    return clean(re.sub(r"^(connection is bad: )?\s*((FATAL|ERROR):\s+)?", "", first))


def explain_query(error: psycopg.Error, name: str) -> Failure:
    """Classify the error of a running query."""
    known = _CODES.get(error.sqlstate or "")
    words = _said(str(error))
    if known is not None:
        return Failure(known[0], f"{name} {known[1].format(detail=words)}", Cause.PERMISSION_DENIED if error.sqlstate == "42501" else None)
    if error.sqlstate is None:
        return explain_text(str(error), name) or Failure(Reason.CLOSED, f"{name} closed the connection: {words}")
    return Failure(Reason.FAILED, f"{name} returned an error: {words}")


async def _explain_connect(error: psycopg.Error, target: Target, address: str | None) -> Failure:
    """Classify a connection error by libpq's message, or else by the SQLSTATE of a raw start-up, or else as a rejected login."""
    text = str(error)
    known = explain_text(text, target.name)
    if known is not None:
        return known
    state = await _plain_sqlstate(target, address)
    if isinstance(state, Failure):
        return state
    if state in _CODES and _CODES[state][0] is not Reason.LOGIN:
        reason, sentence = _CODES[state]
        return Failure(reason, f"{target.name} {sentence}")
    return Failure(Reason.LOGIN, f"{target.name} rejected the login: {_said(text)}")


async def _plain_sqlstate(target: Target, address: str | None) -> str | Failure:
    """Return the SQLSTATE with which the server rejects a raw start-up, "" if it does not, or the failure of that attempt."""
    garbage = Failure(Reason.GARBAGE, f"{target.name} {_GARBAGE}")
    try:
        async with asyncio.timeout(_PLAIN_QUESTION_S):
            kind, body = await _plain_startup(target, address)
    except OSError as error:
        return explain_os_error(error, target.name)
    except (EOFError, ValueError):
        return garbage
    if kind == b"R":
        return ""
    codes = [part[1:] for part in body.split(b"\0") if part[:1] == b"C"]
    return codes[0].decode("ascii", "replace") if kind == b"E" and codes else garbage


async def _plain_startup(target: Target, address: str | None) -> tuple[bytes, bytes]:
    """Send a raw start-up packet, and return the type and body of the server's first message."""
    said = await _exchange(target, address, target.startup_packet, _first_message_bytes)
    return said[:1], said[5:]


def _first_message_bytes(said: bytes) -> int:
    """Return the length of the first message, as far as it is known yet. Raises ValueError if it is not a start-up response."""
    if len(said) < 5:
        return 5
    size = int.from_bytes(said[1:5], "big") - 4
    if said[:1] not in {b"R", b"E"} or not 0 <= size <= 8192:
        raise ValueError("not a start-up answer")
    return 5 + size


async def _exchange(target: Target, address: str | None, packet: bytes, wanted_bytes: Callable[[bytes], int]) -> bytes:
    """Send `packet` on a new connection, and return the server's first response.

    This uses a plain socket, which is cheap, because it runs each time that a pooled connection is reused.
    """
    loop = asyncio.get_running_loop()
    family = socket.AF_UNIX
    if address is not None:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as handle:
        handle.settimeout(0)
        await loop.sock_connect(handle, f"{target.host}/.s.PGSQL.{target.port}" if address is None else (address, target.port))
        await loop.sock_sendall(handle, packet)
        said = b""
        while (missing := wanted_bytes(said) - len(said)) > 0:
            part = await loop.sock_recv(handle, missing)
            if not part:
                raise EOFError("hung up")
            said += part
        return said


async def takes_newcomers(connection: Connection, target: Target) -> bool:
    """Return whether the server of `connection` accepts a new connection up to the login. The caller enforces the deadline.

    If this returns False, the caller should connect normally to find out why.

    The server has to fork, find a free slot and request the password. It does not get one, and logs nothing about that. With TLS it may
    reject an unencrypted start-up, so the test is then only whether it responds to a GSSENCRequest, which it does not log either. A login
    without a password is so cheap that this test would save nothing, so the result is then False.
    """
    pgconn = connection.pgconn
    if not pgconn.used_password:
        return False
    address = None if target.is_socket else connection.info.hostaddr
    try:
        if pgconn.ssl_in_use:
            return pgconn.server_version >= _KNOWS_GSS and await _exchange(target, address, _GSS_REQUEST, lambda _: 1) in {b"G", b"N"}
        kind, body = await _plain_startup(target, address)
    except (OSError, EOFError, ValueError):
        return False
    return kind == b"R" and body[:4] != _LET_IN


# ------------------------------------------------------------------ probing another member


@dataclass(frozen=True, slots=True)
class Writable:
    """The result of a write probe from this node. None means unknown: the failure is local, or the server has no free connection."""

    writable: bool | None
    reason: Reason | None
    """Why the server does not accept writes or the result is unknown. None if it accepts writes."""
    sentence: str
    latency_s: float = 0.0


_IN_RECOVERY = "SELECT pg_is_in_recovery()"


async def is_writable(target: Target, timeout_s: float) -> Writable:
    """Test on a new connection whether a server accepts writes. This ends within about `timeout_s`, and raises only on cancellation.

    The result is also False without a usable response (refused, timed out, no route, starting up, invalid), because the server cannot be
    written to from here. A server without free connections may still accept other clients' writes, so that gives None. If its name no
    longer resolves, the last known address is probed. A writable server there may be a different one, so that gives None too.
    """
    progress = Progress(RunLog())
    look = LastKnownResolver()
    try:
        async with asyncio.timeout(timeout_s):
            in_recovery = await _ask_recovery(target, timeout_s, progress, look)
    except ProbeFailed as failed:
        return _not_seen(failed.failure, progress)
    except TimeoutError:
        return _not_seen(late(target.name, timeout_s, progress), progress)
    if in_recovery:
        return _not_seen(Failure(Reason.READ_ONLY, f"{target.name} is in recovery and does not accept writes"), progress)
    writable, sentence = look.qualify(f"{target.name} accepts writes")
    return Writable(writable, None if writable else Reason.UNRESOLVED, sentence, progress.elapsed_s)


async def _ask_recovery(target: Target, timeout_s: float, progress: Progress, look: LastKnownResolver) -> bool:
    connection = await connect(target, progress, look)
    try:
        progress.enter("querying the recovery status")
        return bool(await ask(connection, bounded_sql(_IN_RECOVERY, timeout_s), target.name))
    finally:
        await connection.close()


def bounded_sql(sql: str, timeout_s: float) -> str:
    """Prefix `sql` with a statement_timeout, so that no backend keeps running after the client has gone.

    The limit ends with the query's transaction, because a pooler may pass the session on to another client.
    """
    return f"SET LOCAL statement_timeout = {max(1, round(timeout_s * 1000))}; {sql}"


def _not_seen(failure: Failure, progress: Progress) -> Writable:
    answer = None if failure.reason in MAY_SERVE else False
    return Writable(answer, failure.reason, failure.sentence, progress.elapsed_s)


async def log_in(conninfo: str, progress: Progress) -> psycopg.AsyncConnection[tuple[Any, ...]]:
    """Open a connection in autocommit mode. `conninfo` must name one numeric address. Raises psycopg.Error, after cleaning up."""
    server = pq.PGconn.connect_start(conninfo.encode())
    try:
        await _finish_login(server, progress)
    except BaseException:
        server.finish()
        raise
    server.nonblocking = 1
    connection: psycopg.AsyncConnection[tuple[Any, ...]] = psycopg.AsyncConnection(server)
    connection.prepare_threshold = None
    await connection.set_autocommit(True)
    return connection


async def _finish_login(server: PGconn, progress: Progress) -> None:
    """Drive libpq's login step by step, to record whether the server accepted the connection and whether it ever responded.

    libpq waits to write until the connection is established, so a wait to read means that it is.
    """
    has_spoken = False
    while (status := server.connect_poll()) != pq.PollingStatus.OK:
        if status == pq.PollingStatus.FAILED:
            raise psycopg.OperationalError(f"connection failed: {server.get_error_message()}")
        is_reading = status == pq.PollingStatus.READING
        progress.awaits = "Postgres" if is_reading and not has_spoken else ""
        await _ready(server.socket, is_reading=is_reading)
        has_spoken = has_spoken or is_reading
    progress.awaits = ""


async def _ready(handle: int, *, is_reading: bool) -> None:
    """Wait until the socket is readable, or writable."""
    loop = asyncio.get_running_loop()
    woken = asyncio.Event()
    add, remove = (loop.add_reader, loop.remove_reader) if is_reading else (loop.add_writer, loop.remove_writer)
    add(handle, woken.set)
    try:
        await woken.wait()
    finally:
        remove(handle)
