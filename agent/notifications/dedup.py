"""Decides when to notify: conditions that have lasted long enough, resolutions and reminders, combined into one message. Pure.

Each node observes everything itself, but the record of sent notifications is shared. The node that reported a problem also reports its
resolution, unless it is gone, so nodes with different views never contradict each other in turn.

Each channel has one key for its log. A message stays there until it is sent, and another node sends it if its own cannot. Everything is
bounded, and an unreadable value is treated as empty.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from agent.coordination.coordinator import Snapshot
from agent.coordination.values import decode, encode
from agent.decision.event_kind import ConditionKind
from agent.decision.transaction import Operation, Verb
from agent.notifications.conditions import AlertCondition, whole_of
from agent.notifications.notices import OUTAGES, Message, Notice, Stage
from agent.toolkit.instant import Instant, observer_elapsed_s

KEY_PREFIX = "_notify/"
"""Stored next to the groups' key prefixes. It cannot collide with them, because no group name begins with `_`."""
MAX_NOTIFIED = 1000
"""The limit on open problems that have been notified. Further ones are not notified."""
MAX_UNSENT = 3
MAX_SHARED_OMITTED = 230
"""How many of a message's further notices another node can take over. The log must fit into one value of the coordinator."""
MAX_MARKS = 50


@dataclass(frozen=True, slots=True)
class NotifiedProblem:
    """A problem that has been notified. `by`: the node that reported it and will report its resolution."""

    by: str
    began_wall_s: float
    times: int = 1
    """The number of notifications that were sent about it."""
    was_down: bool = True
    """Whether `AlertCondition.is_down` was set in any of those notifications."""
    has_escalated: bool = False
    """It was notified before it was down, and again when it was."""


@dataclass(frozen=True, slots=True)
class UnsentMessage:
    """A notification that is not delivered yet. `tried`: the nodes that have had it; the last one has it now."""

    message: Message
    tried: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NotificationLog:
    """One channel's record of notifications. `marks`: events that every node sees and that one has already reported."""

    known: Mapping[str, NotifiedProblem]
    unsent: tuple[UnsentMessage, ...] = ()
    marks: tuple[str, ...] = ()
    installation: str = ""
    """That of the first message. It is kept, so that an incident can be closed after the configuration has changed."""

    def with_message(self, known: Mapping[str, NotifiedProblem], message: Message, marks: tuple[str, ...]) -> NotificationLog:
        """Return a copy of the notification log with `message` added as unsent.

        `known` replaces the log's notified problems, and already includes the changes that the message announces.
        """
        shared = replace(message, omitted=tuple(notice.brief() for notice in message.omitted[:MAX_SHARED_OMITTED]))
        unsent = (*self.unsent, UnsentMessage(shared, (message.node,)))[-MAX_UNSENT:]
        return NotificationLog(known, unsent, (*self.marks, *marks)[-MAX_MARKS:], message.installation)

    def without(self, messages: frozenset[str]) -> NotificationLog:
        """Return a copy of the notification log without these unsent messages.

        Each of them has either been sent, or is stored on the disk of a node that will send it.
        """
        return replace(self, unsent=tuple(unsent for unsent in self.unsent if unsent.message.identity not in messages))

    def reassigned(self, message: str, node: str) -> NotificationLog:
        """Return the log with the message assigned to `node`. Its previous owner no longer sends it."""
        previous_owner = next((unsent.tried[-1] for unsent in self.unsent if unsent.message.identity == message), node)
        updated = (replace(unsent, tried=(*unsent.tried, node)) if unsent.message.identity == message else unsent for unsent in self.unsent)
        return replace(self, unsent=tuple(updated), marks=(*self.marks, f"{message}/{previous_owner}")[-MAX_MARKS:])

    def is_taken_over(self, message: str, node: str) -> bool:
        """Return whether another node has taken over the delivery of this message from `node`."""
        owner = next((unsent.tried[-1] for unsent in self.unsent if unsent.message.identity == message), None)
        return f"{message}/{node}" in self.marks if owner is None else owner != node


