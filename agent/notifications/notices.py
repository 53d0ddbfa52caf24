"""Notifications as values, as text and as JSON. Pure.

The text states the severity and the problem first, and then the action. docs/notifications.md describes the JSON; within
one VERSION, fields are only added.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from enum import StrEnum

from agent.decision.event_kind import ConditionKind
from agent.reporting.status import Level
from agent.toolkit.text import clean, enumeration, shorten
from agent.toolkit.time_text import format_timestamp
from agent.toolkit.units import format_elapsed

VERSION = 1
MAX_NOTICES = 20
"""The most notices that a message shows in full. Further ones are only named."""
MAX_TEXT_LENGTH = 400
MAX_NAMES_LENGTH = 300
MAX_CHAT_LENGTH = 2000
"""The limit of a webhook's text. It is Discord's, the lowest among the chats that accept Slack's format."""
MAX_BRIEF_LENGTH = 100
OUTAGES = (ConditionKind.NO_WRITES, ConditionKind.SITE_LOST, ConditionKind.TRAFFIC_OUTAGE)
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
    has_escalated: bool = False
    """The problem has become worse since it was first notified."""

    @property
    def problem(self) -> str:
        """What identifies a condition from its start to its end, or one event."""
        return f"{self.event}/{self.subject}" + (f"/{self.wall_s}" if self.stage is Stage.HAPPENED else "")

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

    @property
    def is_outage(self) -> bool:
        return self.is_urgent and self.event in OUTAGES

    def brief(self) -> Notice:
        """Return the notice without its cause and remedy."""
        return replace(self, sentence=shorten(self.sentence, MAX_BRIEF_LENGTH), why="", todo="", command="", labels={})


@dataclass(frozen=True, slots=True)
class Message:
    """A notification: the notices that are sent together."""

    identity: str
    node: str
    """The node that created the message."""
    wall_s: float
    notices: tuple[Notice, ...]
    more: int = 0
    """The number of further notices, including those in `omitted`."""
    link: str = ""
    """The URL of the web UI, or "" if it is not reachable from other hosts."""
    remark: str = ""
    """A remark about the notifications themselves, such as a rate limit."""
    omitted: tuple[Notice, ...] = ()
    """The further notices that are known. A chat gets only their names, but each opens or closes its incident."""
    installation: str = ""
    """Distinguishes the incidents of installations that notify the same service."""

    @property
    def all_notices(self) -> tuple[Notice, ...]:
        return (*self.notices, *self.omitted)

    @property
    def is_urgent(self) -> bool:
        return any(notice.is_urgent for notice in self.notices)

    @property
    def level(self) -> Level:
        """The level of the worst notice that is not a resolution."""
        is_resolved = all(notice.stage is Stage.OVER or notice.level is Level.GOOD for notice in self.notices)
        return Level.BAD if self.is_urgent else Level.GOOD if is_resolved else Level.FAIR

    def with_notices(self, notices: Iterable[Notice], shown: int = MAX_NOTICES) -> Message:
        """Return the message with these notices instead of its own, the most urgent first."""
        ordered = tuple(sorted(notices, key=_sort_key))
        omitted = ordered[shown:]
        return replace(self, notices=ordered[:shown], omitted=omitted, more=self.more - len(self.omitted) + len(omitted))

    def brief(self) -> Message:
        """Return what a receiver is offered when it has refused the message: one headline, and the names of the other problems."""
        return self.with_notices((notice.brief() for notice in self.all_notices), shown=1)


# ------------------------------------------------------------------ building messages


def build_message(identity: str, node: str, wall_s: float, link: str, notices: Iterable[Notice], more: int = 0) -> Message:
    """Build a message. `more` is the number of notices that have been lost."""
    return Message(identity, node, wall_s, (), more, link).with_notices(map(_sanitised, notices))


def _sanitised(notice: Notice) -> Notice:
    """Reduce the texts, which may come from servers and alerts, to single printable lines of limited length."""
    return replace(notice, sentence=clean(notice.sentence, MAX_TEXT_LENGTH), why=clean(notice.why, MAX_TEXT_LENGTH))


def _sort_key(notice: Notice) -> tuple[bool, bool, bool, float]:
    return not notice.is_outage, not notice.is_urgent, notice.stage is Stage.OVER, notice.wall_s


def without_superseded(earlier: Message, later: Message) -> Message:
    """Return the earlier message without the conditions that the later one has news of. Every event is kept."""
    ended = {notice.problem for notice in later.all_notices if notice.stage is Stage.OVER}  # which ends a group's findings too
    updated = {(notice.problem, notice.finding) for notice in later.all_notices if notice.stage is not Stage.HAPPENED}
    kept = [notice for notice in earlier.all_notices if notice.problem not in ended and (notice.problem, notice.finding) not in updated]
    return earlier if len(kept) == len(earlier.all_notices) else earlier.with_notices(kept)


def merge_messages(messages: tuple[Message, ...]) -> Message:
    """Merge messages, oldest first, into one."""
    merged = messages[0]
    for message in messages[1:]:
        earlier = without_superseded(merged, message)
        both = replace(message, wall_s=earlier.wall_s, more=message.more + earlier.more - len(earlier.omitted))
        merged = both.with_notices((*earlier.all_notices, *message.all_notices))
    return merged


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
    names = dict.fromkeys(notice.subject + (" (resolved)" if notice.stage is Stage.OVER else "") for notice in message.omitted)
    lines += [f"and {message.more} more{': ' if names else ''}{shorten(', '.join(names), MAX_NAMES_LENGTH)}"] if message.more else []
    lines += [f"This notification was delayed by {format_elapsed(wall_s - message.wall_s)}."] if is_late else []
    return "\n".join([*lines, *filter(None, (message.remark, message.link))])


def texts_of(message: Message, wall_s: float) -> Iterator[str]:
    """Yield the full text, and then texts that show ever fewer notices in full. A receiver gets the first that fits its limit."""
    for shown in range(max(1, len(message.notices)), 0, -1):
        yield text_of(message.with_notices(message.all_notices, shown), wall_s)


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
    for text in map(escape_for_chat, texts_of(message, wall_s)):
        if len(text) <= MAX_CHAT_LENGTH:
            break
    return {
        "version": VERSION,
        "text": shorten(text, MAX_CHAT_LENGTH),
        "title": title_of(message),
        "level": message.level.value,
        "node": message.node,
        "time": format_timestamp(message.wall_s),
        "link": message.link,
        "notices": [_notice_json(notice) for notice in message.notices],
        "more": message.more,
        "omitted": [_identity_json(notice) for notice in message.omitted],
    }


def _identity_json(notice: Notice) -> Mapping[str, object]:
    return {"event": notice.event, "subject": notice.subject, "stage": notice.stage.value, "level": notice.level.value}


def _notice_json(notice: Notice) -> Mapping[str, object]:
    return {
        **_identity_json(notice),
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
