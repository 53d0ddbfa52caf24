"""HTTP client for Consul, with timeouts, failover between addresses and readable errors. No other module sends HTTP to the coordinator.

A request is retried within its timeout only when that is harmless: at another address if nothing was sent or Consul reports that it did
nothing, and after any failure if the request is idempotent. A transaction with an unknown outcome is never sent twice. The HTTP library
would repeat a PUT whose connection drops, so its second connection is refused.

An address that fails moves to the end of the list, so a hanging one costs a single timeout. An unresponsive address is skipped while others
respond, even if they only report that Consul has no leader, so a dead host does not hide the new Consul leader.

The client never uses a proxy from the environment, follows a redirect or puts the token in a message.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from types import SimpleNamespace
from typing import TypeVar

import aiohttp
from yarl import URL

from agent.coordination.consul.access import Access
from agent.coordination.consul.requests import NO_ANSWER_OF_CONSUL, ConsulResponse, Repeat, Request, current_leader
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.http_session import open_session, read_body
from agent.toolkit.instant import Instant, remaining_s
from agent.toolkit.names import LastKnown
from agent.toolkit.words import size_text

MAX_ANSWER_BYTES = 64 << 20
LEAST_SHARE_S = 0.5
"""The minimum timeout of a read at one address, if that much time is left. With many addresses, a slow Consul would always time out."""
LOOKUP_S = 0.3
"""The timeout for resolving a name whose last address is cached. The lookup counts against the request's own timeout."""
LONGEST_QUOTE = 200
KNOCK_S = 0.5
"""The timeout of a probe of an unresponsive address, and the interval between probes."""
_NO_ANSWER = (aiohttp.ClientError, OSError, TimeoutError, ValueError)
_NOTHING_WAS_DONE = (
    "No cluster leader",
    "Raft leader not found in server lookup mapping",
    "No known Consul servers",
    "rpc error getting client",
    "rate limit exceeded",
)
"""Error messages with which Consul reports that it did not execute a request, so another server can be tried."""
_NOT_ALLOWED = frozenset({401, 403})
_JUDGED_BY_READER = frozenset({404, 409})

T = TypeVar("T")


class _Nothing(CoordinationError):
    """The request was not sent or not executed, so it can always be retried at another address."""


class _Denied(CoordinationRefused):
    """This address denies the request for this token. Another may allow it, because a session belongs to the Consul node that is used."""


class _Unknown(CoordinationError):
    """The request was sent, but no response shows whether it was executed."""


class _Flight:
    """One attempt to send a request to one address. Nothing has been sent until it is connected."""

    def __init__(self, repeat: Repeat, limit: asyncio.Timeout, more_s: float) -> None:
        self.connected = False
        self._repeat = repeat
        self._limit = limit
        self._more_s = more_s

    def refuse_to_send_again(self) -> None:
        """Raise ConnectionResetError if the HTTP library opens a second connection for a request that must not be repeated."""
        if self.connected and self._repeat is Repeat.NEVER:
            raise ConnectionResetError("the connection was closed before a response arrived")

    def note_connected(self) -> None:
        """Mark the attempt as connected. A request that cannot be retried elsewhere now gets all of the remaining time."""
        ends = self._limit.when()
        if not self.connected and ends is not None and not self._limit.expired():
            self._limit.reschedule(ends + self._more_s)
        self.connected = True


class Addresses:
    """The order in which addresses are tried: a working one stays first, then those that failed, then the unresponsive ones."""

    def __init__(self, urls: tuple[str, ...]) -> None:
        self._urls = list(urls)
        self.silent: set[str] = set()
        """The addresses that gave no response at all to their last request."""

    @property
    def in_order(self) -> tuple[str, ...]:
        return tuple(sorted(self._urls, key=self.silent.__contains__))

    def failed(self, url: str) -> None:
        """Move the address to the end of the list. The next address is then tried first until it also fails."""
        self._urls.remove(url)
        self._urls.append(url)

    def next_after(self, asked: list[str], *, was_denied: bool = False) -> str | None:
        """Return the address to try after those in `tried` have failed, or None if no other is worth trying.

        An unresponsive address is tried only if all tried addresses are unresponsive too, or if the last one denied access.
        """
        left = next((url for url in self.in_order if url not in asked), None)
        is_no_use = left in self.silent and not was_denied and not self.silent.issuperset(asked)
        return None if is_no_use else left


