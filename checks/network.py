"""Shared code for network checks: non-blocking name resolution, failure classification and one overall deadline.

A failure is the target's (refused, timed out, invalid response: UNHEALTHY), the check's own (wrong password: UNKNOWN), or in between (an
unknown name, an untrusted certificate: UNHEALTHY, but only for alerts). Messages never contain a secret.
"""

from __future__ import annotations

import asyncio
import errno
import math
import re
import socket
import struct
import time
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Annotated

from pydantic import AfterValidator

from agent.toolkit import resolver
from agent.toolkit.hosts import is_host
from agent.toolkit.text import clean
from checks.base import Check, CheckOptions, Level, Result, RunLog, Status
from checks.findings import Cause, Finding, alert_only, unhealthy, unknown

POSTGRES_SSL_REQUEST = struct.pack("!ii", 8, 80877103)
"""The SSLRequest message, which a Postgres client sends first."""


class Reason(StrEnum):
    """The cause of a failed probe. The causes in INCONCLUSIVE may be local, and do not prove that the target is down."""

    REFUSED = "refused"
    TIMEOUT = "timeout"
    UNREACHABLE = "unreachable"
    CLOSED = "closed"
    GARBAGE = "garbage"
    STARTING = "starting"
    STOPPING = "stopping"
    FULL = "full"
    FAILED = "failed"
    """The target responded with an error."""
    READ_ONLY = "read_only"
    QUERY = "query"
    """The user's own query did not finish, although the server had just responded."""
    UNRESOLVED = "unresolved"
    LOGIN = "login"
    NO_DATABASE = "no_database"
    TLS = "tls"
    TLS_CLIENT = "tls_client"
    """The check's own TLS files are unusable, or the server rejects its certificate."""
    NO_ROUTE = "no_route"
    """This host has no route to the target: its own network is down, or the route disappeared with the target's host."""
    LOCAL = "local"
    """A problem of this host or of the options, such as no free file descriptors or an unreadable file."""


ALERT_ONLY = frozenset({Reason.UNRESOLVED, Reason.NO_ROUTE, Reason.TLS, Reason.NO_DATABASE, Reason.QUERY})
"""Clients probably fail in the same way, although the target may be running.

Every failed lookup counts. Docker forwards the name of a dead container to the host's name servers, so the result may be NXDOMAIN,
SERVFAIL or a timeout.
"""
INCONCLUSIVE = ALERT_ONLY | {Reason.LOGIN, Reason.TLS_CLIENT, Reason.LOCAL}
LOGIN_REJECTIONS = frozenset({Reason.LOGIN, Reason.NO_DATABASE, Reason.TLS, Reason.TLS_CLIENT})
"""The server is running, but this client cannot log in."""
MAY_STILL_SERVE = (INCONCLUSIVE - {Reason.NO_ROUTE}) | {Reason.FULL}
"""A server that fails a probe for one of these reasons may still serve its clients, so the result is unknown.

A missing route counts as no response. If that were this host's own fault, its vote would not commit either.
"""
CAUSES = {
    Reason.REFUSED: Cause.CONNECTION_REFUSED,
    Reason.TIMEOUT: Cause.TIMEOUT,
    Reason.UNREACHABLE: Cause.HOST_UNREACHABLE,
    Reason.CLOSED: Cause.CONNECTION_CLOSED,
    Reason.GARBAGE: Cause.INVALID_RESPONSE,
    Reason.STARTING: Cause.STARTING_UP,
    Reason.STOPPING: Cause.SHUTTING_DOWN,
    Reason.FULL: Cause.CONNECTIONS_EXHAUSTED,
    Reason.FAILED: Cause.SERVER_ERROR,
    Reason.READ_ONLY: Cause.READ_ONLY,
    Reason.QUERY: Cause.TIMEOUT,
    Reason.UNRESOLVED: Cause.NAME_NOT_RESOLVED,
    Reason.LOGIN: Cause.AUTHENTICATION_FAILED,
    Reason.NO_DATABASE: Cause.DATABASE_NOT_FOUND,
    Reason.TLS: Cause.TLS_ERROR,
    Reason.TLS_CLIENT: Cause.TLS_ERROR,
    Reason.NO_ROUTE: Cause.NO_ROUTE,
    Reason.LOCAL: Cause.PROBE_FAILED,
}


