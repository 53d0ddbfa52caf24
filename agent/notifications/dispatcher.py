"""Dispatches the notifications of one channel on one node, deduplicated across all nodes.

A notification is recorded in the coordinator before it is sent, so any other node finds it there and does not repeat it. Without the
coordinator every node sends, because a duplicate is better than none. Those notifications are recorded once it is reachable again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from agent.configuration.notifications import Channel
from agent.coordination.coordinator import Committed, Coordinator
from agent.decision.event_kind import ConditionKind, EventKind
from agent.notifications.dedup import (
    FOLDER,
    Happened,
    Known,
    NotificationLog,
    NotifierInput,
    Rules,
    Seen,
    VersionedLog,
    anew,
    due,
    looked,
    told_in,
    writing,
)
from agent.notifications.notices import message_of
from agent.notifications.outbox import Outbox
from agent.notifications.troubles import AlertCondition, happened, is_wanted
from agent.reporting.events import Event
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s

ASK_S = 5.0
MOST_HAPPENED = 200
OLD_S = 60.0
PASS_ON_S = 30.0
"""If a node cannot send a message for this long, another node takes it over."""


class ChannelDispatcher:
    """The dispatcher of one channel. `make_outbox` receives the callbacks that the outbox needs from it."""

    def __init__(
        self,
        name: str,
        node: str,
        channel: Channel,
        link: str,
        clock: Clock,
        coordinator: Coordinator,
        make_outbox: Callable[[Callable[[str], bool], Callable[[frozenset[str]], None]], Outbox],
    ) -> None:
        self.name = name
        self._node = node
        self._link = link
        self._events = channel.events
        self._clock = clock
        self._coordinator = coordinator
        self._rules = Rules(channel.after, channel.repeat)
        self.outbox = make_outbox(lambda message: self._kept.told.is_others(message, node), self._settle)
        self._kept = VersionedLog()
        self._ahead: dict[str, Known | None] = {}
        """The notifications that were sent while the coordinator was unavailable, and are not recorded there yet."""
        self._settled: frozenset[str] = frozenset()
        """The messages that no other node needs to send any more."""
        self._dated: dict[object, Instant] = {}
        """When this node first saw each stored item. Ages are measured only by this node's clock."""
        self._seen: dict[str, Seen] = {}
        self._happened: tuple[Happened, ...] = ()
        self._lost = 0

    # ------------------------------------------------------------ inputs

    def hear(self, event: Event) -> None:
        """Queue an event of this node for notification, if the channel wants it."""
        is_old = self._clock.wall_s() - event.wall_s > OLD_S  # it predates this channel
        notice = happened(event, self._node) if is_wanted(event.kind.value, self._events) and not is_old else None
        is_told = event.kind is EventKind.LEADER_CHANGED and f"{ConditionKind.NO_WRITES.value}/{event.group}" in self._known()
        if notice is None or is_told:  # the notice that the outage is over names the new leader
            return
        mark = f"{event.kind.value}/{event.group}/{event.epoch}" if event.kind is EventKind.LEADER_CHANGED else ""
        self._lost += len(self._happened) >= MOST_HAPPENED
        self._happened = (*self._happened, Happened(notice, self._clock.now(), mark))[-MOST_HAPPENED:]

    def hear_told(self, kept: VersionedLog) -> None:
        """Apply the channel's log, after it has changed or was read for the first time."""
        before = self._known()
        self._kept = kept
        self._seen = anew(self._seen, before, self._known(), self._clock.now())

    def _settle(self, messages: frozenset[str]) -> None:
        self._settled |= messages

    def _known(self) -> dict[str, Known]:
        """Return the notified problems: those in the stored log, updated with what this node has sent but not yet recorded."""
        known = dict(self._kept.told.known)
        for key, each in self._ahead.items():
            if each is None:
                known.pop(key, None)
            elif key not in known or known[key].times < each.times:
                known[key] = each
        return known

    # ------------------------------------------------------------ sending

    async def turn(self, standings: Iterable[AlertCondition], living: frozenset[str], *, is_cut_off: bool) -> None:
        """Evaluate the conditions once, and queue a message if one is due."""
        now = self._clock.now()
        wall_s = self._clock.wall_s()
        wanted = {condition.key: condition for condition in standings if condition.is_selected_by(self._events)}
        self._seen = looked(self._seen, wanted.values(), now)
        self._happened = tuple(event for event in self._happened if not event.mark or event.mark not in self._kept.told.marks)
        stored = self._date(now)
        known = {key: (problem, stored[key, problem]) for key, problem in self._known().items()}
        happenings = self._happened
        telling = due(self._rules, NotifierInput(self._node, living, wanted, self._seen, known, now, wall_s), happenings)
        if telling is None:
            if not is_cut_off:
                await self._tidy(living, stored, now)
            return
        message = message_of(self._clock.nonce(), self._node, wall_s, self._link, telling.notices, self._lost)
        reported_count = self._lost + len(happenings)
        marks = tuple(each.mark for each in happenings if each.mark)
        written = await self._write(self._kept.told.also(telling.known, message, marks))
        if written is False:
            return  # another node wrote first; the next poll finds what is still due
        if written is None:
            changed = {key for key in {*telling.known, *known} if telling.known.get(key) != (known[key][0] if key in known else None)}
            self._ahead |= {key: telling.known.get(key) for key in changed}
        self._forget_events(reported_count)
        self.outbox.put(message)

    def _forget_events(self, count: int) -> None:
        """Forget the oldest `count` events. The first of them may have left the queue, which can overflow during a write."""
        self._happened = self._happened[max(0, count - self._lost) :]
        self._lost = max(0, self._lost - count)

    def _date(self, now: Instant) -> dict[object, Instant]:
        """Return when this node first saw each notified problem and each unsent message."""
        known = (*self._known().items(), *((each.message.identity, each.tried) for each in self._kept.told.unsent))
        self._dated = {each: self._dated.get(each, now) for each in known}
        return self._dated

    async def _tidy(self, living: frozenset[str], stored: dict[object, Instant], now: Instant) -> None:
        """Record what is not in the stored log yet, and take over a message that another node cannot send."""
        told = self._kept.told
        for each in told.unsent:
            has = each.tried[-1]
            is_late = observer_elapsed_s(stored[each.message.identity, each.tried], now) >= PASS_ON_S
            if is_late and has != self._node and (self._node not in each.tried or has not in living):
                if await self._write(told.passed_on(each.message.identity, self._node)):
                    self.outbox.put(each.message)
                return
        if self._ahead or self._settled & {each.message.identity for each in told.unsent}:
            await self._write(NotificationLog(self._known(), told.unsent, told.marks).without(self._settled))
        else:
            self._settled = frozenset()

    async def _write(self, told: NotificationLog) -> bool | None:
        """Write the log. Return True on success, None if the outcome is unknown, and False after a conflict, when it is read again."""
        try:
            outcome = await self._coordinator.transact((writing(self.name, told, self._kept.index),), ASK_S)
            if not isinstance(outcome, Committed):
                self.hear_told(told_in(await self._coordinator.read(FOLDER, ASK_S)).get(self.name, VersionedLog()))
                return False
        except CoordinationError:
            return None
        self._ahead = {}
        if outcome.index > self._kept.index:  # otherwise this node has already read a later write
            self._kept = VersionedLog(told, outcome.index)
        return True
