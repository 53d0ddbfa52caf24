"""Notification transports: a JSON webhook, or Apprise in a child process. Each has a timeout and returns the receiver's response.

URLs and headers are secrets, so a message never contains more of them than a host or the name of a service.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import ssl
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote, urlsplit

from actions.base import ActionError
from actions.command import kept_environment
from actions.http_exchange import GOOD, Request, exchange, headers_of
from actions.program import Tail, run_to_end
from agent.configuration.notification_files import address_in, addresses_in
from agent.configuration.notifications import Channel, Webhook
from agent.notifications.notices import Message, body_of, text_of, title_of
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.linux import memory_file
from agent.toolkit.words import quoted

WEBHOOK_S = 10.0
APPRISE_S = 60.0
"""After this time the child process is killed, together with its descendants."""
CHILD = Path(__file__).with_name("apprise_child.py")
MOST_ANSWER_BYTES = 65536
TELLING_PIECE = 6
"""A part of a URL that is at least this long may be a secret."""


@dataclass(frozen=True, slots=True)
class DeliveryResult:
    """The delivery result for one address. `address_hash` identifies the address without revealing it."""

    known_as: str
    is_taken: bool
    sentence: str
    mark: str = ""


def way_of(channel: Channel, node: str) -> Transport:
    """Return the transport that the channel configures."""
    proxy = None if channel.proxy is None else channel.proxy.get_secret_value()
    if channel.webhook is not None:
        return WebhookTransport(channel.webhook, node, proxy)
    assert channel.urls_file is not None, "a channel has one of the two"
    return AppriseTransport(channel.urls_file, proxy)


# ------------------------------------------------------------------ webhook


class WebhookTransport:
    """Delivers a notification as one JSON request."""

    def __init__(self, given: Webhook, node: str, proxy: str | None = None) -> None:
        self._proxy = proxy
        self._given = given
        self._node = node

    async def send(self, message: Message, wall_s: float, done: frozenset[str] = frozenset()) -> tuple[DeliveryResult, ...]:
        return () if done else (await self.post(body_of(message, wall_s)),)

    async def post(self, body: dict[str, object], timeout_s: float = WEBHOOK_S) -> DeliveryResult:
        """Post a JSON body to the webhook."""
        known_as = "webhook"
        try:
            url = self._address()
            known_as = f"webhook at {urlsplit(url).netloc}"
            headers = {"Content-Type": "application/json", **headers_of(self._given.headers_file)}
            answer = await exchange(
                "the webhook", Request("POST", url, json.dumps(body), tls=self._given.client_tls, proxy=self._proxy), headers, timeout_s
            )
        except ActionError as error:
            return DeliveryResult(known_as, is_taken=False, sentence=str(error))
        except ConfigurationError as error:
            return DeliveryResult(known_as, is_taken=False, sentence="; ".join(error.problems))
        words = "" if self._given.headers_file is not None or _tells(answer.text, url) else quoted(answer.text)
        elsewhere = ", a redirect. Configure the URL that it redirects to" if answer.status in range(300, 400) else words
        return DeliveryResult(known_as, answer.status in GOOD, f"HTTP {answer.status}{elsewhere}", "webhook")

    def _address(self) -> str:
        given = self._given
        url = "" if given.url is None else given.url.get_secret_value()
        return (url if given.url_file is None else address_in(given.url_file)).replace("{node}", quote(self._node))


def _tells(answer: str, url: str) -> bool:
    """Return whether the response repeats a part of the URL that may be a secret."""
    parts = urlsplit(url)
    return any(piece in answer for piece in re.split(r"[/?&=]", f"{parts.path}?{parts.query}") if len(piece) >= TELLING_PIECE)


# ------------------------------------------------------------------ Apprise


class AppriseTransport:
    """Delivers a notification to all URLs in a file, using one child process."""

    def __init__(self, file: Path, proxy: str | None = None) -> None:
        self._proxy = proxy
        self._file = file

    async def send(self, message: Message, wall_s: float, done: frozenset[str] = frozenset()) -> tuple[DeliveryResult, ...]:
        try:
            addresses = [(line, address) for line, address in addresses_in(self._file) if _mark(address) not in done]
        except ConfigurationError as error:
            return (DeliveryResult("Apprise", is_taken=False, sentence="; ".join(error.problems)),)
        if not addresses:
            return ()
        given = {"addresses": [address for _, address in addresses], "title": title_of(message), "body": text_of(message, wall_s)}
        try:
            told = await _ask_child({**given, "level": str(body_of(message, wall_s)["level"])}, _child_environment(self._proxy))
        except ActionError as error:
            return (DeliveryResult("Apprise", is_taken=False, sentence=str(error)),)
        pairs = zip(addresses, told, strict=True)
        return tuple(DeliveryResult(_known_as(line, address), taken, said, _mark(address)) for (line, address), (taken, said) in pairs)


Transport = WebhookTransport | AppriseTransport
"""`send` delivers to every address that is not in `delivered_to`. Errors of the receiver or in a file are returned, never raised."""


def _mark(address: str) -> str:
    return hashlib.sha256(address.encode()).hexdigest()[:16]


def _known_as(line: int, address: str) -> str:
    service = address.partition("://")[0]
    return f"{service if re.fullmatch(r'[a-z0-9]{1,20}', service) else 'address'} (line {line})"


def _child_environment(proxy: str | None) -> dict[str, str]:
    """Return an environment in which Apprise trusts the system's CA certificates, as webhooks do, instead of its library's own list."""
    environment = kept_environment()
    system = ssl.get_default_verify_paths()
    trust = {
        "SSL_CERT_FILE": system.cafile,
        "SSL_CERT_DIR": system.capath,
        "REQUESTS_CA_BUNDLE": os.environ.get("REQUESTS_CA_BUNDLE") or system.cafile,
    }
    return environment | {name: value for name, value in {**trust, "http_proxy": proxy, "https_proxy": proxy}.items() if value}


async def _ask_child(given: dict[str, object], environment: dict[str, str]) -> list[tuple[bool, str]]:
    """Run Apprise, and return for each address whether the message was delivered, with a description. Raises ActionError."""
    said = Tail(MOST_ANSWER_BYTES)
    stdin = memory_file("quorate-notice")
    try:
        with os.fdopen(os.dup(stdin), "w", encoding="utf-8") as file:
            json.dump(given, file)
        os.lseek(stdin, 0, os.SEEK_SET)
        await run_to_end((sys.executable, "-P", str(CHILD)), environment, APPRISE_S, said, stdin=stdin)
        answer = json.loads(next(line for line in reversed(said.text.splitlines()) if line.startswith("{")))
        if "missing" in answer:
            raise ActionError("the Python package apprise is not installed. Run: pip install 'quorate[notify]'")
        return [(bool(each["taken"]), str(each["said"])) for each in answer["addresses"]]
    except TimeoutError:
        raise ActionError(f"Apprise timed out after {APPRISE_S:g} s and was killed") from None
    except (OSError, ValueError, KeyError, TypeError, StopIteration):
        raise ActionError("Apprise could not be run") from None
    finally:
        os.close(stdin)
