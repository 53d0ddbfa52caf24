"""The Redis client of the checks. quorate opens the connection (with the usual name resolution, TLS and deadlines) and classifies failures.

redis-py would resolve names in the loop's thread pool and retry by its own rules, so it is used only to authenticate and to speak the
protocol over a connection that is handed to it. Messages never contain a password.
"""

from __future__ import annotations

import asyncio
import re
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlsplit

from pydantic import SecretStr
from redis.asyncio.connection import AbstractConnection
from redis.asyncio.retry import Retry
from redis.backoff import NoBackoff
from redis.exceptions import (
    AskError,
    BusyLoadingError,
    ClusterCrossSlotError,
    InvalidResponse,
    MasterDownError,
    NoPermissionError,
    OutOfMemoryError,
    ReadOnlyError,
    RedisError,
    ResponseError,
)
from redis.exceptions import ConnectionError as RedisConnectionError

from agent.toolkit.words import clean
from checks.findings import Cause
from checks.network import RESOLVER, Failure, ProbeFailed, Progress, Reason, Resolver, abort, explain_os_error
from checks.tls_trust import explain_certificate, explain_handshake

DEFAULT_PORT = 6379
SCHEMES = {"redis": False, "valkey": False, "rediss": True, "valkeys": True}
"""Of addresses, and whether they mean TLS."""
_WRONG_URL = "expected a URL such as redis://127.0.0.1:6379/0, rediss://redis.example.test or unix:///run/redis/redis.sock"
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


@dataclass(frozen=True, slots=True)
class Target:
    """The address of one server. `name` identifies it in messages."""

    name: str
    host: str
    port: int = DEFAULT_PORT
    socket: str | None = None
    tls: bool = False
    db: int = 0


@dataclass(frozen=True, slots=True)
class Login:
    """The credentials. Without a password, AUTH is not sent."""

    user: str | None = None
    password: SecretStr | None = None


def parse_url(url: str) -> Target:
    """The target of a `redis://`, `rediss://` or `unix://` address. ValueError says what is wrong without repeating it."""
    try:
        parts = urlsplit(url)
        port = parts.port or DEFAULT_PORT
    except ValueError:
        raise ValueError(_WRONG_URL) from None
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
        raise ValueError(_WRONG_URL)
    return network_target(parts.hostname, port, tls=SCHEMES[parts.scheme], db=int(number))


def network_target(host: str, port: int, *, tls: bool, db: int) -> Target:
    """The target at a host and a port."""
    return Target(f"Redis at [{host}]:{port}" if ":" in host else f"Redis at {host}:{port}", host, port, None, tls, db)


_CAUSES = {
    "MASTERDOWN": Cause.REPLICATION_BROKEN,
    "MISCONF": Cause.PERSISTENCE_FAILED,
    "NOPERM": Cause.PERMISSION_DENIED,
    "NOREPLICAS": Cause.TOO_FEW_STANDBYS,
    "OOM": Cause.OUT_OF_MEMORY,
}
"""By the first word of an error reply."""


class Refused(ProbeFailed):
    """The server replied with an error. `code` is its first word, such as MISCONF, or ERR if it has none; `words` is the full text."""

    def __init__(self, failure: Failure, code: str, words: str = "") -> None:
        super().__init__(failure.reason, failure.sentence, _CAUSES.get(code))
        self.code = code
        self.words = words


class Session:
    """One connection of one run."""

    def __init__(self, link: AbstractConnection, reader: BoundedReader, name: str, hint: str = "") -> None:
        self._link = link
        self._reader = reader
        self._hint = hint
        self.name = name

    async def ask(self, *command: str | int) -> str:
        """The answer to one command, a text or a number, as text. Raises ProbeFailed; the caller keeps the deadline."""
        self._reader.begin()
        try:
            await self._link.send_command(*command, check_health=False)
            answer = await self._link.read_response(disable_decoding=True)
        except (RedisError, *_NONSENSE) as error:
            raise explain(error, self.name, self._hint) from None
        if isinstance(answer, int):
            return str(answer)
        if not isinstance(answer, bytes):
            raise ProbeFailed(Reason.GARBAGE, f"{self.name} {_GARBAGE}")
        return answer.decode("utf-8", "replace")

    async def ask_together(self, *commands: tuple[str, ...]) -> list[object]:
        """The answers to commands that are sent at once, in their order: text, numbers, lists; an error answer is a Refused among them."""
        self._reader.begin()
        try:
            await self._link.send_packed_command(self._link.pack_commands(commands), check_health=False)
            return [await self._answer() for _ in commands]
        except (RedisError, *_NONSENSE) as error:
            raise explain(error, self.name, self._hint) from None

    async def _answer(self) -> object:
        try:
            return _as_text(await self._link.read_response(disable_decoding=True))
        except ResponseError as error:
            refused = explain(error, self.name, self._hint)
            if not isinstance(refused, Refused):
                raise
            return refused

    async def hear(self) -> object:
        """The next message on a connection that has subscribed; waits for it without an end. Raises ProbeFailed."""
        self._reader.begin()
        try:
            return _as_text(await self._link.read_response(disable_decoding=True))
        except (RedisError, *_NONSENSE) as error:
            raise explain(error, self.name, self._hint) from None


