"""Dispatches the notifications of one channel on one node, deduplicated across all nodes.

A notification is recorded in the coordinator before it is sent, so any other node finds it there and does not repeat it. Without the
coordinator every node sends, because a duplicate is better than none. Those notifications are recorded once it is reachable again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from agent.configuration.sections.notifications import Channel
from agent.coordination.coordinator import Committed, Coordinator
from agent.coordination.history import OutageReader
from agent.decision.event_kind import ConditionKind, EventKind
from agent.notifications.conditions import AlertCondition, event_notice, is_wanted, names_a_loss, reaches, withdrawn_conditions
from agent.notifications.dedup import (
    KEY_PREFIX,
    MAX_MARKS,
    ChannelTiming,
    NotificationLog,
    NotifiedProblem,
    NotifierInput,
    ObservedCondition,
    PendingEvent,
    VersionedLog,
    due_notices,
    parse_logs,
    restart_observations,
    share_operation,
    update_observations,
    write_operation,
)
from agent.notifications.notices import MAX_NOTICES, Notice, Stage, build_message
from agent.notifications.outbox import Outbox
from agent.reporting.events import Event
from agent.reporting.status import Level
from agent.toolkit.clock import Clock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.instant import Instant, observer_elapsed_s

REQUEST_TIMEOUT_S = 5.0
SHARE_TIMEOUT_S = 1.0
MAX_PENDING_EVENTS = 200
MAX_EVENT_AGE_S = 60.0
TAKEOVER_AFTER_S = 30.0
"""If a node cannot send a message for this long, another node takes it over."""
MAX_ABANDONED_AGE_S = 600.0
"""An older leader change may lack its mark only because later ones have displaced that."""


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
        make_outbox: Callable[[Callable[[str], bool], Callable[[frozenset[str]], None], Callable[[Iterable[Notice]], None]], Outbox],
        read_outages: OutageReader | None = None,
        installation: str = "",
    ) -> None:
        self.name = name
        self._read_outages = read_outages
        self._node = node
        self._link = link
        self._installation = installation
        self._channel = channel
        self._clock = clock
        self._coordinator = coordinator
        self._timing = ChannelTiming(channel.after, channel.repeat)
        self.outbox = make_outbox(
            lambda message: self._stored.sent_log.is_taken_over(message, node), self._mark_as_needing_no_takeover, self._on_delivered
        )
        self._stored = VersionedLog()
        self._unrecorded: dict[str, NotifiedProblem | None] = {}
        """The notifications that were sent while the coordinator was unavailable, and are not recorded there yet."""
        self._settled: frozenset[str] = frozenset()
        """The messages that no other node needs to send any more."""
        self._first_seen: dict[object, Instant] = {}
        """When this node first saw each stored item. Ages are measured only by this node's clock."""
        self._observed: dict[str, ObservedCondition] = {}
        self._pending_events: tuple[PendingEvent, ...] = ()
        self._shared_marks: frozenset[str] = frozenset()
        self._sent_marks: tuple[str, ...] = ()
        """The leader changes that this node has notified, even if the coordinator has not recorded that."""
        self._dropped_events = 0

    # ------------------------------------------------------------ inputs

    def on_event(self, event: Event) -> None:
        """Queue an event of this node for notification, if the channel wants it."""
        is_old = self._clock.wall_s() - event.wall_s > MAX_EVENT_AGE_S  # it predates this channel
        notice = None if is_old else event_notice(event, self._node)
        if notice is None:
            return
        if self._reports_an_outage(event):  # it would have paged, so the channel's severity does not apply
            outage = replace(notice, event=ConditionKind.NO_WRITES.value)
            self._queue(PendingEvent(outage, self._clock.now(), is_superfluous_if_paged=not names_a_loss(event)))
            return
        is_covered = event.kind is EventKind.LEADER_CHANGED and self._is_outage_notified(notice.subject) and not names_a_loss(event)
        if is_covered or not is_wanted(event.kind.value, self._channel.events):  # the outage's last notice names the leader, but no loss
            return
        if not reaches(notice.level, self._channel.severity) or not self._channel.selects(notice.labels):
            return
        mark = f"{event.kind.value}/{event.group}/{event.epoch}" if event.kind is EventKind.LEADER_CHANGED else ""
        self._queue(PendingEvent(notice, self._clock.now(), mark))

    def _queue(self, event: PendingEvent) -> None:
        self._dropped_events += len(self._pending_events) >= MAX_PENDING_EVENTS
        self._pending_events = (*self._pending_events, event)[-MAX_PENDING_EVENTS:]

    def _reports_an_outage(self, event: Event) -> bool:
        """Return whether the event ends an outage that this channel must hear of, even if no node could send while it lasted."""
        if event.kind is not EventKind.OUTAGE_ENDED or not is_wanted(ConditionKind.NO_WRITES.value, self._channel.events):
            return False
        is_long = float(event.fields.get("downtime_s") or 0) >= self._channel.after
        return self._channel.selects({}) and (is_long or (names_a_loss(event) and reaches(Level.FAIR, self._channel.severity)))

    def _is_outage_notified(self, group: str) -> bool:
        return any(f"{kind.value}/{group}" in self._notified() for kind in (ConditionKind.NO_WRITES, ConditionKind.SITE_LOST))

    def _is_superfluous(self, event: PendingEvent) -> bool:
        return event.mark in self._stored.sent_log.marks or (
            event.is_superfluous_if_paged and self._is_outage_notified(event.notice.subject)
        )

    def set_sent_log(self, stored: VersionedLog) -> None:
        """Apply the channel's log, after it has changed or was read for the first time."""
        previous = self._notified()
        self._stored = stored
        self._observed = restart_observations(self._observed, previous, self._notified(), self._clock.now())

    def _mark_as_needing_no_takeover(self, messages: frozenset[str]) -> None:
        self._settled |= messages

    def _on_delivered(self, notices: Iterable[Notice]) -> None:
        """Make the log agree with what a receiver was told last.

        A delayed notice can arrive after another node has reported the opposite. The next poll then sends the correction.
        """
        notified = self._notified()
        for notice in (notice for notice in notices if notice.stage is not Stage.HAPPENED):
            if notice.stage is Stage.OVER and notice.problem in notified:
                self._unrecorded[notice.problem] = None
            elif notice.stage is not Stage.OVER and notice.problem not in notified:
                self._unrecorded[notice.problem] = NotifiedProblem(self._node, notice.wall_s, has_escalated=notice.has_escalated)

    def _notified(self) -> dict[str, NotifiedProblem]:
        """Return the problems that have already been notified on this channel.

        These are the problems in the stored log, updated with the notifications that this node has sent but not yet written to the log.
        """
        notified = dict(self._stored.sent_log.known)
        for key, problem in self._unrecorded.items():
            if problem is None:
                notified.pop(key, None)
            elif key not in notified or notified[key].times < problem.times:
                notified[key] = problem
        return notified

    # ------------------------------------------------------------ sending

    async def poll(self, conditions: Iterable[AlertCondition], reachable_nodes: frozenset[str], *, is_disconnected: bool) -> None:
        """Evaluate the conditions once, and queue a message if one is due."""
        if not is_disconnected and any(event.mark for event in self._pending_events):
            with contextlib.suppress(CoordinationError):
                await self._read_log(SHARE_TIMEOUT_S)  # the watch may be waiting for a server that was lost with the leader
        now = self._clock.now()
        wall_s = self._clock.wall_s()
        channel = self._channel
        wanted = (condition for condition in conditions if condition.is_selected_by(channel.events) and channel.selects(condition.labels))
        selected = {condition.key: condition.limited_to(channel.severity) for condition in wanted}
        selected |= {condition.key: condition for condition in withdrawn_conditions(self._notified(), selected)}
        self._observed = update_observations(self._observed, selected.values(), now)
        if not is_disconnected:
            selected |= await self._with_recorded_downtime(selected, reachable_nodes)
        first_seen = self._update_first_seen(now)
        self._adopt_abandoned(first_seen, now, wall_s)
        self._pending_events = tuple(event for event in self._pending_events if not self._is_superfluous(event))
        notified = {key: (problem, first_seen[key, problem]) for key, problem in self._notified().items()}
        events = self._pending_events
        due_now = due_notices(
            self._timing, NotifierInput(self._node, reachable_nodes, selected, self._observed, notified, now, wall_s), events
        )
        if due_now is None:
            if not is_disconnected:
                await self._share(events)
                await self._sync_log(reachable_nodes, first_seen, now)
            return
        concurrent = self._stored.concurrent_with(events)
        notices = (*due_now.notices, *concurrent.values())
        message = build_message(self._clock.nonce(), self._node, wall_s, self._link, notices, self._dropped_events)
        message = replace(message, installation=self._stored.sent_log.installation or self._installation)
        reported_count = self._dropped_events + len(events)
        marks = (*(event.mark for event in events if event.mark), *concurrent)
        written = await self._write(self._stored.sent_log.with_message(due_now.notified, message, marks))
        if written is False:
            return  # another node wrote first; the next poll finds what is still due
        if written is None:
            changed = {
                key
                for key in {*due_now.notified, *notified}
                if due_now.notified.get(key) != (notified[key][0] if key in notified else None)
            }
            self._unrecorded |= {key: due_now.notified.get(key) for key in changed}
        self._sent_marks = (*self._sent_marks, *marks)[-MAX_MARKS:]
        self._forget_events(reported_count)
        self.outbox.put(message)

    def _adopt_abandoned(self, first_seen: Mapping[object, Instant], now: Instant, wall_s: float) -> None:
        """Queue the leader changes that a node has shared and then not notified, because its agent has ended."""
        known = {*self._stored.sent_log.marks, *self._sent_marks, *(event.mark for event in self._pending_events)}
        for mark, notice in self._stored.shared:
            is_late = observer_elapsed_s(first_seen[mark], now) >= TAKEOVER_AFTER_S
            if mark not in known and is_late and wall_s - notice.wall_s < MAX_ABANDONED_AGE_S:
                self._queue(PendingEvent(notice, now, mark))

    async def _with_recorded_downtime(
        self, conditions: Mapping[str, AlertCondition], reachable_nodes: frozenset[str]
    ) -> dict[str, AlertCondition]:
        """Return the notified outages that are over, with their length from the history. One node may have seen more or less of them."""
        found = {}
        for key, problem in self._notified().items():
            condition = conditions.get(key)
            observed = self._observed.get(key)
            if condition is None or condition.event is not ConditionKind.NO_WRITES or self._read_outages is None or observed is None:
                continue
            if problem.by != self._node and problem.by in reachable_nodes:
                continue
            if observed.is_failing or observer_elapsed_s(observed.since, self._clock.now()) < self._channel.after / 2:
                continue
            if (outages := await self._read_outages(condition.subject)) is not None:
                lengths_s = (
                    outage.ended_wall_s - outage.started_wall_s for outage in outages if outage.ended_wall_s > problem.began_wall_s
                )
                found[key] = replace(condition, recorded_s=sum(lengths_s))
        return found

    async def _share(self, events: tuple[PendingEvent, ...]) -> None:
        """Show this node's leader changes to the others, once, so that the failovers after the loss of a host make one message."""
        notices = {event.mark: event.notice for event in events[-MAX_NOTICES:] if event.mark}
        if notices.keys() - self._shared_marks:
            self._shared_marks = frozenset(notices)
            with contextlib.suppress(CoordinationError):
                await self._coordinator.transact((share_operation(self.name, self._node, notices),), SHARE_TIMEOUT_S)

    def _forget_events(self, count: int) -> None:
        """Remove `count` events from the front of the pending queue, minus any that have already been dropped from it.

        The queue can overflow, and drop its oldest events, while a write to the coordinator is in progress.
        """
        self._pending_events = self._pending_events[max(0, count - self._dropped_events) :]
        self._dropped_events = max(0, self._dropped_events - count)

    def _update_first_seen(self, now: Instant) -> dict[object, Instant]:
        """Return when this node first saw each notified problem, each unsent message and each shared leader change."""
        unsent = ((item.message.identity, item.tried) for item in self._stored.sent_log.unsent)
        items = (*self._notified().items(), *unsent, *(mark for mark, _ in self._stored.shared))
        self._first_seen = {item: self._first_seen.get(item, now) for item in items}
        return self._first_seen

    async def _sync_log(self, reachable_nodes: frozenset[str], first_seen: dict[object, Instant], now: Instant) -> None:
        """Write this node's unrecorded changes to the channel's notification log, or take over a message that another node has not sent."""
        sent_log = self._stored.sent_log
        for unsent in sent_log.unsent:
            owner = unsent.tried[-1]
            is_late = observer_elapsed_s(first_seen[unsent.message.identity, unsent.tried], now) >= TAKEOVER_AFTER_S
            if is_late and owner != self._node and (self._node not in unsent.tried or owner not in reachable_nodes):
                if await self._write(sent_log.reassigned(unsent.message.identity, self._node)):
                    self.outbox.put(unsent.message)
                return
        if self._unrecorded or self._settled & {unsent.message.identity for unsent in sent_log.unsent}:
            await self._write(replace(sent_log, known=self._notified()).without(self._settled))
        else:
            self._settled = frozenset()

    async def _read_log(self, timeout_s: float) -> None:
        self.set_sent_log(parse_logs(await self._coordinator.read(KEY_PREFIX, timeout_s)).get(self.name, VersionedLog()))

    async def _write(self, sent_log: NotificationLog) -> bool | None:
        """Write the channel's notification log to the coordinator.

        Return True on success, and None if the outcome is unknown. After a write conflict, read the stored log again and return False.
        """
        try:
            outcome = await self._coordinator.transact((write_operation(self.name, sent_log, self._stored.index),), REQUEST_TIMEOUT_S)
            if not isinstance(outcome, Committed):
                await self._read_log(REQUEST_TIMEOUT_S)
                return False
        except CoordinationError:
            return None
        self._unrecorded = {}
        if outcome.index > self._stored.index:  # otherwise this node has already read a later write
            self._stored = replace(self._stored, sent_log=sent_log, index=outcome.index)
        return True