@dataclass(frozen=True, slots=True)
class Failure:
    """A failed probe: its reason and a one-line message."""

    reason: Reason
    sentence: str
    cause: Cause | None = None
    """Set where it is more specific than the cause of `reason`."""

    @property
    def status(self) -> Status:
        return self.finding.status

    @property
    def is_conclusive(self) -> bool:
        """Whether the fault is certainly the target's."""
        return self.reason not in INCONCLUSIVE

    @property
    def finding(self) -> Finding:
        cause = self.cause or CAUSES[self.reason]
        if self.reason in ALERT_ONLY:
            return alert_only(cause, self.sentence)
        return unhealthy(cause, self.sentence) if self.is_conclusive else unknown(cause, self.sentence)

    @property
    def error(self) -> ProbeFailed:
        """The same failure as an exception."""
        return ProbeFailed(self.reason, self.sentence, self.cause)


class ProbeFailed(Exception):
    """Ends a probe with a failure that is already explained."""

    def __init__(self, reason: Reason, sentence: str, cause: Cause | None = None) -> None:
        super().__init__(sentence)
        self.failure = Failure(reason, sentence, cause)


_BY_ERRNO = {
    errno.ECONNREFUSED: (Reason.REFUSED, "{target} refuses connections"),
    errno.ENOENT: (Reason.REFUSED, "{target} is not listening: the socket does not exist"),
    errno.ETIMEDOUT: (Reason.TIMEOUT, "the connection to {target} timed out"),
    errno.EAGAIN: (Reason.TIMEOUT, "{target} is not accepting connections: its listen queue is full"),
    errno.EHOSTUNREACH: (Reason.UNREACHABLE, "{target} is unreachable: no route to host"),
    errno.EHOSTDOWN: (Reason.UNREACHABLE, "{target} is unreachable: the host is down"),
    errno.ECONNRESET: (Reason.CLOSED, "{target} closed the connection unexpectedly"),
    errno.ECONNABORTED: (Reason.CLOSED, "{target} closed the connection unexpectedly"),
    errno.EPIPE: (Reason.CLOSED, "{target} closed the connection unexpectedly"),
    errno.ENETUNREACH: (Reason.NO_ROUTE, "this host has no route to {target}"),
    errno.ENETDOWN: (Reason.NO_ROUTE, "this host's network is down"),
    errno.EMFILE: (Reason.LOCAL, "cannot connect to {target}: this process has run out of file descriptors"),
    errno.ENFILE: (Reason.LOCAL, "cannot connect to {target}: this host has run out of file descriptors"),
    errno.EADDRNOTAVAIL: (Reason.LOCAL, "cannot connect to {target}: this host has no free local address or port"),
    errno.EACCES: (Reason.LOCAL, "cannot connect to {target}: permission denied on this host"),
    errno.EPERM: (Reason.LOCAL, "cannot connect to {target}: permission denied on this host"),
}


_ERRNO_BY_TYPE = ((TimeoutError, errno.ETIMEDOUT), (ConnectionError, errno.ECONNRESET))
"""The errno to assume for an error without one. asyncio raises some itself, as when a connection ends during the TLS handshake."""


def explain_os_error(error: OSError, target: str) -> Failure:
    """Convert a socket error into a classified failure of `target`."""
    if isinstance(error, resolver.UnresolvedName):
        return Failure(Reason.UNRESOLVED, str(error))
    if isinstance(error, socket.gaierror):
        return Failure(Reason.UNRESOLVED, f"the name of {target} cannot be resolved: {error.strerror}")
    error_number = error.errno if error.errno is not None else next((code for kind, code in _ERRNO_BY_TYPE if isinstance(error, kind)), 0)
    reason, template = _BY_ERRNO.get(
        error_number, (Reason.LOCAL, "cannot connect to {target}: " + clean(error.strerror or type(error).__name__))
    )
    return Failure(reason, template.format(target=target))