EMPTY_LOG = NotificationLog({})


@dataclass(frozen=True, slots=True)
class VersionedLog:
    """A channel's log and the index of its key, which is 0 if the key does not exist."""

    sent_log: NotificationLog = EMPTY_LOG
    index: int = 0
    shared: tuple[tuple[str, Notice], ...] = ()
    """The leader changes that the nodes have last shared, with their marks."""

    def concurrent_with(self, events: Iterable[PendingEvent]) -> dict[str, Notice]:
        """Return the other nodes' leader changes that are not notified yet, and happened at about the same time as one of `events`."""
        own = {event.mark: event.notice.wall_s for event in events if event.mark}
        return {
            mark: notice
            for mark, notice in self.shared
            if mark not in own and mark not in self.sent_log.marks
            if any(abs(notice.wall_s - wall_s) <= 2 * EVENT_BATCH_DELAY_S for wall_s in own.values())
        }


@dataclass(frozen=True, slots=True)
class SharedEvents:
    """The leader changes that one node is about to notify, by mark. The first node that sends its own includes those of the others."""

    notices: Mapping[str, Notice]


def parse_logs(snapshot: Snapshot) -> dict[str, VersionedLog]:
    """Return the log of each channel in the snapshot."""
    logs: dict[str, VersionedLog] = {}
    for key, entry in snapshot.entries.items():
        channel, _, node = key.removeprefix(KEY_PREFIX).partition("/")
        stored = logs.get(channel, VersionedLog())
        if not node:
            logs[channel] = replace(stored, sent_log=decode(NotificationLog, entry.value) or EMPTY_LOG, index=entry.index)
        elif (events := decode(SharedEvents, entry.value)) is not None:
            logs[channel] = replace(stored, shared=(*stored.shared, *events.notices.items()))
    return logs


def share_operation(channel: str, node: str, notices: Mapping[str, Notice]) -> Operation:
    """Build the operation that shares a node's leader changes."""
    return Operation(Verb.SET, f"{KEY_PREFIX}{channel}/{node}", value=encode(SharedEvents(notices)))


def write_operation(channel: str, sent_log: NotificationLog, index: int) -> Operation:
    """Build the operation that writes a channel's log if its key still has `index`."""
    return Operation(Verb.CAS, f"{KEY_PREFIX}{channel}", index=index, value=encode(sent_log))


NON_URGENT_DELAY_FACTOR = 6
"""A problem that is not urgent gets this many times longer to resolve by itself."""
EVENT_BATCH_DELAY_S = 3.0
"""An event is notified after this delay, so that its consequences are in the same message."""


@dataclass(frozen=True, slots=True)
class ChannelTiming:
    """A channel's delay before notifying, and its reminder interval."""

    after_s: float
    repeat_s: float


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A rate limit: the maximum number of messages within a period."""

    messages: int
    within_s: float

    def delay_s(self, sent: Iterable[Instant], now: Instant, *, is_urgent: bool) -> float:
        """Return the time until the next message may be sent.

        The last quarter of the limit is reserved for urgent messages, so that a flood of others cannot hide a write outage.
        """
        allowed = self.messages - (0 if is_urgent else self.messages // 4)
        ages_s = sorted(observer_elapsed_s(at, now) for at in sent)
        return max(0.0, self.within_s - ages_s[allowed - 1]) if len(ages_s) >= allowed else 0.0


@dataclass(frozen=True, slots=True)
class ObservedCondition:
    """The state of a condition, and since when this node has seen it without interruption."""

    is_failing: bool
    since: Instant
    down_since: Instant | None = None
    """Since when `AlertCondition.is_down` has been set without interruption."""


@dataclass(frozen=True, slots=True)
class PendingEvent:
    """A one-off event, and when this node learnt of it. `mark` identifies it across nodes if every node sees it."""

    notice: Notice
    at: Instant
    mark: str = ""
    is_superfluous_if_paged: bool = False
    """It only reports a group's outage, so it is dropped if that outage has been notified meanwhile."""


