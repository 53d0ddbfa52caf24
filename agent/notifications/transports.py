"""Notification transports: a JSON webhook, or Apprise in a child process. Each has a timeout and returns the receiver's response.

URLs and headers are secrets, so a message never contains more of them than a host or the name of a service.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import os
import re
import ssl
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

from actions.base import ActionError
from actions.command import inherited_environment
from actions.http_exchange import Request, exchange, read_headers
from agent.configuration.notification_files import read_apprise_urls, read_webhook_url
from agent.configuration.sections.notifications import Channel, Webhook
from agent.notifications.apprise_child import REFUSAL
from agent.notifications.incidents import incidents_of
from agent.notifications.notices import Message, text_of, texts_of, title_of, webhook_body
from agent.toolkit.clients.http_response import SUCCESS_STATUSES
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.extras import install_command
from agent.toolkit.security.masking import mask, secrets_in_url
from agent.toolkit.system.linux import memory_file
from agent.toolkit.system.program import Tail, run_to_end
from agent.toolkit.text import as_suffix
from agent.toolkit.threads import in_thread

FILE_TIMEOUT_S = 10.0
WEBHOOK_TIMEOUT_S = 10.0
APPRISE_TIMEOUT_S = 60.0
"""After this time the child process is killed, together with its descendants."""
CHILD_SCRIPT = Path(__file__).with_name("apprise_child.py")
MAX_OUTPUT_BYTES = 1 << 20
UNAVAILABLE = re.compile(r"HTTP (408|429|502|503|504)|connection|the (proxy|server)")
ERROR_IN_BODY = re.compile(r'\s*\{\s*"ok"\s*:\s*false\b')
"""How the APIs of Slack and Telegram begin the response to a request that has failed, even with the status 200."""


@dataclass(frozen=True, slots=True)
class Address:
    """One recipient of a channel. `digest` identifies it without revealing it."""

    digest: str
    label: str
    url: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class DeliveryResult:
    """The result for one address. `is_delivered`: nothing failed."""

    label: str
    is_delivered: bool
    sentence: str
    is_unavailable: bool = False
    """The receiver did not respond, or has asked for a pause, so another message would fail too."""
    problems: tuple[str, ...] | None = None
    """The problems that a service which keeps incidents has accepted. None for a receiver that gets whole messages."""


def build_transport(channel: Channel, node: str) -> Transport:
    """Return the transport that the channel configures."""
    proxy = None if channel.proxy is None else channel.proxy.get_secret_value()
    if channel.webhook is not None:
        return WebhookTransport(channel.webhook, node, proxy)
    assert channel.urls_file is not None, "a channel has one of the two"
    return AppriseTransport(channel.urls_file, proxy)


# ------------------------------------------------------------------ webhook


class WebhookTransport:
    """Delivers a notification as one JSON request."""

    def __init__(self, settings: Webhook, node: str, proxy: str | None = None) -> None:
        self._proxy = proxy
        self._settings = settings
        self._node = node

    async def addresses(self) -> tuple[Address, ...]:
        return (Address("webhook", "webhook"),)

    async def send(self, messages: Mapping[Address, Message], wall_s: float) -> tuple[DeliveryResult, ...]:
        (message,) = messages.values()
        result = await self.post(webhook_body(message, wall_s))
        if REFUSAL.match(result.sentence) and (second := await self.post(webhook_body(message.brief(), wall_s))).is_delivered:
            return (second,)
        return (result,)

    async def post(self, body: dict[str, object], timeout_s: float = WEBHOOK_TIMEOUT_S) -> DeliveryResult:
        """Post a JSON body to the webhook."""
        label = "webhook"
        try:
            url = await _read(self._url)
            label = f"webhook at {urlsplit(url).netloc}"
            headers = {"Content-Type": "application/json", **await read_headers(self._settings.headers_file, timeout_s)}
            response = await exchange(
                "the webhook", Request("POST", url, json.dumps(body), tls=self._settings.client_tls, proxy=self._proxy), headers, timeout_s
            )
        except ActionError as error:
            return DeliveryResult(label, is_delivered=False, sentence=str(error), is_unavailable=True)
        except ConfigurationError as error:
            return DeliveryResult(label, is_delivered=False, sentence="; ".join(error.problems), is_unavailable=True)
        excerpt = as_suffix(mask(response.text, also=secrets_in_url(url)))
        detail = ", a redirect. Configure the URL that it redirects to" if response.status in range(300, 400) else excerpt
        sentence = f"HTTP {response.status}{detail}"
        is_delivered = response.status in SUCCESS_STATUSES and not ERROR_IN_BODY.match(response.text)
        return DeliveryResult(label, is_delivered, sentence, is_unavailable=bool(UNAVAILABLE.match(sentence)))

    def _url(self) -> str:
        settings = self._settings
        url = "" if settings.url is None else settings.url.get_secret_value()
        return (url if settings.url_file is None else read_webhook_url(settings.url_file)).replace("{node}", quote(self._node))


# ------------------------------------------------------------------ Apprise


class AppriseTransport:
    """Delivers a notification to all URLs in a file, using one child process."""

    def __init__(self, file: Path, proxy: str | None = None) -> None:
        self._proxy = proxy
        self._file = file

    async def addresses(self) -> tuple[Address, ...]:
        urls = await _read(partial(read_apprise_urls, self._file))
        recipients = {address: line for line, url in urls for address in _for_each_recipient(url)}
        return tuple(Address(_address_hash(url), _label(line, url), url) for url, line in recipients.items())

    async def send(self, messages: Mapping[Address, Message], wall_s: float) -> tuple[DeliveryResult, ...]:
        request = await in_thread(_deliveries, messages, wall_s)  # hundreds of problems for many addresses would hold up the event loop
        try:
            responses = await _run_child(request, await _read(partial(_child_environment, self._proxy)))
        except (ActionError, ConfigurationError) as error:
            return tuple(DeliveryResult("Apprise", is_delivered=False, sentence=str(error), is_unavailable=True) for _ in messages)
        return tuple(
            DeliveryResult(address.label, not error, error or "accepted", bool(UNAVAILABLE.match(error)), problems)
            for address, (error, problems) in zip(messages, responses, strict=True)
        )


Transport = WebhookTransport | AppriseTransport
"""`addresses` raises ConfigurationError. `send` delivers a message to each of some addresses, and returns their results in that order."""


async def send_to_all(transport: Transport, message: Message, wall_s: float) -> tuple[DeliveryResult, ...]:
    """Deliver one message to every address, once."""
    try:
        return await transport.send(dict.fromkeys(await transport.addresses(), message), wall_s)
    except ConfigurationError as error:
        return (unusable_file_result(error),)


def unusable_file_result(error: ConfigurationError) -> DeliveryResult:
    return DeliveryResult("Apprise", is_delivered=False, sentence="; ".join(error.problems))


def _deliveries(messages: Mapping[Address, Message], wall_s: float) -> list[dict[str, object]]:
    return [
        {"address": address.url, **_content(message, wall_s), "incidents": _incidents(message, wall_s)}
        for address, message in messages.items()
    ]


def _content(message: Message, wall_s: float) -> dict[str, object]:
    brief = message.brief()
    texts = {"texts": list(texts_of(message, wall_s)), "brief": text_of(brief, wall_s)}
    return {"title": title_of(message), "brief_title": title_of(brief), "level": message.level.value, **texts}


def _incidents(message: Message, wall_s: float) -> list[dict[str, object]]:
    return [
        {"problem": incident.problem, "keys": incident.keys, "is_over": incident.is_over, **_content(incident.message, wall_s)}
        for incident in incidents_of(message)
    ]


def _for_each_recipient(url: str) -> list[str]:
    """Split an email URL by its recipients. Apprise reports one result for all, so one rejection would repeat the mail to the others."""
    found = re.search(r"(?<=[?&]to=)[^&]*", url) if url.startswith("mailto") and not re.search(r"[?&]b?cc=", url) else None
    if found is None:
        return [url]
    recipients = found[0].split(",")
    is_plain = all("@" in unquote(recipient) for recipient in recipients)  # a name may contain a comma
    return [f"{url[: found.start()]}{recipient}{url[found.end() :]}" for recipient in recipients] if is_plain else [url]


def _address_hash(address: str) -> str:
    return hashlib.sha256(address.encode()).hexdigest()[:16]


def _label(line: int, address: str) -> str:
    service = address.partition("://")[0]
    return f"{service if re.fullmatch(r'[a-z0-9]{1,20}', service) else 'address'} (line {line})"


def _child_environment(proxy: str | None) -> dict[str, str]:
    """Return an environment in which Apprise trusts the system's CA certificates, as webhooks do, instead of its library's own list."""
    environment = inherited_environment()
    system = ssl.get_default_verify_paths()
    trust = {
        "SSL_CERT_FILE": system.cafile,
        "SSL_CERT_DIR": system.capath,
        "REQUESTS_CA_BUNDLE": os.environ.get("REQUESTS_CA_BUNDLE") or system.cafile,
    }
    return environment | {name: value for name, value in {**trust, "http_proxy": proxy, "https_proxy": proxy}.items() if value}


async def _run_child(request: list[dict[str, object]], environment: dict[str, str]) -> list[tuple[str, tuple[str, ...] | None]]:
    """Run Apprise, and return the error and the accepted problems of each address. Raises ActionError."""
    output = Tail(MAX_OUTPUT_BYTES)
    stdin = memory_file("quorate-notice")
    try:
        with os.fdopen(os.dup(stdin), "w") as file:
            json.dump(request, file)
        os.lseek(stdin, 0, os.SEEK_SET)
        await run_to_end((sys.executable, "-P", str(CHILD_SCRIPT)), environment, APPRISE_TIMEOUT_S, output, stdin=stdin)
        response = json.loads(next(line for line in reversed(output.text.splitlines()) if line.startswith("{")))
        if "missing" in response:
            raise ActionError(f"the Python package apprise is not installed. Run: {install_command('notify')}")
        return [(result["error"], tuple(result["problems"]) if "problems" in result else None) for result in response["addresses"]]
    except TimeoutError:
        raise ActionError(f"Apprise timed out after {APPRISE_TIMEOUT_S:g} s and was killed") from None
    except OSError, ValueError, KeyError, TypeError, StopIteration:
        raise ActionError("Apprise could not be run") from None
    finally:
        os.close(stdin)


async def _read[T](read: Callable[[], T]) -> T:
    try:
        return await asyncio.wait_for(in_thread(read), FILE_TIMEOUT_S)
    except TimeoutError:
        raise ConfigurationError((f"the channel's files could not be read within {FILE_TIMEOUT_S:g} s",)) from None
