"""Decides when to notify: conditions that have lasted long enough, resolutions and reminders, combined into one message. Pure.

Each node observes everything itself, but the record of sent notifications is shared. The node that reported a problem also reports its
resolution, unless it is gone, so nodes with different views never contradict each other in turn.

Each channel has one key. A message stays there until it is sent, and another node sends it if its own cannot. Everything is bounded, and an
unreadable value is treated as empty.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import ClassVar

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode, encode
from agent.decision.transaction import Operation, Verb
from agent.notifications.notices import Message, Notice, Stage
from agent.notifications.troubles import AlertCondition
from agent.toolkit.instant import Instant, observer_elapsed_s

FOLDER = "_notify/"
"""Beside the groups' folders; no group's name begins with `_`."""
MOST_KNOWN = 1000
"""Of more than that nobody is told."""
MOST_UNSENT = 3
MOST_MARKS = 50


@dataclass(frozen=True, slots=True)
class Known:
    """A problem that has been notified. `by`: the node that reported it and will report its resolution."""

    may_grow: ClassVar[bool] = True
    by: str
    began_wall_s: float
    times: int = 1
    """How often."""
    was_down: bool = True
    """`AlertCondition.is_down` in any of the notifications."""


@dataclass(frozen=True, slots=True)
class Unsent:
    """A notification that is not delivered yet. `tried`: the nodes that have had it; the last one has it now."""

    may_grow: ClassVar[bool] = True
    message: Message
    tried: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NotificationLog:
    """One channel's record of notifications. `marks`: events that every node sees and that one has already reported."""

    may_grow: ClassVar[bool] = True
    known: Mapping[str, Known]
    unsent: tuple[Unsent, ...] = ()
    marks: tuple[str, ...] = ()

    def also(self, known: Mapping[str, Known], message: Message, marks: tuple[str, ...]) -> NotificationLog:
        """With one message more, after which people know this."""
        unsent = (*self.unsent, Unsent(message, (message.node,)))[-MOST_UNSENT:]
        return NotificationLog(known, unsent, (*self.marks, *marks)[-MOST_MARKS:])

    def without(self, messages: frozenset[str]) -> NotificationLog:
        """These were sent, or will be by the node that has them on its disk."""
        return replace(self, unsent=tuple(each for each in self.unsent if each.message.identity not in messages))

    def passed_on(self, message: str, node: str) -> NotificationLog:
        """From now on this node sends it, and the one before it does not."""
        before = next((each.tried[-1] for each in self.unsent if each.message.identity == message), node)
        passed = (replace(each, tried=(*each.tried, node)) if each.message.identity == message else each for each in self.unsent)
        return replace(self, unsent=tuple(passed), marks=(*self.marks, f"{message}/{before}")[-MOST_MARKS:])

    def is_others(self, message: str, node: str) -> bool:
        """Whether this node had it, and another one took it over."""
        has = next((each.tried[-1] for each in self.unsent if each.message.identity == message), None)
        return f"{message}/{node}" in self.marks if has is None else has != node


NOTHING = NotificationLog({})


@dataclass(frozen=True, slots=True)
class VersionedLog:
    """The value and the index of its key; 0: there is none."""

    told: NotificationLog = NOTHING
    index: int = 0


def told_in(snapshot: Snapshot) -> dict[str, VersionedLog]:
    """By channel."""
    return {
        key.removeprefix(FOLDER): VersionedLog(decode(NotificationLog, entry.value) or NOTHING, entry.index)
        for key, entry in snapshot.entries.items()
    }


def writing(channel: str, told: NotificationLog, index: int) -> Operation:
    """Write it if its key still has this index."""
    return Operation(Verb.CAS, f"{FOLDER}{channel}", index=index, value=encode(told))


BY_DAY = 6
"""What is not urgent has so many times longer to pass by itself."""
GATHER_S = 3.0
"""What happens is told so much later, with all that follows from it."""


@dataclass(frozen=True, slots=True)
class Rules:
    """A channel's delay before notifying, and its reminder interval."""

    after_s: float
    repeat_s: float


