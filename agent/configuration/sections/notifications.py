"""The `notifications` section: its models and their validation. Pure.

Messages never include a URL, because the URL alone grants access to the channel.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

from pydantic import BeforeValidator, Field, WithJsonSchema

from agent.configuration.check_labels import MAX_LABELS, label_text
from agent.configuration.section import Secret, Section
from agent.decision.event_kind import ConditionKind, EventKind
from agent.decision.severity import Severity
from agent.toolkit.option_types import AbsolutePath, Duration
from agent.toolkit.security.tls_options import TlsOptions

DEFAULT_EVENTS = (
    *("group.*", "leader.changed", "check.changed", "gate.changed", "traffic.outage", "traffic.at_risk"),
    *("remediation.asks", "remediation.held", "remediation.ended", "job.failed", "notification.failed"),
)


def _as_texts(value: object) -> object:
    values = value if isinstance(value, list | tuple) else [value]
    return tuple(label_text(item) if isinstance(item, str | int) else item for item in values)


LabelName = Annotated[str, Field(max_length=63)]
LabelValues = Annotated[
    tuple[str, ...],
    BeforeValidator(_as_texts),
    Field(min_length=1, max_length=100),
    WithJsonSchema({"type": ["string", "integer", "boolean", "array"], "items": {"type": ["string", "integer", "boolean"]}}),
]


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
    """File of Apprise URLs, one per line. Requires the extra `notify`."""
    proxy: Secret | None = None
    """HTTP proxy for this channel: http://HOST:PORT, optionally with USER:PASSWORD@. Proxy variables are ignored."""
    events: Annotated[tuple[Annotated[str, Field(min_length=1, max_length=100)], ...], Field(min_length=1, max_length=100)] = DEFAULT_EVENTS
    """Events to notify about. Patterns such as group.* are allowed."""
    severity: Severity = Severity.INFO
    """The lowest severity to notify about: critical, warning or info."""
    labels: Annotated[dict[LabelName, LabelValues], Field(max_length=MAX_LABELS)] = Field(default={})
    """Notify only about checks with all these labels, such as {team: shop}. A list allows any of its values."""
    after: Duration = 10.0
    """How long a write outage must last before it is reported. Other conditions must last six times as long."""
    repeat: Duration = 14400.0
    """Interval between reminders while a condition lasts."""
    at_most: AtMost = AtMost()
    """Rate limit. Notifications over the limit are combined into one."""
    every: Duration | None = None
    """Send a heartbeat at this interval instead of events, so that a dead man's switch can detect that quorate is down."""

    @property
    def has_files(self) -> bool:
        return self.webhook is None or self.webhook.url_file is not None or self.webhook.headers_file is not None

    def selects(self, labels: Mapping[str, str]) -> bool:
        """Return whether something with these labels is within the channel's `labels`."""
        return all(labels.get(name) in values for name, values in self.labels.items())


EVENTS = tuple(sorted({*(kind.value for kind in EventKind), *(kind.value for kind in ConditionKind)}))
