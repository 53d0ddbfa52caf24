"""The HTTP client for etcd: its login, its watch streams and the meaning of its errors.

The password file and the certificates are reloaded when they change. The client logs in when etcd asks for a token, so a user can be
configured before authentication is enabled, and a token that has expired or was lost in a restart is replaced.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp.http import HttpProcessingError

from agent.coordination.etcd import requests
from agent.toolkit.clients.cluster import MAX_ERROR_LENGTH, TRANSPORT_ERRORS, AccessDenied, ClusterClient, NotExecuted, OutcomeUnknown
from agent.toolkit.clients.cluster_request import PARSE_ERRORS, Request, Response
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.instant import remaining_s
from agent.toolkit.security.masking import remember
from agent.toolkit.security.secrets import current_secret
from agent.toolkit.security.tls import Tls
from agent.toolkit.waiting import cancel_and_wait, discard_error, wait_for_future

LOGIN_TIMEOUT_S = 5.0
LOGIN_RETRY_S = 1.0
"""How long a refused login stands, because each one costs etcd about 0.1 s of CPU time."""
REFRESH_INTERVAL_S = 5.0
"""The shortest time between two logins that only unanswered requests have caused."""
MAX_WATCH_LINE_BYTES = 4 << 20
_REQUIRE_LEADER = {"Grpc-Metadata-Hasleader": "true"}
"""Makes a server without a leader refuse at once. It would otherwise hold the request for several seconds."""
_TOKEN_MESSAGES = ("user name is empty", "invalid auth token", "revision of auth store is old", "revision in header is old")
_DENIED_MESSAGES = ("permission denied", "authentication failed", "authentication is not enabled")
_NOT_EXECUTED_MESSAGES = ("etcdserver: no leader", "raft proposal dropped", "etcdserver: too many requests", "not supported for learner")
_INVALID_MESSAGES = ("too many operations", "request is too large", "duplicate key")
"""etcd rejects all of the above before it changes anything. Any other error may follow a commit: the write that fills the quota does."""
_HINTS = {
    "database space exceeded": "etcd accepts no writes until it is compacted and its alarm is disarmed (docs/etcd.md#a-full-database)",
    "CommonName of client": "with authentication enabled, use a client certificate without a common name",
    "authentication handshake failed": "the server's certificate must also allow client authentication, for etcd's own gateway",
    "404 page not found": "set enable-grpc-gateway: true in etcd's configuration file, and use a client URL",
}


@dataclass(frozen=True, slots=True)
class EtcdConfig:
    """The configured connection settings for etcd."""

    urls: tuple[str, ...]
    prefix: str = "quorate"
    user: str | None = None
    password: str | None = field(default=None, repr=False)
    password_file: Path | None = None
    tls: Tls = field(default_factory=Tls)


class _LoginRequired(CoordinationRefused):
    """etcd did not execute the request, because it had no valid token."""


class EtcdClient(ClusterClient):
    """Connections to the servers of one etcd cluster. Raises ConfigurationError if the password or a certificate cannot be read."""

    title = "etcd"
    probe = requests.version()

    def __init__(self, config: EtcdConfig, clock: Clock) -> None:
        self._config = config
        self._password()
        super().__init__(config.urls, config.tls.context() if any(url.startswith("https:") for url in config.urls) else None, clock)
        self._watches = self._connect(max_connections=0, trace=None)
        self._token = ""
        self._login: asyncio.Task[None] | None = None
        self._login_due_at = self._refresh_due_at = clock.now()

    def _password(self) -> str:
        file = self._config.password_file
        return (self._config.password or "") if file is None else current_secret(file)

    async def send[T](self, request: Request[T], timeout_s: float) -> T:
        deadline = self._clock.now().after(timeout_s)
        token = self._token
        try:
            return await super().send(request, timeout_s)
        except _LoginRequired:
            if self._config.user is None:
                raise
        except CoordinationError as error:
            if token and token == self._token and isinstance(error.__cause__, OutcomeUnknown):
                self._refresh_token()
            raise
        if self._token in (token, ""):
            self._token = ""  # after authentication was disabled, etcd 3.4 rejects a request that still has a token
            await self._renew_token(remaining_s(deadline, self._clock.now()))
        return await super().send(request, remaining_s(deadline, self._clock.now()))

    def _refresh_token(self) -> None:
        """Log in again in the background, because a rebuilt or restored etcd does not answer a request with a token of its predecessor.

        It first waits for the Raft index in that token. The token stays in use meanwhile, so that no renewal waits for a login after a
        mere election.
        """
        now = self._clock.now()
        if remaining_s(self._refresh_due_at, now) <= 0:
            self._refresh_due_at = now.after(REFRESH_INTERVAL_S)
            self._start_login()

    def _start_login(self) -> asyncio.Task[None]:
        """Return the login that is in progress or was just refused, or else a new one."""
        if self._login is None or (self._login.done() and remaining_s(self._login_due_at, self._clock.now()) <= 0):
            self._login = asyncio.create_task(self._log_in(), name="etcd login")
            self._login.add_done_callback(discard_error)
        return self._login

    async def _renew_token(self, timeout_s: float) -> None:
        """Wait for a login, at most `timeout_s`. All requests share it, and it continues after one with a short timeout has given up."""
        login = self._start_login()
        await wait_for_future(login, max(0.0, timeout_s))
        if not login.done() or login.cancelled():
            raise CoordinationError(f"etcd: the login of user {self._config.user} has not finished")
        login.result()

    async def _log_in(self) -> None:
        try:
            self._token = await super().send(requests.login(self._config.user or "", self._password()), LOGIN_TIMEOUT_S)
        except CoordinationRefused:
            self._token = ""
            self._login_due_at = self._clock.now().after(LOGIN_RETRY_S)
            raise
        remember(("etcd token", id(self)), (self._token,))

    async def watch(self, url: str, prefix: str, on_event: Callable[[], None], timeout_s: float) -> None:
        """Call `on_event` once the watch is established, and after each change under the prefix.

        Return after `timeout_s`, or when the watch ends for any reason. etcd cancels one that falls behind a compaction, for example.
        """
        with contextlib.suppress(*TRANSPORT_ERRORS, *PARSE_ERRORS, HttpProcessingError):
            async with (
                asyncio.timeout(timeout_s),
                self._watches.post(
                    url + requests.WATCH_PATH,
                    data=requests.watch_body(prefix),
                    headers=self._token_headers(),
                    allow_redirects=False,
                    read_bufsize=MAX_WATCH_LINE_BYTES,
                ) as response,
            ):
                async for line in response.content:
                    if json.loads(line)["result"].get("canceled"):
                        return
                    on_event()

    async def close(self) -> None:
        await cancel_and_wait(self._login)
        await super().close()
        await self._watches.close()

    def _headers[T](self, request: Request[T]) -> dict[str, str]:
        if request.path == requests.LOGIN_PATH:
            return _REQUIRE_LEADER
        return {} if request.method == "GET" else self._token_headers()

    def _token_headers(self) -> dict[str, str]:
        return _REQUIRE_LEADER | ({"Authorization": self._token} if self._token else {})

    def _raise_for_error(self, url: str, response: Response) -> None:
        if response.status == 200:
            return
        message = _error_message(response.body)
        hint = "".join(f"; {hint}" for marker, hint in _HINTS.items() if marker in message)
        cause = f"{message.removeprefix('etcdserver: ')[:MAX_ERROR_LENGTH]}{hint}"
        if any(marker in message for marker in _TOKEN_MESSAGES):
            raise _LoginRequired(f"etcd at {url} denies access: {cause if self._config.user else 'it requires a user and a password'}")
        if any(marker in message for marker in _DENIED_MESSAGES):
            raise CoordinationRefused(f"etcd at {url} denies access to user {self._config.user}: {cause}")
        sentence = f"etcd at {url}: HTTP {response.status} {cause}".rstrip()
        if any(marker in message for marker in _INVALID_MESSAGES):
            raise CoordinationRefused(sentence)
        if any(marker in message for marker in _NOT_EXECUTED_MESSAGES):
            raise NotExecuted(sentence)
        if response.status == 404 or "CommonName of client" in message:
            raise AccessDenied(sentence)
        raise OutcomeUnknown(sentence)


def _error_message(body: str) -> str:
    """Return the message of an error. It is in JSON if it comes from the gateway, and otherwise plain text."""
    with contextlib.suppress(*PARSE_ERRORS):
        body = str(json.loads(body)["message"])
    return " ".join(body.split())
