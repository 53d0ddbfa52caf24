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
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any

import psycopg
from psycopg import pq
from psycopg.adapt import Transformer
from psycopg.conninfo import conninfo_to_dict, make_conninfo
from psycopg.errors import error_from_result
from psycopg.pq.abc import PGconn, PGresult
from pydantic import SecretStr

from agent.toolkit.clients.postgres_queries import set_up_session, shut_down_socket
from agent.toolkit.clients.postgres_sessions import Settings
from agent.toolkit.connections import first_reachable
from agent.toolkit.resolver import is_address
from agent.toolkit.text import clean
from checks.base import RunLog
from checks.findings import Cause
from checks.network import (
    RESOLVER,
    Failure,
    ProbeFailed,
    Progress,
    Reason,
    Resolver,
    explain_os_error,
)

Connection = psycopg.AsyncConnection[tuple[Any, ...]]
MAX_LOGIN_WARNINGS = 20


_RAW_STARTUP_TIMEOUT_S = 1.0
_NO_FILE = "/dev/null/none"
_PROTOCOL_3 = (196608).to_bytes(4, "big")
_GSS_REQUEST = (8).to_bytes(4, "big") + (80877104).to_bytes(4, "big")
_MIN_GSS_VERSION = 120000
"""The first server version that understands GSSENCRequest."""
_AUTHENTICATION_OK = (0).to_bytes(4, "big")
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
    forces_utf8: bool = True
    """Otherwise the session has the server's client_encoding, and a SQL_ASCII database (the C locale's default) returns bytes."""
    settings: tuple[tuple[str, str], ...] = ()
    """What is set after the login. A user's check has none, because it may go through a pooler."""

    @property
    def is_socket(self) -> bool:
        return self.host.startswith(("/", "@"))


def parse_target(dsn: str, password: SecretStr | None = None, *, session: Settings | None = None) -> Target:
    """Parse a libpq connection string that names one host. The ValueError for an invalid one does not repeat the string."""
    try:
        parameters = {key: str(value) for key, value in conninfo_to_dict(dsn).items() if value is not None}
    except psycopg.Error as error:
        unknown_option = re.fullmatch(r'invalid connection option "(\w+)"\s*', str(error), re.ASCII)
        if unknown_option is not None:
            raise ValueError(f"unknown libpq option {unknown_option[1]}") from None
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
    return Target(
        make_conninfo("", **settings), name, host, int(port), secret, _startup_packet(parameters), settings=(*(session or {}).items(),)
    )


def _startup_packet(parameters: Mapping[str, str]) -> bytes:
    user = parameters.get("user") or "quorate"
    fields = {"user": user, "database": parameters.get("dbname") or user}
    packet = _PROTOCOL_3 + b"".join(f"{key}\0{value}\0".encode() for key, value in fields.items()) + b"\0"
    return (len(packet) + 4).to_bytes(4, "big") + packet


async def connect(target: Target, progress: Progress, resolver: Resolver = RESOLVER) -> Connection:
    """Open a connection in autocommit mode. Raises ProbeFailed. The caller enforces the deadline and may cancel at any time."""
    if target.is_socket:
        return await _connect_once(target, None, progress)
    addresses = [target.host]
    if not is_address(target.host):
        progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
        addresses = await resolver.resolve(target.host)
    return await first_reachable(addresses, lambda address: _connect_once(target, address, progress), skips=_reached_no_server)


def _reached_no_server(error: Exception) -> bool:
    return isinstance(error, ProbeFailed) and error.failure.reason in {Reason.REFUSED, Reason.UNREACHABLE, Reason.NO_ROUTE, Reason.LOCAL}


async def _connect_once(target: Target, address: str | None, progress: Progress) -> Connection:
    progress.enter(f"connecting to {address or target.host} port {target.port}")
    extra = {"client_encoding": "UTF8"} if target.forces_utf8 else {}
    if address is not None:
        extra["hostaddr"] = address
    if target.password is not None:
        extra["password"] = target.password.get_secret_value()
    try:
        connection = await log_in(make_conninfo(target.conninfo, **extra), progress)
    except psycopg.Error as error:
        raise (await _explain_connect(error, target, address)).error from None
    try:
        return await set_up_session(connection, dict(target.settings))
    except psycopg.Error as error:
        raise explain_query(error, target.name).error from None


