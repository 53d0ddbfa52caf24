"""HTTP client for a cluster of coordinator servers, with timeouts, failover between addresses and readable errors.

A request is retried within its timeout only when that is harmless: at another address if nothing was sent or the server reports that it did
nothing, and after any failure if the request is idempotent. A transaction with an unknown outcome is never sent twice. The HTTP library
would repeat a PUT whose connection drops, so its second connection is refused.

An address that fails moves to the end of the list, so a hanging one costs a single timeout. An unresponsive address is skipped while others
respond, even if they only report that the cluster has no leader, so a dead host does not hide the new leader.

The client never uses a proxy from the environment, follows a redirect or puts a token in a message.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from abc import ABC, abstractmethod
from functools import partial
from types import SimpleNamespace
from typing import ClassVar

import aiohttp
from yarl import URL

from agent.toolkit.clients.cluster_request import PARSE_ERRORS, Request, Response, RetryPolicy
from agent.toolkit.clients.http_session import fetch, open_session
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import Instant, remaining_s
from agent.toolkit.resolver import FallbackResolver
from agent.toolkit.text import size_text
from agent.toolkit.waiting import cancel_and_wait

MAX_RESPONSE_BYTES = 64 << 20
MIN_ATTEMPT_TIMEOUT_S = 0.5
"""The minimum timeout of a read at one address, if that much time is left. With many addresses, a slow server would always time out."""
DNS_TIMEOUT_S = 0.3
"""The timeout for resolving a name whose last address is cached. The lookup counts against the request's own timeout."""
MAX_ERROR_LENGTH = 200
PROBE_INTERVAL_S = 0.5
"""The timeout of a probe of an unresponsive address, and the interval between probes."""
TLS_RETRY_S = 2.0
"""How long a failed handshake stands. Repeating it for every request would take the CPU time that failsafe mode needs."""
TRANSPORT_ERRORS = (aiohttp.ClientError, OSError, TimeoutError, ValueError)


class NotExecuted(CoordinationError):
    """The request was not sent or not executed, so it can always be retried at another address."""


class AccessDenied(CoordinationRefused):
    """This address denies the request, but another may allow it. In Consul, a session belongs to the node that is used."""


class OutcomeUnknown(CoordinationError):
    """The request was sent, but no response shows whether it was executed."""


class _Attempt:
    """One attempt to send a request to one address. Nothing has been sent until it is connected."""

    def __init__(self, repeat: RetryPolicy, limit: asyncio.Timeout, extension_s: float) -> None:
        self.connected = False
        self._repeat = repeat
        self._limit = limit
        self._extension_s = extension_s

    def prevent_resend(self) -> None:
        """Raise ConnectionResetError if the HTTP library opens a second connection for a request that must not be repeated."""
        if self.connected and self._repeat is RetryPolicy.NEVER:
            raise ConnectionResetError("the connection was closed before a response arrived")

    def on_connected(self) -> None:
        """Mark the attempt as connected. A request that cannot be retried elsewhere now gets all of the remaining time."""
        deadline = self._limit.when()
        if not self.connected and deadline is not None and not self._limit.expired():
            self._limit.reschedule(deadline + self._extension_s)
        self.connected = True


class Addresses:
    """The order in which addresses are tried: a working one stays first, then those that failed, then the unresponsive ones."""

    def __init__(self, urls: tuple[str, ...]) -> None:
        self._urls = list(urls)
        self.unresponsive: set[str] = set()
        """The addresses that gave no response at all to their last request."""

    @property
    def in_order(self) -> tuple[str, ...]:
        return tuple(sorted(self._urls, key=self.unresponsive.__contains__))

    def move_to_end(self, url: str) -> None:
        """Move the address to the end of the list. The next address is then tried first until it also fails."""
        self._urls.remove(url)
        self._urls.append(url)

    def next_after(self, tried: list[str], *, was_denied: bool = False) -> str | None:
        """Return the address to try after those in `tried` have failed, or None if no other is worth trying.

        An address that is marked as unresponsive is returned only if all addresses in `tried` are also marked so, or if the last address
        denied access (`was_denied`).
        """
        untried = next((url for url in self.in_order if url not in tried), None)
        should_skip = untried in self.unresponsive and not was_denied and not self.unresponsive.issuperset(tried)
        return None if should_skip else untried


