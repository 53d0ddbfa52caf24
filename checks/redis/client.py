"""The Redis client of the checks. It connects with the usual name resolution and TLS, logs in, and classifies each failure.

Messages never contain a password.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from pydantic import SecretStr

from agent.toolkit.clients.redis_client import ErrorReply, InvalidReply, RedisClient, Reply
from agent.toolkit.clients.relay import ReplyTooLarge
from agent.toolkit.connections import Streams, first_reachable, open_stream
from agent.toolkit.hosts import with_port
from agent.toolkit.text import clean
from checks.findings import Cause
from checks.network import RESOLVER, Failure, ProbeFailed, Progress, Reason, Resolver, explain_os_error
from checks.tls_trust import explain_connect_error, explain_handshake

DEFAULT_PORT = 6379
SCHEMES = {"redis": False, "valkey": False, "rediss": True, "valkeys": True}
"""The URL schemes, and whether each means TLS."""
_INVALID_URL = "expected a URL such as redis://127.0.0.1:6379/0, rediss://redis.example.test or unix:///run/redis/redis.sock"


@dataclass(frozen=True, slots=True)
class Target:
    """The address of one server. `name` identifies it in messages."""

    name: str
    host: str
    port: int = DEFAULT_PORT
    socket: str | None = None
    tls: bool = False
    db: int = 0
    source: str | None = None
    """The local address to connect from."""


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials. Without a user and a password, AUTH is not sent."""

    user: str | None = None
    password: SecretStr | None = None


def parse_url(url: str) -> Target:
    """Parse a `redis://`, `rediss://` or `unix://` URL. The ValueError for an invalid one does not repeat the URL."""
    try:
        parts = urlsplit(url)
        port = parts.port or DEFAULT_PORT
    except ValueError:
        raise ValueError(_INVALID_URL) from None
    if parts.username or parts.password:
        raise ValueError("expected a URL without credentials; use user and password_file")
    if parts.query or parts.fragment:
        raise ValueError(
            "expected a URL such as redis://127.0.0.1:6379/0, without a query; set verify, ca, cert and key as separate options"
        )
    if parts.scheme == "unix" and not parts.netloc and parts.path.startswith("/"):
        return Target(f"Redis at {parts.path}", "", socket=parts.path)
    number = parts.path.strip("/") or "0"
    if parts.scheme not in SCHEMES or not parts.hostname or not (number.isascii() and number.isdigit()):
        raise ValueError(_INVALID_URL)
    return network_target(parts.hostname, port, tls=SCHEMES[parts.scheme], db=int(number))


def network_target(host: str, port: int, *, tls: bool, db: int) -> Target:
    """Return the target for a host and a port."""
    return Target(f"Redis at {with_port(host, port)}", host, port, None, tls, db)


_CAUSES = {
    "MASTERDOWN": Cause.REPLICATION_BROKEN,
    "MISCONF": Cause.PERSISTENCE_FAILED,
    "NOPERM": Cause.PERMISSION_DENIED,
    "NOREPLICAS": Cause.TOO_FEW_STANDBYS,
    "OOM": Cause.OUT_OF_MEMORY,
}
"""The cause for each error code, which is the first word of an error reply."""


class Refused(ProbeFailed):
    """The server replied with an error. `code` is its first word, such as MISCONF or ERR; `text` is its text."""

    def __init__(self, failure: Failure, code: str, text: str = "") -> None:
        super().__init__(failure.reason, failure.sentence, failure.cause or _CAUSES.get(code))
        self.code = code
        self.text = text


class Session(RedisClient):
    """An open connection. Its methods raise ProbeFailed, and the caller enforces the deadline."""

    def __init__(self, name: str, progress: Progress, hint: str = "") -> None:
        super().__init__(name)
        self._progress = progress
        self._hint = hint

    def explain(self, error: Exception, verb: str) -> ProbeFailed:  # noqa: ARG002 - a check's messages do not name the command
        return explain(error, self.name, self._hint)

    async def execute(self, *command: str | int) -> str:
        """Execute a command whose reply is a string or a number, and return the reply as text."""
        reply = await super().execute(*command)
        if not isinstance(reply, str | int):
            raise ProbeFailed(Reason.GARBAGE, f"{self.name} {_GARBAGE}")
        return str(reply)

    async def pipeline(self, *commands: tuple[str, ...]) -> list[object]:
        """Send the commands in a pipeline, and return their replies in order.

        If the server rejects only an individual command, the list has a `Refused` object in place of that command's reply.
        """
        self.send(*commands)
        return [await self._reply_or_refusal() for _ in commands]

    async def _reply_or_refusal(self) -> Reply | Refused:
        try:
            return await self.read_reply()
        except Refused as error:
            if error.code in ("NOAUTH", "WRONGPASS") or error.failure.reason in (Reason.STARTING, Reason.FULL):
                raise
            return error

    async def read_reply(self, verb: str = "") -> Reply:
        reply = await super().read_reply(verb)
        self._progress.awaited_protocol = ""
        return reply

    async def log_in(self, login: Login) -> None:
        """Send AUTH. A user without a password is sent with an empty one, which a `nopass` user accepts."""
        password = "" if login.password is None else login.password.get_secret_value()
        if not login.user:
            if password:
                await self._expect_ok("AUTH", password)
            return
        try:
            await self._expect_ok("AUTH", login.user, password)
        except Refused as error:
            if "wrong number of arguments" not in error.text:
                raise
            await self._expect_ok("AUTH", password)  # Redis 5 has no users

    async def select(self, db: int) -> None:
        await self._expect_ok("SELECT", db)

    async def _expect_ok(self, *command: str | int) -> None:
        if await self.execute(*command) != "OK":
            raise ProbeFailed(Reason.GARBAGE, f"{self.name} {_GARBAGE}")