@dataclass(slots=True)
class Progress:
    """The current step of a probe. The step in which the deadline passes determines whether the failure is local or the target's."""

    log: RunLog
    step: str = "start"
    local_reason: Reason | None = None
    awaited_protocol: str = ""
    """The protocol whose first response is awaited: the connection is established, but nothing has been received yet."""
    started: float = field(default_factory=time.monotonic)
    timeout_s: float = math.inf
    """The timeout of the whole probe, for code that passes it on."""
    trigger_status: Status | None = None
    """It becomes `Result.trigger_status`, even if a later step fails or hangs."""
    login_warnings: list[tuple[str, str]] = field(default_factory=list)
    """The code and the message of each warning that the server sent during the login."""

    def enter(self, step: str, *, local_reason: Reason | None = None) -> None:
        """Begin a new step. With `local_reason`, a deadline that passes during it is a local failure with that reason."""
        self.step = step
        self.local_reason = local_reason
        self.log.add(f"{self.elapsed_s:.3f} s: {step}")

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self.started

    @property
    def remaining_s(self) -> float:
        return self.timeout_s - self.elapsed_s


async def run_probe(target: str, timeout_s: float, progress: Progress, probe: Awaitable[Result]) -> Result:
    """Await `probe` and return its result. A failure or a timeout becomes a result too; only cancellation is raised."""
    outcome = await attempt(target, timeout_s, progress, probe)
    result = outcome.finding.result() if isinstance(outcome, Failure) else outcome
    latency_s = progress.elapsed_s
    progress.log.add(f"{latency_s:.3f} s: {result.status}: {result.sentence}")
    return replace(result, latency_s=latency_s, log=tuple(progress.log.lines), trigger_status=progress.trigger_status)


async def attempt[T](target: str, timeout_s: float, progress: Progress, probe: Awaitable[T], *, spent_s: float = 0.0) -> T | Failure:
    """Await `probe`, which may be one of several, and return its value or its failure. Only cancellation is raised.

    `spent_s` is the part of the timeout that earlier probes have used.
    """
    try:
        async with asyncio.timeout(timeout_s - spent_s) as deadline:
            return await probe
    except ProbeFailed as probe_error:
        return _clarify_early_close(probe_error.failure, target, progress)
    except OSError as error:
        is_past_deadline = isinstance(error, TimeoutError) and deadline.expired()
        failure = timeout_failure(target, timeout_s, progress) if is_past_deadline else explain_os_error(error, target)
        return _clarify_early_close(failure, target, progress)
    except Exception as error:  # noqa: BLE001 - a check never raises; an unexpected error is reported as internal
        progress.log.error = error
        return Failure(Reason.LOCAL, f"the check of {target} failed with an internal error ({type(error).__name__})", Cause.INTERNAL_ERROR)


async def unless_untestable[T](part: Awaitable[T]) -> T | Finding:
    """Await one part of a probe. If it cannot be tested, as for lack of a privilege, return that finding so that the others still run."""
    try:
        return await part
    except ProbeFailed as error:
        if error.failure.status is not Status.UNKNOWN:
            raise
        return error.failure.finding


class TargetCheck[OptionsT: CheckOptions](Check[OptionsT]):
    """A check that repeatedly probes one target, named `target` in messages. Subclasses implement `_probe_target`."""

    def __init__(self, level: Level, options: OptionsT, target: str) -> None:
        super().__init__(level, options)
        self._target_name = target

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        progress = Progress(log, timeout_s=timeout_s)
        return await run_probe(self._target_name, timeout_s, progress, self._probe_target(progress))

    @abstractmethod
    async def _probe_target(self, progress: Progress) -> Result:
        """Probe the target once. Raises ProbeFailed. This base class enforces the deadline."""


def _clarify_early_close(failure: Failure, target: str, progress: Progress) -> Failure:
    """Reword a closed connection if the target closed it before it sent any response."""
    if failure.reason is not Reason.CLOSED or not progress.awaited_protocol:
        return failure
    return Failure(Reason.CLOSED, f"{target} closed the connection without sending any {progress.awaited_protocol} response")