def _as_text(answer: object) -> object:
    if isinstance(answer, list):
        return [_as_text(each) for each in answer]
    return answer.decode("utf-8", "replace") if isinstance(answer, bytes) else answer


@asynccontextmanager
async def connected(
    target: Target, login: Login, context: ssl.SSLContext | None, progress: Progress, resolver: Resolver = RESOLVER
) -> AsyncIterator[Session]:
    """A connection, logged in, closed at the end whatever happens. Raises ProbeFailed or OSError; the caller keeps the deadline."""
    reader, writer = await _open(target, context, progress, resolver)
    progress.awaits = "Redis" if context is None else ""
    answers = bounded(reader)
    link = _Link(reader, writer, target, login, progress)
    hint = " (it may require a client certificate)" if context is not None else ""
    try:
        progress.enter("logging in" if login.password is not None else "selecting the database" if target.db else "connected")
        try:
            await link.connect()  # type: ignore[no-untyped-call]  # redis-py gives it no types
        except (RedisError, *_NONSENSE) as error:
            raise explain(error, target.name, hint) from None
        yield Session(link, answers, target.name, hint)
    finally:
        await link.disconnect(nowait=True)
        abort(writer.transport)


async def _open(target: Target, context: ssl.SSLContext | None, progress: Progress, resolver: Resolver) -> Streams:
    if target.socket is not None:
        progress.enter(f"connecting to {target.socket}")
        return await asyncio.open_unix_connection(target.socket)
    progress.enter("resolving the host name", ours=Reason.UNRESOLVED)
    addresses = await resolver.resolve(target.host)
    for address in addresses[:-1]:
        # A name with several addresses (localhost): the next one is worth a try only when nobody listens at this one.
        try:
            return await _open_at(address, target, context, progress)
        except OSError as error:
            progress.log.add(f"{address}: {clean(error.strerror or 'no response')}")
    return await _open_at(addresses[-1], target, context, progress)


async def _open_at(address: str, target: Target, context: ssl.SSLContext | None, progress: Progress) -> Streams:
    progress.enter(f"connecting {'' if context is None else 'over TLS '}to {address} port {target.port}")
    if context is None:
        return await asyncio.open_connection(address, target.port)
    try:
        return await asyncio.open_connection(address, target.port, ssl=context, server_hostname=target.host)
    except ssl.SSLCertVerificationError as error:
        raise explain_certificate(error, target.name).error from None
    except ssl.SSLError as error:
        raise explain_handshake(error.reason, target.name).error from None