class ConsulClient:
    """Connections to the servers of one Consul cluster. Create it in the event loop that uses it. Calls raise `CoordinationError`."""

    def __init__(self, urls: tuple[str, ...], access: Access, clock: Clock) -> None:
        self.addresses = Addresses(urls)
        self._access = access
        self._clock = clock
        names = LastKnown(LOOKUP_S)  # so that a DNS outage does not end a lease
        connect = partial(open_session, access.tls, resolve=names.resolve, cache_names=True, trace=_trace())
        self._questions = connect()
        self._writes = connect()
        self._waits = connect(max_connections=0)
        self._knocks: dict[str, asyncio.Task[None]] = {}

    async def ask(self, request: Request[T], timeout_s: float) -> T:
        """Send the request, and return the parsed response of the first address that answers within `timeout_s`."""
        session = self._questions if request.method == "GET" else self._writes
        return await self._ask(session, request, timeout_s)

    async def wait(self, request: Request[T], timeout_s: float) -> T:
        """Send a blocking query, which Consul answers when something changes. It uses separate connections and only the first address."""
        return await self._ask(self._waits, request, timeout_s, addresses=1)

    async def close(self) -> None:
        """Close all connections."""
        knocking = tuple(self._knocks.values())
        for task in knocking:
            task.cancel()
        await asyncio.gather(*knocking, return_exceptions=True)
        for session in (self._questions, self._writes, self._waits):
            await session.close()

    async def _ask(self, session: aiohttp.ClientSession, request: Request[T], timeout_s: float, addresses: int | None = None) -> T:
        deadline = self._clock.now().after(timeout_s)
        most = addresses or len(self.addresses.in_order)
        asked = list[str]()
        url = self.addresses.next_after(asked)
        while url is not None:
            asked.append(url)
            try:
                return await self._ask_one(session, url, request, deadline, 1 + most - len(asked))
            except (_Nothing, _Denied, _Unknown) as error:
                self.addresses.failed(url)
                may_go_on = not isinstance(error, _Unknown) or request.repeat is Repeat.SAFE
                was_denied = isinstance(error, _Denied)
                url = self.addresses.next_after(asked, was_denied=was_denied) if may_go_on and len(asked) < most else None
                if url is None or remaining_s(deadline, self._clock.now()) <= 0:
                    raise (CoordinationRefused if was_denied else CoordinationError)(str(error)) from error
        raise CoordinationError("no Consul address is configured")

    async def _ask_one(self, session: aiohttp.ClientSession, url: str, request: Request[T], deadline: Instant, shares: int) -> T:
        """Send the request to one address, with its share of the remaining time as the timeout.

        A request that must not be repeated gets all of the remaining time once it is connected.
        """
        left_s = remaining_s(deadline, self._clock.now())
        share_s = left_s / shares if request.repeat is Repeat.NEVER else max(left_s / shares, min(left_s, LEAST_SHARE_S))
        flight: _Flight | None = None
        try:
            async with asyncio.timeout(share_s) as limit:
                flight = _Flight(request.repeat, limit, 0.0 if request.repeat is Repeat.SAFE else left_s - share_s)
                answer = await self._exchange(session, url, request, flight)
        except _NO_ANSWER as error:
            sent = flight is not None and flight.connected
            waited_s = left_s if sent and request.repeat is Repeat.NEVER else share_s
            self._leave_out(url)
            raise _failure(url, error, waited_s, sent=sent) from error
        self.addresses.silent.discard(url)
        return _value(url, request, answer)

    def _leave_out(self, url: str) -> None:
        """Skip the address until it responds again, and start probing it in the background."""
        self.addresses.silent.add(url)
        if url not in self._knocks and len(self.addresses.in_order) > 1 and not self._questions.closed:
            self._knocks[url] = asyncio.create_task(self._knock(url), name=f"knocking at {url}")

    async def _knock(self, url: str) -> None:
        try:
            while url in self.addresses.silent:
                with contextlib.suppress(*_NO_ANSWER, CoordinationError):
                    async with asyncio.timeout(KNOCK_S) as limit:
                        await self._exchange(self._questions, url, current_leader(), _Flight(Repeat.SAFE, limit, 0.0))
                    break
                await asyncio.sleep(KNOCK_S)
            self.addresses.silent.discard(url)
        finally:
            del self._knocks[url]

    async def _exchange(self, session: aiohttp.ClientSession, url: str, request: Request[T], flight: _Flight) -> ConsulResponse:
        token = self._access.token()
        headers = {"Content-Type": "application/json"} | ({} if token is None else {"X-Consul-Token": token})
        async with session.request(
            request.method,
            URL(url + request.path, encoded=True),
            data=request.body or None,
            headers=headers,
            allow_redirects=False,
            trace_request_ctx=flight,
        ) as response:
            body = await read_body(response, MAX_ANSWER_BYTES + 1)
            if len(body) > MAX_ANSWER_BYTES:
                raise ValueError(f"the response is larger than {size_text(MAX_ANSWER_BYTES)}")
            return ConsulResponse(response.status, response.headers, body.decode("utf-8"))


