"""Turns the activity of a group's control loop into events, metrics and history. It only observes, and never delays the loop.

The new leader writes an epoch's history entry once its service accepts writes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial

from actions.base import ActionTimeout, ActionTooLate
from actions.endpoint import EndpointEvent, EndpointEventKind
from agent.coordination.coordinator import Coordinator
from agent.coordination.history import HistoryEntry, HistoryReason, append, append_half
from agent.decision.acknowledged import lost_bytes
from agent.decision.command import (
    CastVote,
    Command,
    FenceRemotely,
    FenceService,
    Finished,
    FinishIntent,
    FinishOrder,
    FollowLeader,
    FormGroup,
    IntentOutcome,
    PromoteService,
    RecoverGroup,
    RejoinService,
    RenewLease,
    RunHooks,
    StartService,
    StopService,
    TakeLease,
    VacateLease,
    WriteReceipt,
)
from agent.decision.context import BLIND_PERIODS
from agent.decision.decide import Decision
from agent.decision.durability import SyncWait
from agent.decision.event_kind import EventKind
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import Seen
from agent.decision.lease import KILLED, Acknowledged, LeaseRecord
from agent.decision.order import Order, OrderKind
from agent.decision.rules import CRASH_CAUSES
from agent.decision.safeguards import CRASHED
from agent.decision.situation import Situation
from agent.decision.view import Intent, IntentKind, ServiceState, View, VipState, VipView
from agent.reporting.events import EventLog
from agent.reporting.failover_timeline import FailoverTimeline
from agent.reporting.group_watch import GroupWatch
from agent.reporting.metrics import ActionOutcome, FailoverOutcome, Metrics
from agent.reporting.state_report import is_routine, state_report
from agent.reporting.writes import Writes
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import NANOSECONDS, Instant, observer_elapsed_s

KINDS: Mapping[type[Command], EventKind] = {
    FormGroup: EventKind.LEASE_TAKEN,
    TakeLease: EventKind.LEASE_TAKEN,
    RecoverGroup: EventKind.LEASE_TAKEN,
    VacateLease: EventKind.LEASE_VACATED,
    FenceService: EventKind.SERVICE_FENCED,
    StopService: EventKind.SERVICE_STOPPED,
    StartService: EventKind.SERVICE_STARTED,
    PromoteService: EventKind.SERVICE_PROMOTED,
    FollowLeader: EventKind.MEMBER_FOLLOWED,
    RejoinService: EventKind.MEMBER_REJOINED,
    FinishIntent: EventKind.INTENT_FINISHED,
    FinishOrder: EventKind.INTENT_FINISHED,
    RunHooks: EventKind.HOOKS_RUN,
    WriteReceipt: EventKind.RECEIPT_WRITTEN,
    FenceRemotely: EventKind.SERVICE_FENCED_REMOTELY,
}
"""The commands whose success is an event. Renewals, setting changes and bootstrap confirmations are routine."""
HISTORY_ATTEMPTS = 30
HISTORY_RETRY_S = 0.5
"""The retries outlast a Consul election, which follows a failover if the old leader's host also ran the Consul leader."""
NOTED_S = 1.0
"""A shorter write outage without a leader change is not written to the history."""
PAUSES: Mapping[IntentKind, HistoryReason] = {IntentKind.PAUSE: HistoryReason.PAUSED, IntentKind.RESUME: HistoryReason.UNPAUSED}
SIGNPOST_KINDS: Mapping[EndpointEventKind, EventKind] = {
    EndpointEventKind.TURNED: EventKind.SIGNPOST_TURNED,
    EndpointEventKind.DRIFTED: EventKind.SIGNPOST_DRIFTED,
    EndpointEventKind.FAILED: EventKind.SIGNPOST_FAILED,
    EndpointEventKind.OVERTAKEN: EventKind.SIGNPOST_OVERTAKEN,
    EndpointEventKind.CIRCUIT: EventKind.CIRCUIT_CHANGED,
}