async def query_value(connection: Connection, sql: str, target_name: str) -> Any:
    """Run `sql` in one round trip, and return the first column of its last statement's only row.

    Raises ProbeFailed. A cancellation closes the connection at once.
    """
    try:
        async with connection.lock:
            result = await _execute(connection.pgconn, sql)
    except psycopg.Error as error:
        raise explain_query(error, target_name).error from None
    except asyncio.CancelledError:
        shut_down_socket(connection)
        await connection.close()
        raise
    if result is None or not result.ntuples:
        raise ProbeFailed(Reason.GARBAGE, f"{target_name} returned no rows")
    value = result.get_value(0, 0)
    return None if value is None else Transformer(connection).get_loader(result.ftype(0), pq.Format.TEXT).load(value)


async def _execute(server: PGconn, sql: str) -> PGresult | None:
    """Return the result of the last statement. This drives libpq itself, which costs a fraction of a cursor in a task of its own."""
    server.send_query(sql.encode())
    while server.flush():
        await _wait_for_socket(server.socket, is_reading=False)
    last = None
    while (result := await _next_result(server)) is not None:
        if result.status == pq.ExecStatus.FATAL_ERROR:
            with contextlib.suppress(psycopg.OperationalError):  # the server may close the connection after its error
                await _next_result(server)
            raise error_from_result(result)
        last = result
    return last


async def _next_result(server: PGconn) -> PGresult | None:
    while server.is_busy():
        await _wait_for_socket(server.socket, is_reading=True)
        server.consume_input()
    return server.get_result()


# ------------------------------------------------------------------ failure classification