@dataclass(frozen=True, slots=True)
class NotifierInput:
    """One node's input at one moment. `notified` has the notified problems, each with when this node learnt of that."""

    node: str
    reachable_nodes: frozenset[str]
    conditions: Mapping[str, AlertCondition]
    observed: Mapping[str, ObservedCondition]
    notified: Mapping[str, tuple[NotifiedProblem, Instant]]
    now: Instant
    wall_s: float

    def is_responsible_for(self, known: NotifiedProblem) -> bool:
        """Return whether this node sends the follow-up notifications for a problem.

        It does so if it sent the first notification, or if the node that sent it is unreachable.
        """
        return known.by == self.node or known.by not in self.reachable_nodes


@dataclass(frozen=True, slots=True)
class DueNotices:
    """The notices to send now, and the notified problems afterwards."""

    notices: tuple[Notice, ...]
    notified: Mapping[str, NotifiedProblem]


def update_observations(
    previous: Mapping[str, ObservedCondition], conditions: Iterable[AlertCondition], now: Instant
) -> dict[str, ObservedCondition]:
    """Return this node's observations of the alert conditions, updated with the latest poll.

    A condition whose state is currently unknown keeps its previous observation, except that a group must be seen to stay healthy.
    """
    observations: dict[str, ObservedCondition] = {}
    for condition in conditions:
        last = previous.get(condition.key)
        if condition.is_failing is None:
            if last is not None and (last.is_failing or condition.event is not ConditionKind.AT_RISK):
                observations[condition.key] = last
        else:
            observation = (
                last if last is not None and last.is_failing is condition.is_failing else ObservedCondition(condition.is_failing, now)
            )
            down_since = (observation.down_since or now) if condition.is_failing and condition.is_down else None
            observations[condition.key] = (
                observation if down_since is observation.down_since else replace(observation, down_since=down_since)
            )
    return observations


def restart_observations(
    observed: Mapping[str, ObservedCondition], before: Mapping[str, NotifiedProblem], after: Mapping[str, NotifiedProblem], now: Instant
) -> dict[str, ObservedCondition]:
    """Restart the timers of the alert conditions that another node has just notified or resolved.

    If this node disagrees, it then sends a contradicting notification only after its own observation has lasted for the full delay again.
    """
    changed = before.keys() ^ after.keys()
    return {
        key: ObservedCondition(observation.is_failing, now, observation.down_since and now) if key in changed else observation
        for key, observation in observed.items()
    }


def due_notices(timing: ChannelTiming, inputs: NotifierInput, events: tuple[PendingEvent, ...]) -> DueNotices | None:
    """Return all notices that are due now, to be sent as one message, or None if nothing is due yet."""
    inputs = replace(inputs, notified={key: entry for key, entry in inputs.notified.items() if whole_of(key) in inputs.notified})
    updates = sorted(_without_early_outages(_updates(timing, inputs)), key=lambda update: not update.notice.is_urgent)
    free_slots = max(0, MAX_NOTIFIED - len(inputs.notified))
    follow_ups = [update for update in updates if update.key in inputs.notified]
    first_notices = [update for update in updates if update.key not in inputs.notified]
    updates = follow_ups + first_notices[:free_slots]
    is_due = any(observer_elapsed_s(event.at, inputs.now) >= EVENT_BATCH_DELAY_S for event in events)
    if not is_due and not any(update.is_due for update in updates):
        return None
    notified = {
        key: problem for key, (problem, _) in inputs.notified.items() if key in inputs.conditions or not inputs.is_responsible_for(problem)
    }
    for update in updates:
        notified.pop(update.key, None)
        if update.notified is not None:
            notified[update.key] = update.notified
    notified = {key: problem for key, problem in notified.items() if whole_of(key) in notified}
    notices: dict[tuple[str, ...], Notice] = {}
    for update in updates:  # a group and its first finding have the same words, and so has one finding on several nodes
        notices.setdefault((whole_of(update.key), update.notice.sentence, update.notice.why), update.notice)
    return DueNotices((*(event.notice for event in events), *notices.values()), notified)


