"""Notifications as values, as text and as JSON. Pure.

The text states the severity and the problem first, and then the action. docs/notifications.md describes the JSON; within
one VERSION, fields are only added.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum

from agent.decision.event_kind import ConditionKind
from agent.reporting.status import Level
from agent.toolkit.text import clean, enumeration
from agent.toolkit.time_text import format_timestamp
from agent.toolkit.units import format_elapsed

VERSION = 1
MAX_NOTICES = 20
"""The limit for one message. Further notices are only counted."""
MAX_TEXT_LENGTH = 400
DELAYED_AFTER_S = 20.0
"""A message that is older than this when it is sent includes its original time."""


class Stage(StrEnum):
    """The stage of the condition that a notice reports."""

    BEGAN = "began"
    LASTS = "lasts"
    OVER = "over"
    HAPPENED = "happened"
    """A one-off event rather than a lasting condition."""


@dataclass(frozen=True, slots=True)
class Notice:
    """One item of a notification. `wall_s`: when the condition began or resolved, or when the event happened."""

    event: str
    subject: str
    """The name of the group, check or other object that the notice is about."""
    stage: Stage
    level: Level
    sentence: str
    wall_s: float
    why: str = ""
    todo: str = ""
    command: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    """Those of a check."""
    finding: str = ""
    """The key of a finding, if the notice is about one of several that put a group at risk."""

    @property
    def line(self) -> str:
        return f"{self.sentence}{';' if ':' in self.sentence else ':'} {self.why}" if self.why else self.sentence

    @property
    def severity(self) -> str:
        """`level` and `stage` as the label that begins the text."""
        if self.stage is Stage.OVER:
            return "[RESOLVED]"
        return {Level.BAD: "[CRITICAL]", Level.GOOD: "[INFO]"}.get(self.level, "[WARNING]")

    @property
    def is_urgent(self) -> bool:
        return self.level is Level.BAD and self.stage is not Stage.OVER


@dataclass(frozen=True, slots=True)
class Message:
    """A notification: the notices that are sent together."""

    identity: str
    node: str
    """The node that created the message."""
    wall_s: float
    notices: tuple[Notice, ...]
    more: int = 0
    """The number of notices that were left out."""
    link: str = ""
    """The URL of the web UI, or "" if it is not reachable from other hosts."""
    remark: str = ""
    """A remark about the notifications themselves, such as a rate limit."""

    @property
    def is_urgent(self) -> bool:
        return any(notice.is_urgent for notice in self.notices)


# ------------------------------------------------------------------ building messages


def build_message(identity: str, node: str, wall_s: float, link: str, notices: Iterable[Notice], more: int = 0) -> Message:
    """Build a message with the most urgent notices first. Notices beyond MAX_NOTICES are only counted."""
    ordered = sorted((_sanitised(notice) for notice in notices), key=_sort_key)
    return Message(identity, node, wall_s, tuple(ordered[:MAX_NOTICES]), more + len(ordered[MAX_NOTICES:]), link)


def _sanitised(notice: Notice) -> Notice:
    """Reduce the texts, which may come from servers and alerts, to single printable lines of limited length."""
    return replace(notice, sentence=clean(notice.sentence, MAX_TEXT_LENGTH), why=clean(notice.why, MAX_TEXT_LENGTH))


def _sort_key(notice: Notice) -> tuple[bool, bool, float]:
    return not notice.is_urgent, notice.stage is Stage.OVER, notice.wall_s


def merge_messages(messages: tuple[Message, ...]) -> Message:
    """Merge queued messages into one. Only the latest notice about each condition is kept, but every event is."""
    newest = messages[-1]
    if len(messages) == 1:
        return newest
    latest: dict[tuple[str, ...], Notice] = {}
    for number, notice in enumerate(notice for message in messages for notice in message.notices):
        if notice.stage is Stage.OVER:  # which ends the findings of its group too
            latest = {key: earlier for key, earlier in latest.items() if key[:2] != (notice.event, notice.subject)}
        latest[notice.event, notice.subject, str(number) if notice.stage is Stage.HAPPENED else notice.finding] = notice
    more = sum(message.more for message in messages)
    return build_message(newest.identity, newest.node, messages[0].wall_s, newest.link, latest.values(), more)


# ------------------------------------------------------------------ as text


def title_of(message: Message) -> str:
    """Return a one-line title, for an email subject or a push notification."""
    first = (
        f"{message.notices[0].severity} {message.notices[0].sentence}" if message.notices else f"{message.more} notifications from quorate"
    )
    others = len(message.notices) - 1 + message.more
    return f"{first} (and {others} more)" if message.notices and others else first


def text_of(message: Message, wall_s: float) -> str:
    """Return the full text. `wall_s` is the current time, so that a delayed message can include its original times."""
    is_late = wall_s - message.wall_s > DELAYED_AFTER_S
    lines = _lines(message.notices, is_late=is_late)
    lines += [f"and {message.more} more"] if message.more else []
    lines += [f"This notification was delayed by {format_elapsed(wall_s - message.wall_s)}."] if is_late else []
    return "\n".join([*lines, *filter(None, (message.remark, message.link))])


@dataclass(frozen=True, slots=True)
class _Paragraph:
    """The problems that have one remedy. `groups_by_finding` has the further findings of groups that already have a headline."""

    remedy: str
    headlines: list[str] = field(default_factory=list)
    groups_by_finding: dict[str, list[str]] = field(default_factory=dict)

    def lines(self) -> list[str]:
        further = (f"Also in {enumeration(groups)}: {finding}" for finding, groups in self.groups_by_finding.items())
        return [*self.headlines, *further, *filter(None, (self.remedy,))]


def _lines(notices: tuple[Notice, ...], *, is_late: bool) -> list[str]:
    """Return a line for each problem, and one for its remedy. A group's state, a further finding and a remedy are not repeated."""
    paragraphs: dict[str | int, _Paragraph] = {}
    states: set[tuple[str, str]] = set()
    for number, notice in enumerate(notices):
        remedy = f"{notice.todo}: {notice.command}" if notice.command and notice.todo else notice.todo
        paragraph = paragraphs.setdefault(remedy or number, _Paragraph(remedy))
        if notice.event == ConditionKind.AT_RISK and notice.why and (notice.subject, notice.sentence) in states:
            paragraph.groups_by_finding.setdefault(notice.why, []).append(notice.subject)
        else:
            paragraph.headlines.append(_headline(notice, is_late=is_late))
        states.add((notice.subject, notice.sentence))
    return [line for paragraph in paragraphs.values() for line in paragraph.lines()]


