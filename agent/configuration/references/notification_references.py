"""Validates the notification channels against the rest of the configuration."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.sections.notifications import EVENTS, Channel, Webhook

MIN_HEARTBEAT_INTERVAL_S = 1.0
EVENT_ONLY_KEYS = ("urls_file", "events", "severity", "labels", "after", "repeat", "at_most")
_URL = re.compile(r"https?://[^\s/@?#{}]+([/?][^\s{}]*)?", re.ASCII)
_PROXY = re.compile(r"http://([^\s/@?#]+@)?(\[[0-9A-Fa-f:.]+\]|[\w.-]+)(:[0-9]{1,5})?/?", re.ASCII)


def validate_notifications(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `notifications` section."""
    for name, channel in configuration.notifications.items():
        path: Path = ("notifications", name)
        if (channel.webhook is None) == (channel.urls_file is None):
            yield Problem(path, "expected exactly one of webhook and urls_file")
        if channel.webhook is not None:
            yield from _webhook_problems((*path, "webhook"), channel.webhook)
        if channel.proxy is not None and _PROXY.fullmatch(channel.proxy.get_secret_value()) is None:
            yield Problem((*path, "proxy"), "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT")
        if channel.every is not None:
            yield from _heartbeat_problems(path, channel, channel.every)
        for index, pattern in enumerate(channel.events):
            if not any(fnmatchcase(event, pattern) for event in EVENTS):
                yield Problem((*path, "events", index), f"unknown event{did_you_mean(pattern, EVENTS)}")


def _webhook_problems(path: Path, webhook: Webhook) -> Iterator[Problem]:
    if (webhook.url is None) == (webhook.url_file is None):
        yield Problem(path, "expected exactly one of url and url_file")
    if webhook.url is not None and not is_webhook_url(webhook.url.get_secret_value()):
        yield Problem((*path, "url"), "expected an HTTP or HTTPS URL without credentials; {node} is the only placeholder allowed")


def _heartbeat_problems(path: Path, channel: Channel, interval_s: float) -> Iterator[Problem]:
    if interval_s < MIN_HEARTBEAT_INTERVAL_S:
        yield Problem((*path, "every"), "expected at least 1s")
    for key in EVENT_ONLY_KEYS:
        if key in channel.model_fields_set:
            yield Problem((*path, key), "this key has no effect on a heartbeat channel; remove it, or remove `every`")


def is_webhook_url(url: str) -> bool:
    """Return whether `url` is a valid HTTP or HTTPS URL once {node} is replaced."""
    return _URL.fullmatch(url.replace("{node}", "n")) is not None