_GARBAGE = "did not send a valid Postgres response"
_CLOSED = "closed the connection unexpectedly"
_STARTING = "is starting up and does not accept connections yet"
_TLS_FAILED = "failed the TLS handshake or certificate verification: {detail}"
_FAILURE_PATTERNS: tuple[tuple[str, Reason, str], ...] = (
    (r"database system is (starting up|in recovery mode|not yet accepting)", Reason.STARTING, _STARTING),
    (r"database system is not accepting", Reason.STARTING, "is in recovery and does not accept connections"),
    (r"database system is shutting down|terminating connection due to", Reason.STOPPING, "is shutting down"),
    (r"too many clients|remaining connection slots|too many connections|max_wal_senders", Reason.FULL, "has no free connection slots"),
    (r"no more connections allowed|client connections exceeded", Reason.FULL, "has no free connection slots: {detail}"),  # PgBouncer
    (r'no such database|database ".*" is disabled|database does not allow', Reason.NO_DATABASE, "refuses every client: {detail}"),
    (r"bouncer config error", Reason.NO_DATABASE, "refuses every client: {detail}"),
    (r"password authentication failed|no password supplied", Reason.LOGIN, "rejected the login: wrong or missing password"),
    (r"authentication failed|no pg_hba.conf entry|pg_hba.conf rejects", Reason.LOGIN, "rejected the login: {detail}"),
    (r"could not (access file|load library)|access to library", Reason.LOGIN, "refuses new sessions: {detail}"),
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

_FAILURES_BY_SQLSTATE: dict[str, tuple[Reason, str]] = {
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
_NOT_SUPPORTED = ("0A000", "42703", "42883", "42P01")
"""An unsupported feature, or an unknown column, function or view. Managed services and other implementations omit some."""


def explain_text(text: str, name: str) -> Failure | None:
    """Classify a libpq error message. Return None if it is not recognised; the server may use another language."""
    message = _error_message(text)
    for pattern, reason, sentence in _FAILURE_PATTERNS:
        if re.search(pattern, message, re.IGNORECASE):
            return Failure(reason, f"{name} {sentence.format(detail=message)}")
    return None


def _error_message(text: str) -> str:
    """Return the error message without its severity and its host and port prefix, which could match any pattern."""
    stripped = re.sub(r'connection to server (at|on socket) ".*?".*? failed: ', "", text.removeprefix("connection failed: "))
    return clean(re.sub(r"^(connection is bad: )?\s*((FATAL|ERROR):\s+)?", "", stripped))


def explain_query(error: psycopg.Error, name: str) -> Failure:
    """Classify the error of a running query."""
    known = _FAILURES_BY_SQLSTATE.get(error.sqlstate or "")
    message = _error_message(str(error))
    if known is not None:
        return Failure(
            known[0], f"{name} {known[1].format(detail=message)}", Cause.PERMISSION_DENIED if error.sqlstate == "42501" else None
        )
    if error.sqlstate in _NOT_SUPPORTED:
        return Failure(Reason.LOCAL, f"{name} lacks something that this level needs ({message}); set a lower level", Cause.NOT_SUPPORTED)
    if error.sqlstate is None:
        return explain_text(str(error), name) or Failure(Reason.CLOSED, f"{name} closed the connection: {message}")
    return Failure(Reason.FAILED, f"{name} returned an error: {message}")


async def _explain_connect(error: psycopg.Error, target: Target, address: str | None) -> Failure:
    """Return the classified failure for a connection error.

    If libpq's message is not recognised, a start-up packet is sent without libpq to obtain the server's SQLSTATE. If that does not identify
    the cause either, the error counts as a rejected login.
    """
    text = str(error)
    known = explain_text(text, target.name)
    if known is not None:
        return known
    state = await _raw_sqlstate(target, address)
    if isinstance(state, Failure):
        return state
    if state in _FAILURES_BY_SQLSTATE and _FAILURES_BY_SQLSTATE[state][0] is not Reason.LOGIN:
        reason, sentence = _FAILURES_BY_SQLSTATE[state]
        return Failure(reason, f"{target.name} {sentence}")
    return Failure(Reason.LOGIN, f"{target.name} rejected the login: {_error_message(text)}")


async def _raw_sqlstate(target: Target, address: str | None) -> str | Failure:
    """Send a start-up packet without libpq, and return the SQLSTATE with which the server rejects it.

    Return "" if the server proceeds to authentication instead, or a Failure if the connection fails or the response is invalid.
    """
    garbage = Failure(Reason.GARBAGE, f"{target.name} {_GARBAGE}")
    try:
        async with asyncio.timeout(_RAW_STARTUP_TIMEOUT_S):
            kind, body = await _raw_startup(target, address)
    except OSError as error:
        return explain_os_error(error, target.name)
    except EOFError, ValueError:
        return garbage
    if kind == b"R":
        return ""
    codes = [part[1:] for part in body.split(b"\0") if part[:1] == b"C"]
    return codes[0].decode("ascii", "replace") if kind == b"E" and codes else garbage


async def _raw_startup(target: Target, address: str | None) -> tuple[bytes, bytes]:
    """Send a raw start-up packet, and return the type and body of the server's first message."""
    received = await _exchange(target, address, target.startup_packet, _first_message_bytes)
    return received[:1], received[5:]


def _first_message_bytes(received: bytes) -> int:
    """Return how many bytes are needed for the server's complete first message, judging by the bytes received so far.

    Until the header is complete, this is the header's length. Raises ValueError if the bytes are not a response to a start-up packet.
    """
    if len(received) < 5:
        return 5
    size = int.from_bytes(received[1:5], "big") - 4
    if received[:1] not in {b"R", b"E"} or not 0 <= size <= 8192:
        raise ValueError("not a start-up answer")
    return 5 + size


async def _exchange(target: Target, address: str | None, packet: bytes, expected_bytes: Callable[[bytes], int]) -> bytes:
    """Send `packet` on a new connection, and return the server's first response.

    This uses a plain socket, which is cheap, because it runs each time that a pooled connection is reused.
    """
    loop = asyncio.get_running_loop()
    family = socket.AF_UNIX
    if address is not None:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with socket.socket(family, socket.SOCK_STREAM) as sock:
        sock.settimeout(0)
        await loop.sock_connect(sock, f"{target.host}/.s.PGSQL.{target.port}" if address is None else (address, target.port))
        await loop.sock_sendall(sock, packet)
        received = b""
        while (missing := expected_bytes(received) - len(received)) > 0:
            part = await loop.sock_recv(sock, missing)
            if not part:
                raise EOFError("hung up")
            received += part
        return received


async def accepts_new_connections(connection: Connection, target: Target) -> bool:
    """Return whether the server of `connection` accepts a new connection, without completing the login.

    If this returns False, the caller should connect normally to find out why. The caller enforces the deadline.

    To pass the test, the server has to fork, find a free connection slot and request the password. No password is sent, and the server does
    not log the abandoned attempt. A server that uses TLS may reject an unencrypted start-up packet, so in that case the test is only
    whether it responds to a GSSENCRequest, which is not logged either. If `connection` needed no password, this returns False without a
    test, because a full login is then just as cheap.
    """
    pgconn = connection.pgconn
    if not pgconn.used_password:
        return False
    address = None if target.is_socket else connection.info.hostaddr
    try:
        if pgconn.ssl_in_use:
            return pgconn.server_version >= _MIN_GSS_VERSION and await _exchange(target, address, _GSS_REQUEST, lambda _: 1) in {b"G", b"N"}
        kind, body = await _raw_startup(target, address)
    except OSError, EOFError, ValueError:
        return False
    return kind == b"R" and body[:4] != _AUTHENTICATION_OK


async def requests_password(connection: Connection, target: Target) -> bool:
    """Like `accepts_new_connections`, but a server that uses TLS must also complete the handshake and request the password."""
    if not connection.pgconn.ssl_in_use or not connection.pgconn.used_password:
        return await accepts_new_connections(connection, target)
    conninfo = make_conninfo(target.conninfo, hostaddr=connection.info.hostaddr, password="", passfile=_NO_FILE)
    server = pq.PGconn.connect_start(conninfo.encode())
    try:
        with contextlib.suppress(psycopg.OperationalError):
            await _finish_login(server, Progress(RunLog()))
        return server.needs_password
    finally:
        server.finish()


# ------------------------------------------------------------------ logging in


async def log_in(conninfo: str, progress: Progress) -> psycopg.AsyncConnection[tuple[Any, ...]]:
    """Open a connection in autocommit mode. `conninfo` must name one numeric address. Raises psycopg.Error, after cleaning up."""
    server = pq.PGconn.connect_start(conninfo.encode())
    server.notice_handler = partial(_note_warning, progress)
    try:
        await _finish_login(server, progress)
        server.nonblocking = 1
        connection: psycopg.AsyncConnection[tuple[Any, ...]] = psycopg.AsyncConnection(server)
        connection.prepare_threshold = None
        await connection.set_autocommit(True)
    except BaseException:
        server.finish()
        raise
    return connection


def _note_warning(progress: Progress, notice: PGresult) -> None:
    fields = pq.DiagnosticField.SEVERITY_NONLOCALIZED, pq.DiagnosticField.SQLSTATE, pq.DiagnosticField.MESSAGE_PRIMARY
    severity, code, message = ((notice.error_field(name) or b"").decode(errors="replace") for name in fields)
    if severity == "WARNING" and len(progress.login_warnings) < MAX_LOGIN_WARNINGS:
        progress.login_warnings.append((code, clean(message)))


async def _finish_login(server: PGconn, progress: Progress) -> None:
    """Drive libpq's login step by step, to record whether the server accepted the connection and whether it ever responded.

    libpq waits to write until the connection is established, so a wait to read means that it is.
    """
    has_responded = False
    while (status := server.connect_poll()) != pq.PollingStatus.OK:
        if status == pq.PollingStatus.FAILED:
            raise psycopg.OperationalError(f"connection failed: {server.get_error_message()}")
        is_reading = status == pq.PollingStatus.READING
        progress.awaited_protocol = "Postgres" if is_reading and not has_responded else ""
        await _wait_for_socket(server.socket, is_reading=is_reading)
        has_responded = has_responded or is_reading
    progress.awaited_protocol = ""


async def _wait_for_socket(fd: int, *, is_reading: bool) -> None:
    """Wait until the socket is readable, or writable."""
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    add, remove = (loop.add_reader, loop.remove_reader) if is_reading else (loop.add_writer, loop.remove_writer)
    add(fd, ready.set)
    try:
        await ready.wait()
    finally:
        remove(fd)