class ClusterClient(ABC):
    """Connections to the servers of one cluster. Create it in the event loop that uses it. Calls raise `CoordinationError`."""

    title: ClassVar[str]
    """The coordinator's name in messages."""
    probe: ClassVar[Request[str]]
    """A request that a server answers by itself, without credentials."""
    server_name_hint: ClassVar[str] = ""

    def __init__(self, urls: tuple[str, ...], tls: ssl.SSLContext | None, clock: Clock) -> None:
        self.addresses = Addresses(urls)
        self._clock = clock
        resolver = FallbackResolver(DNS_TIMEOUT_S)  # so that a DNS outage does not end a lease
        self._connect = partial(open_session, tls, resolve=resolver.resolve, cache_names=True, trace=_trace_config())
        self._reads = self._connect()
        self._writes = self._connect()
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._suspended: dict[str, tuple[str, Instant]] = {}

    def suspend(self, url: str, error: str, for_s: float) -> None:
        """Send nothing to the address for this time. Each attempt fails with `error` instead."""
        self._suspended[url] = error, self._clock.now().after(for_s)

    @abstractmethod
    def _headers[T](self, request: Request[T]) -> dict[str, str]:
        """Return the credentials and any other headers that the server needs for this request."""

    @abstractmethod
    def _raise_for_error(self, url: str, response: Response) -> None:
        """Raise the error that the response represents, if any. Its type determines whether another address is tried."""

    async def send[T](self, request: Request[T], timeout_s: float) -> T:
        """Send the request, and return the parsed response of the first address that answers within `timeout_s`."""
        session = self._reads if request.repeat is RetryPolicy.SAFE else self._writes
        return await self._send(session, request, timeout_s)

    async def close(self) -> None:
        """Close all connections."""
        await cancel_and_wait(*self._probes.values())
        await self._reads.close()
        await self._writes.close()

    async def _send[T](self, session: aiohttp.ClientSession, request: Request[T], timeout_s: float, max_addresses: int | None = None) -> T:
        deadline = self._clock.now().after(timeout_s)
        max_attempts = max_addresses or len(self.addresses.in_order)
        tried = list[str]()
        url = self.addresses.next_after(tried)
        while url is not None:
            tried.append(url)
            try:
                return await self._send_to(session, url, request, deadline, 1 + max_attempts - len(tried))
            except (NotExecuted, AccessDenied, OutcomeUnknown) as error:
                self.addresses.move_to_end(url)
                can_retry = not isinstance(error, OutcomeUnknown) or request.repeat is RetryPolicy.SAFE
                was_denied = isinstance(error, AccessDenied)
                url = self.addresses.next_after(tried, was_denied=was_denied) if can_retry and len(tried) < max_attempts else None
                if url is None or remaining_s(deadline, self._clock.now()) <= 0:
                    raise (CoordinationRefused if was_denied else CoordinationError)(str(error)) from error
        raise CoordinationError(f"no address of {self.title} is configured")

    async def _send_to[T](self, session: aiohttp.ClientSession, url: str, request: Request[T], deadline: Instant, attempts_left: int) -> T:
        """Send the request to one address, with its share of the remaining time as the timeout.

        A request that must not be repeated gets all of the remaining time once it is connected.
        """
        if url in self._suspended and remaining_s(self._suspended[url][1], self._clock.now()) > 0:
            raise NotExecuted(self._suspended[url][0])
        left_s = remaining_s(deadline, self._clock.now())
        attempt_timeout_s = (
            left_s / attempts_left
            if request.repeat is RetryPolicy.NEVER
            else max(left_s / attempts_left, min(left_s, MIN_ATTEMPT_TIMEOUT_S))
        )
        attempt: _Attempt | None = None
        try:
            async with asyncio.timeout(attempt_timeout_s) as limit:
                attempt = _Attempt(request.repeat, limit, 0.0 if request.repeat is RetryPolicy.SAFE else left_s - attempt_timeout_s)
                response = await self._exchange(session, url, request, attempt)
        except TRANSPORT_ERRORS as error:
            sent = attempt is not None and attempt.connected
            waited_s = left_s if sent and request.repeat is RetryPolicy.NEVER else attempt_timeout_s
            failure = self._transport_error(url, error, waited_s, sent=sent)
            if isinstance(error, aiohttp.ClientSSLError) or "ALERT" in (getattr(error.__cause__, "reason", None) or ""):
                self.suspend(url, str(failure), TLS_RETRY_S)
            else:
                self._mark_unresponsive(url)
            raise failure from error
        self.addresses.unresponsive.discard(url)
        self._raise_for_error(url, response)
        try:
            return request.parse(response)
        except PARSE_ERRORS as error:
            problem = f"the response (HTTP {response.status}) is not a valid {self.title} response"
            raise OutcomeUnknown(f"{self.title} at {url}: {problem}") from error

    def _transport_error(self, url: str, error: Exception, waited_s: float, *, sent: bool) -> NotExecuted | OutcomeUnknown:
        if isinstance(error, TimeoutError):
            problem = f"no {'response' if sent else 'connection'} within {waited_s:.3g} s"
        elif isinstance(error, aiohttp.ClientConnectorCertificateError) and "certificate is not valid for" in str(error):
            problem = f"the certificate does not match the address; set tls_server_name{self.server_name_hint}"
        elif isinstance(error, aiohttp.ClientConnectorError):
            problem = f"cannot connect ({error.os_error.strerror or error.os_error})"
        else:
            problem = f"{error}" or type(error).__name__
        return (OutcomeUnknown if sent else NotExecuted)(f"{self.title} at {url}: {problem[:MAX_ERROR_LENGTH]}")

    def _mark_unresponsive(self, url: str) -> None:
        """Skip the address until it responds again, and start probing it in the background."""
        self.addresses.unresponsive.add(url)
        if url not in self._probes and len(self.addresses.in_order) > 1 and not self._reads.closed:
            self._probes[url] = asyncio.create_task(self._probe_until_up(url), name=f"probe {url}")

    async def _probe_until_up(self, url: str) -> None:
        try:
            while url in self.addresses.unresponsive:
                with contextlib.suppress(*TRANSPORT_ERRORS, CoordinationError):
                    with contextlib.suppress(aiohttp.ClientSSLError):  # that is a response too
                        async with asyncio.timeout(PROBE_INTERVAL_S) as limit:
                            await self._exchange(self._reads, url, self.probe, _Attempt(RetryPolicy.SAFE, limit, 0.0))
                    break
                await asyncio.sleep(PROBE_INTERVAL_S)
            self.addresses.unresponsive.discard(url)
        finally:
            del self._probes[url]

    async def _exchange[T](self, session: aiohttp.ClientSession, url: str, request: Request[T], attempt: _Attempt) -> Response:
        response = await fetch(
            session,
            request.method,
            URL(url + request.path, encoded=True),
            MAX_RESPONSE_BYTES + 1,
            data=request.body or None,
            headers={"Content-Type": "application/json"} | self._headers(request),
            auto_decompress=True,
            trace_request_ctx=attempt,
        )
        if len(response.body) > MAX_RESPONSE_BYTES:
            raise ValueError(f"the response is larger than {size_text(MAX_RESPONSE_BYTES)}")
        return Response(response.status, response.headers, response.body.decode("utf-8"))


def _trace_config() -> aiohttp.TraceConfig:
    trace: aiohttp.TraceConfig = aiohttp.TraceConfig()
    trace.on_connection_create_start.append(_on_connecting)
    trace.on_connection_create_end.append(_on_connected)
    trace.on_connection_reuseconn.append(_on_reused)
    return trace


async def _on_connecting(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.prevent_resend()


async def _on_reused(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.prevent_resend()
    context.trace_request_ctx.on_connected()


async def _on_connected(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.on_connected()