class _Link(AbstractConnection):
    """redis-py's connection over streams that are open already. It never connects anew: who lost it opens another."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, target: Target, login: Login, progress: Progress
    ) -> None:
        self._streams = (reader, writer)
        self._progress = progress
        self._name = target.name
        super().__init__(
            db=target.db,
            username=login.user,
            password=None if login.password is None else login.password.get_secret_value(),
            socket_timeout=None,
            socket_connect_timeout=None,
            retry=Retry(NoBackoff(), 0),
            protocol=2,
        )
        self.driver_info = self.lib_name = self.lib_version = None  # what it would tell of itself; redis-py before 7.2 knows the last two

    async def _connect(self) -> None:
        self._reader, self._writer = self._streams

    async def read_response(self, *words: Any, **options: Any) -> Any:
        answer = await super().read_response(*words, **options)
        self._progress.awaits = ""
        return answer

    def _host_error(self) -> str:
        return self._name

    def repr_pieces(self) -> list[tuple[str, str | int]]:
        return [("name", self._name)]


# ------------------------------------------------------------------ what failures mean

_NONSENSE = (ValueError, TypeError, AttributeError, RecursionError, EOFError, asyncio.LimitOverrunError)
"""What the protocol's parser raises on bytes that are none of it."""
_GARBAGE = "did not send a valid Redis response"
_TEXTS: tuple[tuple[str, Reason, str], ...] = (
    (r"^LOADING", Reason.STARTING, "is loading its dataset and cannot serve requests yet"),
    (r"^NOAUTH|authentication required", Reason.LOGIN, "requires a password"),
    (r"^WRONGPASS|invalid password|invalid username", Reason.LOGIN, "rejected the login: wrong user or password"),
    (
        r"without any password|no password is set",
        Reason.LOGIN,
        "rejected the login: the server has no password, but one is configured in quorate",
    ),
    (r"^NOPERM", Reason.LOGIN, "denied the command to this user: {words}"),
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
"""The server's own words, first match wins. `{words}`: what was said."""
_CODES: dict[type[RedisError], str] = {
    AskError: "MOVED",
    BusyLoadingError: "LOADING",
    ClusterCrossSlotError: "CROSSSLOT",
    MasterDownError: "MASTERDOWN",
    NoPermissionError: "NOPERM",
    OutOfMemoryError: "OOM",
    ReadOnlyError: "READONLY",
}


def explain(error: Exception, name: str, hint: str = "") -> ProbeFailed:
    """What an error of the client means; `hint`: why it may have hung up. An error answer of the server becomes Refused."""
    if isinstance(error, AnswerTooLong):
        return ProbeFailed(Reason.GARBAGE, f"{name} {error}")
    if not isinstance(error, RedisError) or isinstance(error, InvalidResponse):
        return ProbeFailed(Reason.GARBAGE, f"{name} {_GARBAGE}")
    said = " ".join(filter(None, (_code_of(error), clean(str(error)))))
    for pattern, reason, sentence in _TEXTS:
        if re.search(pattern, said, re.IGNORECASE):
            return Refused(Failure(reason, f"{name} {sentence.format(words=clean(str(error)))}"), said.partition(" ")[0], str(error))
    if isinstance(error, RedisConnectionError):
        return _explain_break(error, name, hint).error
    return Refused(Failure(Reason.FAILED, f"{name} returned an error: {said}"), said.partition(" ")[0], str(error))


def _code_of(error: RedisError) -> str | None:
    """The answer's first word, where redis-py takes it off the text; before 7.2 only the kind of error still tells it."""
    said: str | None = getattr(error, "status_code", None)
    return said or next((code for kind, code in _CODES.items() if isinstance(error, kind)), None)


def _explain_break(error: RedisConnectionError, name: str, hint: str) -> Failure:
    cause = error.__cause__ or error.__context__
    if isinstance(cause, ssl.SSLError):  # its errno is none
        return explain_handshake(cause.reason, name)
    if isinstance(cause, OSError) and cause.errno is not None:
        failure = explain_os_error(cause, name)
        return replace(failure, sentence=failure.sentence + hint) if failure.reason is Reason.CLOSED else failure
    return Failure(Reason.CLOSED, f"{name} closed the connection unexpectedly{hint}")


MOST_BYTES = 8 << 20
"""Of one answer. The longest that is asked for, what a Sentinel says of hundreds of replicas, has less than one MiB."""


class AnswerTooLong(ValueError):
    """A reply exceeded the size limit. The text completes a message that begins with the server's name."""


class BoundedReader(asyncio.StreamReader):
    """A stream reader that fails at a size limit, even while a parser waits for an announced length. Call `begin` before each command.

    This keeps a server from exhausting the agent's memory by announcing and sending a reply of a gigabyte.
    """

    _left = MOST_BYTES

    def begin(self) -> None:
        """Another answer is to come."""
        self._left = MOST_BYTES

    async def readline(self) -> bytes:
        """A line; raises ValueError for one that ends as no Redis ends it: its client would say that the connection was closed."""
        line = await super().readline()
        if line.endswith(b"\n") and not line.endswith(b"\r\n"):
            raise ValueError("expected a line of the protocol")
        return line

    def feed_data(self, data: bytes) -> None:  # type: ignore[override]  # it is never given anything else
        self._left -= len(data)
        if self._left >= 0:
            super().feed_data(data)
        elif self.exception() is None:
            self.set_exception(AnswerTooLong(f"sent a reply larger than the limit of {MOST_BYTES >> 20} MiB"))


def bounded(reader: asyncio.StreamReader) -> BoundedReader:
    """The same reader with a limit: asyncio makes those of its connections itself."""
    reader.__class__ = BoundedReader
    assert isinstance(reader, BoundedReader)
    return reader
