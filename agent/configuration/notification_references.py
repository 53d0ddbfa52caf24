"""Validates the notification channels against the rest of the configuration."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from agent.configuration.document import Path, Problem
from agent.configuration.model import Configuration
from agent.configuration.notifications import EVENTS, Channel, Webhook
from agent.configuration.wording import nearest

SHORTEST_PULSE_S = 1.0
NOT_OF_A_PULSE = ("urls_file", "events", "after", "repeat", "at_most")
_URL = re.compile(r"https?://[^\s/@?#{}]+([/?][^\s{}]*)?", re.ASCII)
_PROXY = re.compile(r"http://([^\s/@?#]+@)?(\[[0-9A-Fa-f:.]+\]|[\w.-]+)(:[0-9]{1,5})?/?", re.ASCII)


def judge_notifications(configuration: Configuration) -> Iterator[Problem]:
    """Yield the errors in the `notifications` section."""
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
    """Return whether `url` is a valid HTTP or HTTPS URL once {node} is replaced."""
    return _URL.fullmatch(url.replace("{node}", "n")) is not None