def _trace() -> aiohttp.TraceConfig:
    trace: aiohttp.TraceConfig = aiohttp.TraceConfig()
    trace.on_connection_create_start.append(_connecting)
    trace.on_connection_create_end.append(_connected)
    trace.on_connection_reuseconn.append(_reused)
    return trace


async def _connecting(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.refuse_to_send_again()


async def _reused(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.refuse_to_send_again()
    context.trace_request_ctx.note_connected()


async def _connected(_session: aiohttp.ClientSession, context: SimpleNamespace, _parameters: object) -> None:
    context.trace_request_ctx.note_connected()


def _failure(url: str, error: Exception, waited_s: float, *, sent: bool) -> _Nothing | _Unknown:
    if isinstance(error, TimeoutError):
        what = f"no {'response' if sent else 'connection'} within {waited_s:.3g} s"
    elif isinstance(error, aiohttp.ClientConnectorCertificateError) and "certificate is not valid for" in str(error):
        what = "the certificate does not match the address; set tls_server_name (Consul's own certificates use server.DATACENTER.consul)"
    elif isinstance(error, aiohttp.ClientConnectorError):
        what = f"cannot connect ({error.os_error.strerror or error.os_error})"
    else:
        what = f"{error}" or type(error).__name__
    return (_Unknown if sent else _Nothing)(f"Consul at {url}: {what[:LONGEST_QUOTE]}")


def _value(url: str, request: Request[T], answer: ConsulResponse) -> T:
    """Return the parsed response, or raise the error that it represents."""
    _refuse_filtered(url, answer)
    if not 200 <= answer.status < 300 and answer.status not in _JUDGED_BY_READER:
        raise _error_of(url, answer)
    try:
        return request.read(answer)
    except NO_ANSWER_OF_CONSUL as error:
        raise _Unknown(f"Consul at {url}: the response (HTTP {answer.status}) is not a valid Consul response") from error


def _refuse_filtered(url: str, answer: ConsulResponse) -> None:
    """Raise CoordinationRefused if Consul omitted keys that the token cannot read.

    A missing permission must not look like a missing key.
    """
    if answer.headers.get("X-Consul-Results-Filtered-By-ACLs") == "true":
        raise CoordinationRefused(f"Consul at {url}: the ACL token cannot read all of quorate's keys")


def _error_of(url: str, answer: ConsulResponse) -> CoordinationError:
    said = " ".join(answer.body.split()).removeprefix("rpc error making call: ")[:LONGEST_QUOTE]
    sentence = f"Consul at {url}: HTTP {answer.status} {said}".rstrip()
    if answer.status in _NOT_ALLOWED:
        return _Denied(f"Consul at {url} denies access: {said}")
    if answer.status == 429 or any(word in said for word in _NOTHING_WAS_DONE):
        return _Nothing(sentence)
    if 400 <= answer.status < 500:
        return CoordinationRefused(sentence)
    return _Unknown(sentence)