@dataclass(frozen=True, slots=True)
class Succession:
    """The circumstances in which this node took the current epoch."""

    previous_leader: str | None
    reason: HistoryReason
    vacancy_began: Instant
    sentence: str
    order: Order | None = None
    moved_to: str = ""


@dataclass(frozen=True, slots=True)
class Promoted:
    """A successful promotion, which finished at `ended` by this node's clocks."""

    succession: Succession
    command: PromoteService
    ended: Instant
    ended_wall_s: float


class GroupReporter:
    """Observes one group's control loop."""

    def __init__(self, audit: EventLog, metrics: Metrics, clock: Clock, coordinator: Coordinator, before: Seen | None = None) -> None:
        self._audit = audit
        self._metrics = metrics
        self._clock = clock
        self._coordinator = coordinator
        self._situation: Situation | None = None
        self._view: View | None = None
        self._attempt: Succession | None = None
        """The takeover that was decided last. It takes effect once the new lease is committed."""
        self._succession: Succession | None = None
        self.watch = GroupWatch(before)
        self.drill_note: Callable[[], str] = lambda: ""
        """Returns a note that names the drill that has interrupted the group, if any."""
        self._served: int | None = None
        """The last epoch in which a member accepted writes."""
        self._refusal = ""
        """Why no member accepted writes in the latest outage."""
        self._gap: tuple[Instant, Instant] | None = None
        self._ending: dict[str, Intent] = {}
        """The requests that are being finished. The coordinator may show them as deleted before the command's response arrives."""
        self._closing: dict[type[Command], Order] = {}
        """The orders that are being closed, by the type of the command that closes them. They may disappear early, like requests."""
        self._withdraws_a_vote = False
        """Whether the last `CastVote` replaces a vote for a failover. An agent also sends one if it cannot remember its vote."""
        self._holder: str | None = None
        """The holder of the last lease that this node trusted. It is remembered even if the coordinator loses its data."""
        self._promoted: Promoted | None = None
        """A completed promotion. Its history entry is written once a view shows the service as the primary."""
        self._acknowledged: Acknowledged | None = None
        """The acknowledged position in the lease record before the local service became the primary."""
        self._killed = ""
        """Why the leader's service was killed or has exited, until the service accepts writes again."""
        self._passage = FailoverTimeline()
        self._routes: tuple[VipView, ...] = ()
        self._hears: bool | None = None
        """Whether the coordinator is reachable, or None if it has never responded."""
        self._writing: set[asyncio.Task[None]] = set()

    def decided(self, view: View, decision: Decision, now: Instant) -> None:
        """Process the decision of one iteration of the control loop. A change of state becomes an event."""
        self._view = view
        if view.service.state is not ServiceState.PRIMARY and view.lease.record is not None:
            self._acknowledged = _acknowledged_before(view, view.lease.record)
        for command in decision.commands:
            if isinstance(command, FenceService) and decision.situation is Situation.HUNG:
                self._killed = f"{KILLED} because {command.cause}"
            elif isinstance(command, FenceService) and command.cause in CRASH_CAUSES and view.tenure is not None:
                unsaved = "; any writes that it had not saved are lost" if view.group.engine == "redis" else ""
                self._killed = self._killed or f"{CRASHED}, and was restarted{unsaved}"
            elif isinstance(command, CastVote):
                vote = view.votes.get(view.node)
                self._withdraws_a_vote = vote is not None and vote.down and vote.epoch == command.epoch
        writes = self._look_at_writes(view, decision.sync_wait, now)
        ending = {command.identity for command in decision.commands if isinstance(command, FinishIntent)}
        self._ending.update({intent.identity: intent for intent in view.intents if intent.identity in ending})
        self._note_attempts(view, decision, now)
        if self._promoted is not None and view.service.state is ServiceState.PRIMARY:
            self._conclude(self._promoted, view)
        handed_over = self._passage.handed_over(view.lease)
        if handed_over is not None:
            self._begin_to_write(handed_over[0], partial(append_half, self._coordinator, view.group.name, *handed_over))
        is_taking_over = writes.node == view.node and not (self._succession is None and self._promoted is None)
        self._passage.look(view.lease, now, is_over=writes.taken is True and not is_taking_over)
        self._tell_coordination(view, now)
        self._tell_routes(view, now)
        if decision.situation is self._situation:
            return
        before = self._situation
        self._situation = decision.situation
        kind = EventKind.SERVICE_DIED if decision.situation is Situation.CRASHED else EventKind.SITUATION_CHANGED
        change = decision.situation.value if before is None else f"{before.value} -> {decision.situation.value}"
        is_starting = before is None and decision.situation is Situation.BLIND  # the coordinator has had no time to answer
        is_warning = not is_starting and not is_routine(view, decision)
        self._note(kind, f"{state_report(view, decision)} (state: {change})", now, is_warning=is_warning)

    def _note_attempts(self, view: View, decision: Decision, now: Instant) -> None:
        """Remember what the history will need if this decision's commands succeed."""
        if view.lease.record is not None and not view.coordination.went_back:
            self._holder = view.lease.record.holder
        for command in decision.commands:
            identity = command.order if isinstance(command, TakeLease | RecoverGroup | FinishOrder) else ""
            order = next((each.order for each in view.orders if each.order.identity == identity), None)
            if order is None:
                if isinstance(command, TakeLease | FormGroup):
                    self._attempt = _succession(command, view, now)
                continue
            self._closing[type(command)] = order
            if not isinstance(command, FinishOrder):
                reason = HistoryReason.FAILOVER if isinstance(command, TakeLease) else HistoryReason.RECOVERED
                writes = self.watch.writes
                sight = view.lease.sight
                began = now if sight is None else sight.since
                if writes is not None and not writes.taken:
                    began = writes.since
                self._attempt = _or_planned_move(Succession(self._holder, reason, began, order.summary, order), view)

    def _look_at_writes(self, view: View, wait: SyncWait | None, now: Instant) -> Writes:
        """Update and return the write availability.

        If this node accepts writes again in the same epoch, the outage goes into the history.
        """
        writes = self.watch.look(view, wait, now, self._clock.wall_s())
        # While the synchronous standby is changed, the server briefly waits for a placeholder. That ends a wait, and is not its cause.
        is_changing = wait is not None and not set(wait.standbys) <= set(view.group.members)
        if writes.taken is False and not is_changing:
            self._refusal = writes.sentence
        elif writes.taken is False and not self._refusal:
            self._refusal = "commits waited while the synchronous standby was changed"
        if writes.taken and view.lease.record is not None:
            self._tell_gap(view, view.lease.record, writes)
            self._refusal = ""
        return writes

    def _tell_gap(self, view: View, record: LeaseRecord, writes: Writes) -> None:
        # A status request also updates the observation, and may be the first to see the end of the outage.
        is_new_gap = writes.gap != self._gap
        self._gap = writes.gap
        is_same_epoch = self._served in (None, record.epoch)
        self._served = record.epoch
        is_led_anew = self._promoted is not None or self._succession is not None or not is_same_epoch
        killed = self._killed
        self._killed = ""
        if writes.gap is None or not is_new_gap or is_led_anew or not view.node == writes.node == record.holder:
            return
        without_s = observer_elapsed_s(*writes.gap)
        wall_s = self._clock.wall_s()
        node = view.node
        if without_s >= NOTED_S:
            times = wall_s - without_s, wall_s, without_s
            sentence = f"{killed or self._refusal}{self.drill_note()}"
            entry = HistoryEntry(record.epoch, node, node, HistoryReason.BACK, *times, None, self._lost_bytes(view), sentence)
            self._begin_to_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))

    def _tell_coordination(self, view: View, now: Instant) -> None:
        """Report when the coordinator becomes unreachable or reachable again.

        A leader in failsafe mode or a pause has no state for that.
        """
        answered = view.coordination.answered
        if answered is None:
            return
        silent_s = observer_elapsed_s(answered, now)
        heard_before = self._hears
        self._hears = silent_s <= BLIND_PERIODS * view.group.renew_s
        if heard_before is True and not self._hears:
            self._note(EventKind.COORDINATION_LOST, f"the coordinator has been unreachable for {silent_s:.1f} s", now, is_warning=True)
        elif heard_before is False and self._hears:
            self._note(EventKind.COORDINATION_FOUND, "the coordinator is reachable again", now)

    def _tell_routes(self, view: View, now: Instant) -> None:
        """Report each change of a VIP's state, whether this agent made it, an operator did, or the kernel let the address expire."""
        before = {route.name: route.state for route in self._routes}
        self._routes = view.routes
        for route in view.routes:
            was = before.get(route.name, VipState.UNKNOWN)
            if route.state is not was:
                why = f": {route.sentence}" if route.sentence else ""
                self._note(EventKind.ROUTE_CHANGED, f"{route.name}: {was.value} -> {route.state.value}{why}", now)

    def finished(self, finished: Finished) -> None:
        """Process the result of a command."""
        command = finished.command
        now = self._clock.now()
        self._metrics.action_ended(type(command), _outcome(finished), finished.duration_s)
        if not finished.ok:
            self._note(EventKind.COMMAND_FAILED, f"{command.stored_as} failed: {finished.sentence}", now)
        elif isinstance(command, CastVote) and (command.down or self._withdraws_a_vote):
            self._note(EventKind.VOTE_CAST if command.down else EventKind.VOTE_WITHDRAWN, finished.sentence, now)
        elif type(command) in KINDS:
            self._note(KINDS[type(command)], finished.sentence, now, epoch=_epoch_of(command))
        if finished.ok:
            self._passage.did(command, now)
            self._count(finished)
        elif isinstance(command, PromoteService) and self._succession is not None and self._view is not None:
            self._metrics.failover_ended(self._view.group.name, self._succession.reason, FailoverOutcome.FAILED, None)

    def _count(self, finished: Finished) -> None:
        if self._view is None:
            return
        group = self._view.group.name
        command = finished.command
        if isinstance(command, FinishIntent) and (intent := self._ending.pop(command.identity, None)) is not None:
            self._tell_pause(command, intent, self._view)
        if isinstance(command, RenewLease):
            self._metrics.lease_renewed(group, finished.duration_s)
        elif isinstance(command, FenceService):
            self._metrics.service_fenced(group, FenceLayer.WATCHDOG)
        elif isinstance(command, FinishOrder) or (isinstance(command, RecoverGroup) and command.keeps_lease):
            self._tell_order(command, self._view)
        elif isinstance(command, TakeLease | RecoverGroup) or (isinstance(command, FormGroup) and command.is_first):
            self._succession = self._attempt
        elif isinstance(command, PromoteService) and self._succession is not None:
            self._promoted = Promoted(self._succession, command, self._clock.now(), self._clock.wall_s())
            self._succession = None

    def _tell_pause(self, command: FinishIntent, intent: Intent, view: View) -> None:
        """Write the start or end of a pause to the history, so that it explains why there was no failover in between."""
        reason = PAUSES.get(intent.kind)
        if reason is not None and command.outcome is IntentOutcome.DONE:
            wall_s = self._clock.wall_s()
            sentence = f"{intent.who}: {intent.why or 'no reason given'}"
            entry = HistoryEntry(command.epoch, view.node, view.node, reason, wall_s, wall_s, 0.0, None, None, sentence)
            self._begin_to_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))

    def _tell_order(self, command: FinishOrder | RecoverGroup, view: View) -> None:
        """Write the history of an order that begins no epoch."""
        order = self._closing.pop(type(command), None)
        if order is None or (isinstance(command, FinishOrder) and command.outcome is not IntentOutcome.DONE):
            return
        wall_s = self._clock.wall_s()
        lost = _ordered_loss(order, None)
        entry = HistoryEntry(
            order.epoch, view.node, view.node, HistoryReason.LEASE_REWRITTEN, wall_s, wall_s, 0.0, None, lost, order.summary
        )
        if order.request.kind is OrderKind.REINIT:
            leader = self._holder or view.node
            sentence = f"{view.node} was rebuilt; {order.summary}"
            entry = replace(entry, leader=leader, previous_leader=leader, reason=HistoryReason.REINIT, sentence=sentence)
        self._begin_to_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))

    def _conclude(self, promoted: Promoted, view: View) -> None:
        """Count a leader change and write it to the history, now that the new leader accepts writes."""
        self._promoted = None
        succession = promoted.succession
        command = promoted.command
        duration_s = self._without_writes_s(promoted)
        self._metrics.failover_ended(view.group.name, succession.reason, FailoverOutcome.DONE, duration_s)
        position = view.service.position
        is_first = succession.previous_leader is None
        lost = 0 if is_first and command.sync_names is not None else self._lost_bytes(view)
        entry = HistoryEntry(
            epoch=command.epoch,
            leader=view.node,
            previous_leader=succession.previous_leader,
            reason=succession.reason,
            started_wall_s=promoted.ended_wall_s - duration_s,
            ended_wall_s=promoted.ended_wall_s,
            duration_s=duration_s,
            timeline=None if position is None else position.timeline,
            lost_bytes=lost if succession.order is None else _ordered_loss(succession.order, lost),
            sentence=f"{succession.sentence}{self.drill_note()}",
            steps=() if succession.previous_leader is None else self._passage.steps(promoted.ended.after(-duration_s)),
            moved_to=succession.moved_to,
        )
        self._begin_to_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))
        if succession.previous_leader not in (None, view.node):
            words = f"{view.node} replaced {succession.previous_leader} as the leader after {duration_s:.1f} s of downtime"
        elif succession.order is not None:
            words = f"{view.node} is the leader after {duration_s:.1f} s of downtime"
        else:
            return
        self._note(EventKind.LEADER_CHANGED, f"{words} ({entry.sentence})", promoted.ended, command.epoch)

    def _lost_bytes(self, view: View) -> int | None:
        """Return how many acknowledged bytes were lost, or None if unknown.

        With `durability: async`, writes after the last renewal may be lost unnoticed, so finding no loss proves nothing.
        """
        before = self._acknowledged
        self._acknowledged = None
        if before is None or view.service.position is None or view.lease.record is None:
            return None
        lost = lost_bytes(before, view.service)
        return lost if lost or view.lease.record.sync_set is not None else None

    def _begin_to_write(self, epoch: int, write: Callable[[], Awaitable[None]]) -> None:
        task = asyncio.create_task(self._write(epoch, write), name="write history")
        self._writing.add(task)
        task.add_done_callback(self._writing.discard)

    def _without_writes_s(self, promoted: Promoted) -> float:
        """Return the duration of the write outage that the promotion ended.

        It counts from the last moment at which a member was seen to accept writes or, if this node did not see that, from the last change
        of the lease.
        """
        gap = None if self.watch.writes is None else self.watch.writes.gap
        began = promoted.succession.vacancy_began
        if gap is not None and observer_elapsed_s(began, gap[1]) > 0:
            began = gap[0]
        return max(0.0, observer_elapsed_s(began, promoted.ended))

    async def _write(self, epoch: int, write: Callable[[], Awaitable[None]]) -> None:
        """Write to the history, with retries. The writes are idempotent, so one whose outcome is unknown can be repeated."""
        for attempts_left in reversed(range(HISTORY_ATTEMPTS)):
            try:
                return await write()
            except QuorateError as error:
                if not attempts_left:
                    self._note(EventKind.COMMAND_FAILED, f"could not write the history of epoch {epoch}: {error}", self._clock.now())
            await asyncio.sleep(HISTORY_RETRY_S)
        return None

    def _note(self, kind: EventKind, sentence: str, now: Instant, epoch: int | None = None, *, is_warning: bool = False) -> None:
        view = self._view
        record = None if view is None else view.lease.record
        if epoch is None and record is not None:
            epoch = record.epoch
        note = self._audit.warn if is_warning else self._audit.note
        note(kind, None if view is None else view.group.name, epoch, sentence, boot_s=now.boot_ns / NANOSECONDS)