@asynccontextmanager
async def connected(
    target: Target, login: Login, context: ssl.SSLContext | None, progress: Progress, resolver: Resolver = RESOLVER
) -> AsyncIterator[Session]:
    """Connect and log in, and abort the connection on exit. Raises ProbeFailed or OSError; the caller enforces the deadline."""
    streams = await _open(target, context, progress, resolver)
    progress.awaited_protocol = "Redis" if context is None else ""
    hint = " (it may require a client certificate)" if context is not None else ""
    async with Session(target.name, progress, hint).attached(streams) as session:
        first_step = "selecting the database" if target.db else "connected"
        progress.enter("logging in" if login.password is not None else first_step)
        await session.log_in(login)
        if target.db:
            await session.select(target.db)
        yield session


async def _open(target: Target, context: ssl.SSLContext | None, progress: Progress, resolver: Resolver) -> Streams:
    if target.socket is not None:
        progress.enter(f"connecting to {target.socket}")
        return await asyncio.open_unix_connection(target.socket)
    progress.enter("resolving the host name", local_reason=Reason.UNRESOLVED)
    addresses = await resolver.resolve(target.host)
    return await first_reachable(addresses, lambda address: _open_at(address, target, context, progress), log=progress.log.add)


async def _open_at(address: str, target: Target, context: ssl.SSLContext | None, progress: Progress) -> Streams:
    progress.enter(f"connecting {'' if context is None else 'over TLS '}to {address} port {target.port}")
    try:
        return await open_stream(address, target.port, context, target.host, target.source)
    except ssl.SSLError as error:
        raise explain_connect_error(error, target.name).error from None


# ------------------------------------------------------------------ failure classification

_GARBAGE = "did not send a valid Redis response"
_FAILURE_PATTERNS: tuple[tuple[str, Reason, str], ...] = (
    (r"^LOADING", Reason.STARTING, "is loading its dataset and cannot serve requests yet"),
    (r"^NOAUTH|authentication required", Reason.LOGIN, "requires a password"),
    (r"^WRONGPASS|invalid password|invalid username", Reason.LOGIN, "rejected the login: wrong user or password"),
    (
        r"without any password|no password is set",
        Reason.LOGIN,
        "rejected the login: the server has no password, but one is configured in quorate",
    ),
    (r"^NOPERM", Reason.LOGIN, "denied the command to this user: {detail}"),
    (r"^DENIED|protected mode", Reason.LOGIN, "rejected the login: it is in protected mode and accepts only local connections"),
    (r"max number of clients", Reason.FULL, "has no free connection slots"),
    (r"^READONLY", Reason.READ_ONLY, "is a replica and does not accept writes"),
    (r"^MASTERDOWN", Reason.FAILED, "cannot serve requests: its link to the primary is down"),
    (r"^MISCONF", Reason.FAILED, "rejects writes: it cannot save its data to disk"),
    (r"^NOREPLICAS", Reason.FAILED, "rejects writes: too few replicas are online (min-replicas-to-write)"),
    (r"^OOM", Reason.FAILED, "rejects writes: it is out of memory (maxmemory)"),
    (r"^BUSY\b", Reason.FAILED, "is busy with a long-running script"),
    (r"^(MOVED|ASK|CROSSSLOT)\b", Reason.LOCAL, "stores this key on another node of its Redis Cluster"),
    (r"DB index", Reason.NO_DATABASE, "has no database with this number"),
)
"""Patterns for the server's error replies. The first match wins, and `{detail}` is the original message."""


def explain(error: Exception, name: str, hint: str = "") -> ProbeFailed:
    """Classify an error of RedisClient. `hint` is a possible reason why the server closed the connection."""
    if isinstance(error, ErrorReply):
        return _explain_error_reply(error, name)
    if isinstance(error, ReplyTooLarge):
        return ProbeFailed(Reason.GARBAGE, f"{name} sent a reply {error}")
    if isinstance(error, InvalidReply):
        return ProbeFailed(Reason.GARBAGE, f"{name} {_GARBAGE}")
    return _explain_disconnect(error, name, hint).error


def _explain_error_reply(error: ErrorReply, name: str) -> Refused:
    reply = clean(str(error))
    text = str(error).removeprefix("ERR ").removeprefix("NOPERM ")
    if re.match("unknown (sub)?command", text, re.IGNORECASE):
        sentence = f"{name} has renamed or lacks a command that this level needs ({clean(text)}); set a lower level"
        return Refused(Failure(Reason.LOCAL, sentence, Cause.NOT_SUPPORTED), error.code, text)
    for pattern, reason, sentence in _FAILURE_PATTERNS:
        if re.search(pattern, reply, re.IGNORECASE):
            return Refused(Failure(reason, f"{name} {sentence.format(detail=clean(text))}"), error.code, text)
    return Refused(Failure(Reason.FAILED, f"{name} returned an error: {reply}"), error.code, text)


def _explain_disconnect(error: Exception, name: str, hint: str) -> Failure:
    if isinstance(error, ssl.SSLError):  # its errno is not one of the operating system
        return explain_handshake(error.reason, name)
    if isinstance(error, OSError) and error.errno is not None:
        failure = explain_os_error(error, name)
        return replace(failure, sentence=failure.sentence + hint) if failure.reason is Reason.CLOSED else failure
    return Failure(Reason.CLOSED, f"{name} closed the connection unexpectedly{hint}")
