"""The `notifications` section: its models and their validation. Pure.

Messages never include a URL, because the URL alone grants access to the channel.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Annotated

from pydantic import Field

from agent.configuration.document import Path, Problem
from agent.configuration.section import Secret, Section
from agent.configuration.wording import nearest
from agent.decision.event_kind import ConditionKind, EventKind
from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.tls_options import TlsOptions

if TYPE_CHECKING:
    from agent.configuration.model import Configuration

DEFAULT_EVENTS = (
    *("group.*", "leader.changed", "check.changed", "gate.changed", "traffic.outage", "traffic.at_risk"),
    *("remediation.asks", "remediation.ended", "job.failed", "notification.failed"),
)


class Webhook(TlsOptions):
    """Sends each notification as one JSON request. The URL is treated as a secret."""

    url: Secret | None = None
    """Webhook URL. Can contain {node}."""
    url_file: AbsolutePath | None = None
    """File that contains the URL, instead of `url`. Read for each request."""
    headers_file: AbsolutePath | None = None
    """File of `Name: value` lines with secret headers. Read for each request."""


class AtMost(Section):
    """Rate limit for notifications, per node."""

    messages: Annotated[int, Field(ge=1, le=10000)] = 20
    """Maximum number of notifications. The last quarter is reserved for urgent ones."""
    within: Duration = 3600.0
    """Time window of the limit."""


class Channel(Section):
    """A notification channel. Set either `webhook` or `urls_file`. With `every`, the channel is a heartbeat."""

    webhook: Webhook | None = None
    """Send JSON requests. Requires no extra package."""
    urls_file: AbsolutePath | None = None
    """File of Apprise URLs, one per line. Requires pip install 'quorate[notify]'."""
    proxy: Secret | None = None
    """HTTP proxy for this channel: http://HOST:PORT, optionally with USER:PASSWORD@. Proxy variables are ignored."""
    events: Annotated[tuple[Annotated[str, Field(min_length=1, max_length=100)], ...], Field(min_length=1, max_length=100)] = DEFAULT_EVENTS
    """Events to notify about. Patterns such as group.* are allowed."""
    after: Duration = 10.0
    """How long a write outage must last before it is reported. Other conditions must last six times as long."""
    repeat: Duration = 14400.0
    """Interval between reminders while a condition lasts."""
    at_most: AtMost = AtMost()
    """Rate limit. Notifications over the limit are combined into one."""
    every: Duration | None = None
    """Send a heartbeat at this interval instead of events, so that a dead man's switch can detect that quorate is down."""


EVENTS = tuple(sorted({*(kind.value for kind in EventKind), *(kind.value for kind in ConditionKind)}))
SHORTEST_PULSE_S = 1.0
NOT_OF_A_PULSE = ("urls_file", "events", "after", "repeat", "at_most")
_URL = re.compile(r"https?://[^\s/@?#{}]+([/?][^\s{}]*)?", re.ASCII)
_PROXY = re.compile(r"http://([^\s/@?#]+@)?(\[[0-9A-Fa-f:.]+\]|[\w.-]+)(:[0-9]{1,5})?/?", re.ASCII)


def judge_notifications(configuration: Configuration) -> Iterator[Problem]:
    """Each mistake at its place."""
    for name, channel in configuration.notifications.items():
        at: Path = ("notifications", name)
        if (channel.webhook is None) == (channel.urls_file is None):
            yield Problem(at, "expected exactly one of webhook and urls_file")
        if channel.webhook is not None:
            yield from _webhook((*at, "webhook"), channel.webhook)
        if channel.proxy is not None and _PROXY.fullmatch(channel.proxy.get_secret_value()) is None:
            yield Problem((*at, "proxy"), "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")
        if channel.every is not None:
            yield from _pulse(at, channel, channel.every)
        for number, pattern in enumerate(channel.events):
            if not any(fnmatchcase(event, pattern) for event in EVENTS):
                yield Problem((*at, "events", number), f"unknown event{nearest(pattern, EVENTS)}")


def _webhook(at: Path, given: Webhook) -> Iterator[Problem]:
    if (given.url is None) == (given.url_file is None):
        yield Problem(at, "expected exactly one of url and url_file")
    if given.url is not None and not is_address(given.url.get_secret_value()):
        yield Problem((*at, "url"), "expected an HTTP or HTTPS URL without credentials; {node} is the only placeholder allowed")


def _pulse(at: Path, channel: Channel, every_s: float) -> Iterator[Problem]:
    if every_s < SHORTEST_PULSE_S:
        yield Problem((*at, "every"), "expected at least 1s")
    for key in NOT_OF_A_PULSE:
        if key in channel.model_fields_set:
            yield Problem((*at, key), "this key has no effect on a heartbeat channel; remove it, or remove `every`")


def is_address(url: str) -> bool:
    """Whether a request can go there, once {node} is filled in."""
    return _URL.fullmatch(url.replace("{node}", "n")) is not None