@dataclass(frozen=True, slots=True)
class Limit:
    """A rate limit: the maximum number of messages within a period."""

    messages: int
    within_s: float

    def opens_in_s(self, sent: Iterable[Instant], now: Instant, *, is_urgent: bool) -> float:
        """When the next one may go. The last quarter is kept for what is urgent: no storm hides a group that takes no writes."""
        allowed = self.messages - (0 if is_urgent else self.messages // 4)
        ages_s = sorted(observer_elapsed_s(at, now) for at in sent)
        return max(0.0, self.within_s - ages_s[allowed - 1]) if len(ages_s) >= allowed else 0.0


@dataclass(frozen=True, slots=True)
class Seen:
    """The state of a condition, and since when this node has seen it without interruption."""

    is_ill: bool
    since: Instant
    down_since: Instant | None = None
    """The same for `AlertCondition.is_down`."""


@dataclass(frozen=True, slots=True)
class Happened:
    """A one-off event, and when this node learnt of it. `mark` identifies it across nodes if every node sees it."""

    notice: Notice
    at: Instant
    mark: str = ""


@dataclass(frozen=True, slots=True)
class NotifierInput:
    """One node's input at one moment. `known`: the notified problems, each with when this node learnt that it was notified."""

    node: str
    living: frozenset[str]
    standings: Mapping[str, AlertCondition]
    seen: Mapping[str, Seen]
    known: Mapping[str, tuple[Known, Instant]]
    now: Instant
    wall_s: float

    def may_speak(self, known: Known) -> bool:
        """Whether it is this node's to go on with what was told."""
        return known.by == self.node or known.by not in self.living


@dataclass(frozen=True, slots=True)
class Telling:
    """The notices to send now, and the notified problems afterwards."""

    notices: tuple[Notice, ...]
    known: Mapping[str, Known]


def looked(before: Mapping[str, Seen], standings: Iterable[AlertCondition], now: Instant) -> dict[str, Seen]:
    """After one more look. Where nobody can tell it stays as it was."""
    after: dict[str, Seen] = {}
    for standing in standings:
        was = before.get(standing.key)
        if standing.is_ill is None:
            after |= {} if was is None else {standing.key: was}
        else:
            same = was if was is not None and was.is_ill is standing.is_ill else Seen(standing.is_ill, now)
            down_since = (same.down_since or now) if standing.is_ill and standing.is_down else None
            after[standing.key] = same if down_since is same.down_since else replace(same, down_since=down_since)
    return after


def anew(seen: Mapping[str, Seen], before: Mapping[str, Known], after: Mapping[str, Known], now: Instant) -> dict[str, Seen]:
    """After news of what people know: what another node told just now has to last anew before this one contradicts it."""
    changed = before.keys() ^ after.keys()
    return {key: Seen(each.is_ill, now, each.down_since and now) if key in changed else each for key, each in seen.items()}


def due(rules: Rules, sight: NotifierInput, happenings: tuple[Happened, ...]) -> Telling | None:
    """All that is to be told now, in one message; None: nothing yet."""
    words = sorted(filter(None, (_word(rules, sight, key) for key in sight.standings)), key=lambda word: not word.notice.is_urgent)
    room = max(0, MOST_KNOWN - len(sight.known))
    words = [word for word in words if word.key in sight.known] + [word for word in words if word.key not in sight.known][:room]
    is_due = any(observer_elapsed_s(each.at, sight.now) >= GATHER_S for each in happenings)
    if not is_due and not any(word.is_due for word in words):
        return None
    kept = {key: each for key, (each, _) in sight.known.items() if key in sight.standings or not sight.may_speak(each)}
    for word in words:
        kept.pop(word.key, None)
        kept |= {} if word.known is None else {word.key: word.known}
    return Telling((*(each.notice for each in happenings), *(word.notice for word in words)), kept)


@dataclass(frozen=True, slots=True)
class _Word:
    """What can be said of one thing. `is_due`: it is worth a message; else it comes along with one. `known`: None: it is over."""

    key: str
    notice: Notice
    known: Known | None
    is_due: bool


def _word(rules: Rules, sight: NotifierInput, key: str) -> _Word | None:
    stands = sight.seen.get(key)
    told = sight.known.get(key)
    standing = sight.standings[key]
    if stands is None:
        return None
    lasted_s = observer_elapsed_s(stands.since, sight.now)
    if stands.is_ill and not standing.sentence:  # its state is unknown now, so there is nothing to say
        return None
    down_s = -1.0 if stands.down_since is None else observer_elapsed_s(stands.down_since, sight.now)
    is_down_long = down_s >= rules.after_s * (1 if standing.is_urgent else BY_DAY)
    if told is None:
        if not stands.is_ill or lasted_s < rules.after_s / 2:
            return None
        ill_s = max(lasted_s, standing.for_s)
        notice = standing.notice(Stage.BEGAN, sight.wall_s, ill_s)
        begun = Known(sight.node, sight.wall_s - ill_s, was_down=standing.is_down)
        return _Word(key, notice, begun, is_down_long or lasted_s >= rules.after_s * BY_DAY)
    known, at = told
    if not sight.may_speak(known):
        return None
    ill_s = max(0.0, sight.wall_s - known.began_wall_s)
    if not stands.is_ill:
        notice = standing.notice(Stage.OVER, sight.wall_s, max(0.0, ill_s - lasted_s))
        return _Word(key, notice, None, lasted_s >= rules.after_s) if lasted_s >= rules.after_s / 2 else None
    is_worse = is_down_long and not known.was_down
    if not is_worse and observer_elapsed_s(at, sight.now) < rules.repeat_s:
        return None
    again = replace(known, by=sight.node, times=known.times + 1, was_down=known.was_down or standing.is_down)
    return _Word(key, standing.notice(Stage.BEGAN if is_worse else Stage.LASTS, sight.wall_s, ill_s), again, is_due=True)
