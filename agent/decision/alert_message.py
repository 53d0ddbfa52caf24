"""Parses Alertmanager's webhook payload (version 4). Unknown fields are ignored and missing ones are empty. Pure.

An alert is a hint, not evidence. Its texts are limited in length and are never interpreted.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

MAX_BYTES = 1 << 20
"""Of one message: some 1,600 alerts."""
MOST_ALERTS = 2000
"""Of one message; its sender may cut it shorter."""
MOST_LABELS = 64
LONGEST = 1024
"""Characters of one label's value."""


class BadMessage(ValueError):
    """The body is not an Alertmanager webhook payload; the message says why."""


@dataclass(frozen=True, slots=True)
class Alert:
    """One alert of a message. `is_firing`: its own status, not that of the group."""

    labels: Mapping[str, str]
    is_firing: bool
    fingerprint: str = ""

    @property
    def name(self) -> str:
        return self.labels.get("alertname", "an alert without a name")


@dataclass(frozen=True, slots=True)
class AlertMessage:
    """One webhook payload. `is_cut`: it was truncated, so there are more alerts than it lists."""

    alerts: tuple[Alert, ...]
    is_cut: bool = False
    sender: str = ""
    """Alertmanager's own address, as it says; for people, never to be asked."""


def parse_message(body: bytes) -> AlertMessage:
    """The message. Raises BadMessage with one sentence."""
    try:
        said = json.loads(body)
    except (ValueError, RecursionError):
        raise BadMessage("expected an Alertmanager webhook payload in JSON") from None
    given = said.get("alerts") if isinstance(said, dict) else None
    if not isinstance(given, list):
        raise BadMessage("expected an Alertmanager webhook payload (an object with `alerts`)")
    version = said.get("version")
    if version not in {"4", 4, None}:
        raise BadMessage(f"expected version 4 of the Alertmanager webhook payload, not {str(version)[:20]}")
    is_cut = bool(said.get("truncatedAlerts")) or len(given) > MOST_ALERTS
    return AlertMessage(tuple(_alerts(given[:MOST_ALERTS])), is_cut, str(said.get("externalURL") or "")[:LONGEST])


def _alerts(given: list[object]) -> Iterator[Alert]:
    for each in given:
        labels = each.get("labels") if isinstance(each, dict) else None
        if not isinstance(each, dict) or not isinstance(labels, dict):
            raise BadMessage("expected every alert to have `labels`")
        known = {str(name)[:LONGEST]: str(value)[:LONGEST] for name, value in list(labels.items())[:MOST_LABELS]}
        yield Alert(known, each.get("status") != "resolved", str(each.get("fingerprint") or "")[:64])
