"""Parses Alertmanager's webhook payload (version 4), and Grafana's (version 1), which has the same fields. Others are ignored. Pure.

An alert is a hint, not evidence. Its texts are never interpreted, and never truncated, because that could change what they match.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass

from agent.toolkit.text import single_line, size_text

MAX_BYTES = 1 << 20
"""The size limit of one payload, which is enough for about 1,600 alerts."""
MAX_ALERTS = 10_000
"""The most alerts in one payload. Alertmanager cannot fit that many into MAX_BYTES."""
TOO_LONG = (
    f"the payload exceeds {size_text(MAX_BYTES)}; set group_by: ['...'] in Alertmanager's route, or max_alerts in its webhook_configs"
)
TRUNCATED = "Alertmanager left alerts out of the payload; raise max_alerts in its webhook_configs, or set group_by: ['...'] in its route"


class BadMessage(ValueError):
    """The body is not an Alertmanager webhook payload; the message says why."""


@dataclass(frozen=True, slots=True)
class Alert:
    """One alert of a payload. `is_firing` is its own status, not that of its alert group."""

    labels: Mapping[str, str]
    is_firing: bool

    @property
    def name(self) -> str:
        return self.labels.get("alertname", "an alert without a name")


@dataclass(frozen=True, slots=True)
class AlertMessage:
    """One webhook payload. With `is_truncated`, there are more alerts than it lists."""

    alerts: tuple[Alert, ...]
    is_truncated: bool = False


def parse_message(body: bytes) -> AlertMessage:
    """Parse a webhook payload. Raise BadMessage if it is invalid."""
    if len(body) > MAX_BYTES:
        raise BadMessage(TOO_LONG)
    try:
        payload = json.loads(body)
    except ValueError, RecursionError:
        raise BadMessage("expected an Alertmanager webhook payload in JSON") from None
    raw_alerts = payload.get("alerts") if isinstance(payload, dict) else None
    if not isinstance(raw_alerts, list):
        raise BadMessage("expected an Alertmanager webhook payload (an object with `alerts`)")
    version = payload.get("version")
    if version not in ("4", 4, "1", 1, None):
        version_text = "a list or an object" if isinstance(version, list | dict) else single_line(str(version), 20)
        raise BadMessage(f"expected version 4 of the Alertmanager webhook payload or version 1 of Grafana's, not {version_text}")
    if len(raw_alerts) > MAX_ALERTS:
        raise BadMessage(f"the payload has {len(raw_alerts):,} alerts; expected at most {MAX_ALERTS:,}")
    return AlertMessage(tuple(map(_parse_alert, raw_alerts)), bool(payload.get("truncatedAlerts")))


def _parse_alert(raw: object) -> Alert:
    labels = raw.get("labels") if isinstance(raw, dict) else None
    if not isinstance(raw, dict) or not isinstance(labels, dict):
        raise BadMessage("expected every alert to have `labels`")
    if any(isinstance(value, list | dict) for value in labels.values()):
        raise BadMessage("expected the value of every label to be text")
    return Alert({name: str(value) for name, value in labels.items()}, raw.get("status") != "resolved")