def tell_signpost(audit: EventLog, group: str, news: EndpointEvent) -> None:
    """Record an event about a DNS record or proxy that points clients to the primary."""
    audit.note(SIGNPOST_KINDS[news.happening], group, news.epoch, news.sentence, signpost=news.name)


def _succession(command: TakeLease | FormGroup, view: View, now: Instant) -> Succession:
    """Derive the circumstances of the new epoch from the lease record that is being replaced."""
    before = view.lease.record
    sight = view.lease.sight
    previous = None if before is None else before.holder
    reason = _reason(before, command, view.node)
    asked = next((each for each in view.intents if each.kind is IntentKind.SWITCHOVER), None)
    sentence = command.record.cause
    if reason is HistoryReason.SWITCHOVER and asked is not None:
        sentence = f"{sentence}, requested by {asked.who}: {asked.why or 'no reason given'}"
    return Succession(previous, reason, now if sight is None else sight.since, sentence)


def _or_planned_move(succession: Succession, view: View) -> Succession:
    """Reclassify a lossless recovery into the other site as a switchover, so that a planned move does not count as a failover."""
    order = succession.order
    previous = succession.previous_leader
    site = view.group.active_site
    if order is None or order.loss is not None or order.request.assume_down or succession.reason is not HistoryReason.RECOVERED:
        return succession
    if site is None or previous is None or not view.group.are_apart(previous, view.node):
        return succession
    sentence = f"switchover from {previous} to site {site}, requested by {order.who}: {order.why or 'no reason given'}"
    return replace(succession, reason=HistoryReason.SWITCHOVER, sentence=sentence, moved_to=site)


