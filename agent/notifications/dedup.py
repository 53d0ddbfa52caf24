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
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""
MOST_KNOWN = 1000
"""The limit on open problems that have been notified. Further ones are not notified."""
MOST_UNSENT = 3
MOST_MARKS = 50


@dataclass(frozen=True, slots=True)
class Known:
    """A problem that has been notified. `by`: the node that reported it and will report its resolution."""

    may_grow: ClassVar[bool] = True
    by: str
    began_wall_s: float
    times: int = 1
    """The number of notifications that were sent about it."""
    was_down: bool = True
    """Whether `AlertCondition.is_down` was set in any of those notifications."""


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
        """Return the log with one more unsent message, and with the problems that are notified once it is sent."""
        unsent = (*self.unsent, Unsent(message, (message.node,)))[-MOST_UNSENT:]
        return NotificationLog(known, unsent, (*self.marks, *marks)[-MOST_MARKS:])

    def without(self, messages: frozenset[str]) -> NotificationLog:
        """Return the log without these messages. They have been sent, or will be by the node that has them on its disk."""
        return replace(self, unsent=tuple(each for each in self.unsent if each.message.identity not in messages))

    def passed_on(self, message: str, node: str) -> NotificationLog:
        """Return the log with the message assigned to `node`. Its previous owner no longer sends it."""
        before = next((each.tried[-1] for each in self.unsent if each.message.identity == message), node)
        passed = (replace(each, tried=(*each.tried, node)) if each.message.identity == message else each for each in self.unsent)
        return replace(self, unsent=tuple(passed), marks=(*self.marks, f"{message}/{before}")[-MOST_MARKS:])

    def is_others(self, message: str, node: str) -> bool:
        """Return whether `node` had this message and another node has taken it over."""
        has = next((each.tried[-1] for each in self.unsent if each.message.identity == message), None)
        return f"{message}/{node}" in self.marks if has is None else has != node


NOTHING = NotificationLog({})


@dataclass(frozen=True, slots=True)
class VersionedLog:
    """A channel's log and the index of its key, which is 0 if the key does not exist."""

    told: NotificationLog = NOTHING
    index: int = 0


def told_in(snapshot: Snapshot) -> dict[str, VersionedLog]:
    """Return the log of each channel in the snapshot."""
    return {
        key.removeprefix(FOLDER): VersionedLog(decode(NotificationLog, entry.value) or NOTHING, entry.index)
        for key, entry in snapshot.entries.items()
    }


def writing(channel: str, told: NotificationLog, index: int) -> Operation:
    """Build the operation that writes a channel's log if its key still has `index`."""
    return Operation(Verb.CAS, f"{FOLDER}{channel}", index=index, value=encode(told))


BY_DAY = 6
"""A problem that is not urgent gets this many times longer to resolve by itself."""
GATHER_S = 3.0
"""An event is notified after this delay, so that its consequences are in the same message."""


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
        """Return the time until the next message may be sent.

        The last quarter of the limit is reserved for urgent messages, so that a flood of others cannot hide a write outage.
        """
        allowed = self.messages - (0 if is_urgent else self.messages // 4)
        ages_s = sorted(observer_elapsed_s(at, now) for at in sent)
        return max(0.0, self.within_s - ages_s[allowed - 1]) if len(ages_s) >= allowed else 0.0


@dataclass(frozen=True, slots=True)
class Seen:
    """The state of a condition, and since when this node has seen it without interruption."""

    is_ill: bool
    since: Instant
    down_since: Instant | None = None
    """Since when `AlertCondition.is_down` has been set without interruption."""


@dataclass(frozen=True, slots=True)
class Happened:
    """A one-off event, and when this node learnt of it. `mark` identifies it across nodes if every node sees it."""

    notice: Notice
    at: Instant
    mark: str = ""


@dataclass(frozen=True, slots=True)
class NotifierInput:
    """One node's input at one moment. `notified` has the notified problems, each with when this node learnt of that."""

    node: str
    living: frozenset[str]
    standings: Mapping[str, AlertCondition]
    seen: Mapping[str, Seen]
    known: Mapping[str, tuple[Known, Instant]]
    now: Instant
    wall_s: float

    def may_speak(self, known: Known) -> bool:
        """Return whether this node sends the follow-ups for a problem. It does if it reported the problem, or the reporter is gone."""
        return known.by == self.node or known.by not in self.living


@dataclass(frozen=True, slots=True)
class Telling:
    """The notices to send now, and the notified problems afterwards."""

    notices: tuple[Notice, ...]
    known: Mapping[str, Known]


def looked(before: Mapping[str, Seen], standings: Iterable[AlertCondition], now: Instant) -> dict[str, Seen]:
    """Return the observations after another poll. A condition whose state is unknown keeps its previous observation."""
    after: dict[str, Seen] = {}
    for standing in standings:
        was = before.get(standing.key)
        if standing.is_ill is None:
            if was is not None:
                after[standing.key] = was
        else:
            same = was if was is not None and was.is_ill is standing.is_ill else Seen(standing.is_ill, now)
            down_since = (same.down_since or now) if standing.is_ill and standing.is_down else None
            after[standing.key] = same if down_since is same.down_since else replace(same, down_since=down_since)
    return after


def anew(seen: Mapping[str, Seen], before: Mapping[str, Known], after: Mapping[str, Known], now: Instant) -> dict[str, Seen]:
    """Restart the timers of the conditions that another node has just notified or resolved.

    This node then contradicts that node only if its own observation lasts for the full delay again.
    """
    changed = before.keys() ^ after.keys()
    return {key: Seen(each.is_ill, now, each.down_since and now) if key in changed else each for key, each in seen.items()}


def due(rules: Rules, sight: NotifierInput, happenings: tuple[Happened, ...]) -> Telling | None:
    """Return all notices that are due now, to be sent as one message, or None if nothing is due yet."""
    candidates = filter(None, (_word(rules, sight, key) for key in sight.standings))
    words = sorted(candidates, key=lambda word: not word.notice.is_urgent)
    room = max(0, MOST_KNOWN - len(sight.known))
    follow_ups = [word for word in words if word.key in sight.known]
    first_notices = [word for word in words if word.key not in sight.known]
    words = follow_ups + first_notices[:room]
    is_due = any(observer_elapsed_s(event.at, sight.now) >= GATHER_S for event in happenings)
    if not is_due and not any(word.is_due for word in words):
        return None
    kept = {key: problem for key, (problem, _) in sight.known.items() if key in sight.standings or not sight.may_speak(problem)}
    for word in words:
        kept.pop(word.key, None)
        if word.known is not None:
            kept[word.key] = word.known
    return Telling((*(each.notice for each in happenings), *(word.notice for word in words)), kept)


@dataclass(frozen=True, slots=True)
class _Word:
    """A possible notice about one condition.

    If `is_due`, it justifies a message; otherwise it is sent only along with one. `notified` is None if the problem is resolved.
    """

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