def _headline(notice: Notice, *, is_late: bool) -> str:
    time_prefix = f"({datetime.fromtimestamp(notice.wall_s, UTC):%H:%M} UTC) " if is_late else ""
    labels = f" [{', '.join(f'{name}={value}' for name, value in sorted(notice.labels.items()))}]" if notice.labels else ""
    return f"{notice.severity} {time_prefix}{notice.line}{labels}"


# ------------------------------------------------------------------ as JSON


def webhook_body(message: Message, wall_s: float) -> dict[str, object]:
    """Return the JSON body for a webhook. Chats that accept Slack's format show `text` and ignore the other fields."""
    is_urgent = any(notice.is_urgent for notice in message.notices)
    is_resolved = all(notice.stage is Stage.OVER or notice.level is Level.GOOD for notice in message.notices)
    non_urgent_level = Level.GOOD if is_resolved else Level.FAIR
    return {
        "version": VERSION,
        "text": escape_for_chat(text_of(message, wall_s)),
        "title": title_of(message),
        "level": (Level.BAD if is_urgent else non_urgent_level).value,
        "node": message.node,
        "time": format_timestamp(message.wall_s),
        "link": message.link,
        "notices": [_notice_json(notice) for notice in message.notices],
        "more": message.more,
    }


def _notice_json(notice: Notice) -> Mapping[str, object]:
    return {
        "event": notice.event,
        "subject": notice.subject,
        "stage": notice.stage.value,
        "level": notice.level.value,
        "sentence": notice.sentence,
        "why": notice.why,
        "todo": notice.todo,
        "command": notice.command,
        "time": format_timestamp(notice.wall_s),
        "labels": dict(notice.labels),
    }


_CHAT_ESCAPES = {"&": "&amp;", "<": "&lt;", ">": "&gt;"}
_MENTION_OR_LINK = re.compile(r"@(?=(?:all|channel|everyone|here)\b)|\](?=\()", re.IGNORECASE)


def escape_for_chat(text: str) -> str:
    """Escape the text for a chat, so that a message from a server or an alert cannot mention users or create links."""
    return _MENTION_OR_LINK.sub("\\g<0>\u200b", "".join(_CHAT_ESCAPES.get(character, character) for character in text))