def _acknowledged_before(view: View, record: LeaseRecord) -> Acknowledged | None:
    """Return the position against which the loss in the local standby's promotion is measured. Redis acknowledges every write at once."""
    if view.group.engine != "redis":
        return record.acknowledged
    position = view.service.position
    if record.wrote_to is None or position is None or position.timeline != record.wrote_to.timeline or view.service.is_reloaded:
        return None
    return Acknowledged(record.holder, record.wrote_to.timeline, record.wrote_to.lsn)


def _ordered_loss(order: Order, measured_bytes: int | None) -> int | None:
    """Return the bytes that an order lost, or None if unknown.

    Both figures are lower bounds, so a measurement of zero proves nothing if the plan showed a loss of unknown size.
    """
    if order.loss is None:
        return 0
    return max(measured_bytes, order.loss.lost_bytes or 0) if measured_bytes else order.loss.lost_bytes


def _epoch_of(command: Command) -> int:
    return command.record.epoch if isinstance(command, TakeLease | FormGroup | RecoverGroup) else command.epoch


def _outcome(finished: Finished) -> ActionOutcome:
    if finished.ok:
        return ActionOutcome.DONE
    if isinstance(finished.error, ActionTooLate):
        return ActionOutcome.TOO_LATE
    return ActionOutcome.TIMED_OUT if isinstance(finished.error, ActionTimeout) else ActionOutcome.FAILED


def _reason(before: LeaseRecord | None, command: TakeLease | FormGroup, node: str) -> HistoryReason:
    if before is None or isinstance(command, FormGroup):
        return HistoryReason.FORMED
    if before.heir is not None:
        return HistoryReason.SWITCHOVER
    if before.epoch in command.record.forced_epochs:
        return HistoryReason.FORCED
    if before.is_vacant:
        return HistoryReason.FENCED if before.fence_detail is not None else HistoryReason.CRASHED
    return HistoryReason.RESUMED if before.holder == node else HistoryReason.EXPIRED