def timeout_failure(target: str, timeout_s: float, progress: Progress) -> Failure:
    """Return the failure for a deadline that passed during the current step of `progress`."""
    if progress.local_reason is Reason.UNRESOLVED:
        return Failure(
            Reason.UNRESOLVED, f"the name of {target} was not resolved within {timeout_s:g} s: the name service is not responding"
        )
    if progress.local_reason is Reason.LOCAL:
        return Failure(Reason.LOCAL, f"{target} could not be probed: {progress.step} took longer than {timeout_s:g} s")
    symptom = "accepted the connection but did not respond" if progress.awaited_protocol else "did not respond"
    return Failure(progress.local_reason or Reason.TIMEOUT, f"{target} {symptom} within {timeout_s:g} s ({progress.step})")


def split_address(address: str) -> tuple[str, int]:
    """Return the host and port of `host:port` or `[v6]:port`. Raises ValueError with the expected format."""
    host, _, port = address.rpartition(":")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        host = ""
    if not is_host(host) or not (port.isascii() and port.isdigit()) or not 1 <= int(port) <= 65535:
        raise ValueError("expected HOST:PORT, such as 192.0.2.1:443, db.example.test:5432 or [2001:db8::1]:443")
    return host, int(port)


def join_some(items: Iterable[str], separator: str = ", ", limit: int = 5) -> str:
    """Join the first `limit` items that a target reported, and add how many more there are."""
    cleaned = tuple(clean(item) for item in items)
    more = len(cleaned) - limit
    return separator.join(cleaned[:limit]) + (f"{separator}and {more} more" if more > 0 else "")


def validated_by[T](parse: Callable[[T], object]) -> AfterValidator:
    """Return a validator that checks an option with `parse`, which raises ValueError, and keeps the value as it was written."""

    def keep(value: T) -> T:
        parse(value)
        return value

    return AfterValidator(keep)


HostPort = Annotated[str, validated_by(split_address)]
"""A HOST:PORT option. It is validated with split_address and kept as it was written."""


def parse_host(value: str) -> str:
    """Return the host of `HOST` or `[IPV6]`. Raises ValueError with the expected format; a port belongs in its own key."""
    host = value[1:-1] if value.startswith("[") and value.endswith("]") else value
    if is_host(host):
        return host
    if re.fullmatch(r"[0-9]+(\.[0-9]+){3}", host, re.ASCII):
        raise ValueError("expected an IPv4 address (four numbers from 0 to 255) or a host name")
    raise ValueError("expected a host without a port, such as 192.0.2.1 or db.example.test; the port has its own key")


class Resolver:
    """Resolves names for a probe. The caller enforces the deadline."""

    async def resolve(self, host: str) -> list[str]:
        """Return the addresses of `host`, at least one. Raises ProbeFailed(UNRESOLVED)."""
        try:
            return await self._addresses_of(host)
        except resolver.UnresolvedName as error:
            raise ProbeFailed(Reason.UNRESOLVED, str(error)) from None

    async def _addresses_of(self, host: str) -> list[str]:
        return await resolver.RESOLVER.resolve(host)


RESOLVER = Resolver()
LAST_KNOWN = resolver.FallbackResolver(timeout_s=0.1)
"""The addresses of primaries, whose names may disappear when their hosts fail. It waits half as long as the shortest probe lasts."""


class LastKnownResolver(Resolver):
    """The resolver for one probe of a primary. If the name no longer resolves, it returns the last known addresses."""

    def __init__(self) -> None:
        self._is_current = True

    async def _addresses_of(self, host: str) -> list[str]:
        addresses, self._is_current = await LAST_KNOWN.resolve_with_status(host)
        return addresses

    def qualify(self, sentence: str) -> tuple[bool | None, str]:
        """Return the final result and message for a probe that found the server writable.

        The result is True if the host name still resolves. Otherwise it is None (unknown), because the probe used the last known address,
        which may now belong to another server.
        """
        if self._is_current:
            return True, sentence
        return None, f"{sentence}, but its name no longer resolves, so its last known address may now belong to another server"