@dataclass(frozen=True, slots=True)
class _Update:
    """A possible notice about one condition.

    If `is_due`, it justifies a message; otherwise it is sent only along with one. `notified` is None if the problem is resolved.
    """

    key: str
    notice: Notice
    notified: NotifiedProblem | None
    is_due: bool


def _without_early_outages(updates: Iterable[_Update]) -> list[_Update]:
    """Drop each outage that is not due, unless another is. It would make a page of a message, although it may end in time."""
    kept = list(updates)
    outages = [update for update in kept if update.notice.event in OUTAGES and update.notice.stage is Stage.BEGAN]
    return kept if any(update.is_due for update in outages) else [update for update in kept if update not in outages]


def _updates(timing: ChannelTiming, inputs: NotifierInput) -> Iterable[_Update]:
    """Return the possible notices. A finding is notified only while its group is, and repeated only in the group's reminder."""
    updates: dict[str, _Update] = {}
    for key, condition in inputs.conditions.items():
        whole = updates.get(whole_of(key))
        if condition.finding and whole is None and whole_of(key) not in inputs.notified:
            continue
        if whole is not None and whole.notice.stage is Stage.LASTS and condition.is_failing and key in inputs.notified:
            notice = replace(condition.notice(Stage.LASTS, whole.notice.wall_s, 0.0), sentence=whole.notice.sentence)
            updates[key] = _Update(key, notice, inputs.notified[key][0], is_due=False)
        elif (update := _update_for(timing, inputs, key)) is not None:
            updates[key] = update
    return updates.values()


def _update_for(timing: ChannelTiming, inputs: NotifierInput, key: str) -> _Update | None:
    observation = inputs.observed.get(key)
    notified = inputs.notified.get(key)
    condition = inputs.conditions[key]
    if observation is None:
        return None
    duration_s = observer_elapsed_s(observation.since, inputs.now)
    if observation.is_failing and not condition.sentence:  # its state is unknown now, so there is nothing to say
        return None
    down_s = -1.0 if observation.down_since is None else observer_elapsed_s(observation.down_since, inputs.now)
    is_down_long_enough = down_s >= timing.after_s * (1 if condition.is_urgent else NON_URGENT_DELAY_FACTOR)
    if notified is None:
        if not observation.is_failing or duration_s < timing.after_s / 2:
            return None
        failing_s = max(duration_s, condition.for_s)
        notice = condition.notice(Stage.BEGAN, inputs.wall_s, failing_s)
        new_problem = NotifiedProblem(inputs.node, inputs.wall_s - failing_s, was_down=condition.is_down)
        lasted_s = min(failing_s, 2 * duration_s)  # `for_s` may come from another node's clock
        return _Update(key, notice, new_problem, is_down_long_enough or lasted_s >= timing.after_s * NON_URGENT_DELAY_FACTOR)
    problem, notified_at = notified
    if not inputs.is_responsible_for(problem):
        return None
    failing_s = max(0.0, inputs.wall_s - problem.began_wall_s)
    if not observation.is_failing:
        notice = condition.notice(Stage.OVER, inputs.wall_s, max(0.0, failing_s - duration_s))
        notice = replace(notice, has_escalated=problem.has_escalated)
        delay_s = timing.after_s * (NON_URGENT_DELAY_FACTOR if condition.finding else 1)  # the rest of the group may recover too
        return _Update(key, notice, None, duration_s >= delay_s) if duration_s >= timing.after_s / 2 else None
    is_worse = is_down_long_enough and not problem.was_down
    if condition.finding or (not is_worse and observer_elapsed_s(notified_at, inputs.now) < timing.repeat_s):
        return None
    has_escalated = problem.has_escalated or (condition.is_down and not problem.was_down)
    reminded = NotifiedProblem(inputs.node, problem.began_wall_s, problem.times + 1, problem.was_down or condition.is_down, has_escalated)
    notice = condition.notice(Stage.BEGAN if is_worse else Stage.LASTS, inputs.wall_s, failing_s)
    return _Update(key, replace(notice, has_escalated=has_escalated), reminded, is_due=True)
