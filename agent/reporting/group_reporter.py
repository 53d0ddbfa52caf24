"""Turns the activity of a group's control loop into events, metrics and history. It only observes, and never delays the loop.

The new leader writes an epoch's history entry at the promotion, and again with the whole downtime if clients are served only later.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Mapping
from dataclasses import dataclass, replace
from functools import partial

from actions.base import ActionTimeout, ActionTooLate
from actions.endpoint import EndpointEvent, EndpointEventKind
from agent.coordination.coordinator import Coordinator
from agent.coordination.history import (
    MIN_RECORDED_OUTAGE_S,
    HistoryEntry,
    HistoryReason,
    append,
    append_last_commit,
    append_predecessor_steps,
    read_history,
    read_predecessor_steps,
)
from agent.decision.command import (
    BootstrapGroup,
    CastVote,
    Command,
    CommandResult,
    ContinueService,
    FenceRemotely,
    FenceService,
    FetchWal,
    FinishIntent,
    FinishOrder,
    FollowLeader,
    IntentOutcome,
    PromoteService,
    RecoverGroup,
    RejoinService,
    RenewLease,
    RunHooks,
    StartService,
    StopService,
    SuspendService,
    TakeLease,
    VacateLease,
    WriteReceipt,
)
from agent.decision.context import UNREACHABLE_AFTER_PERIODS
from agent.decision.decide import Decision
from agent.decision.event_kind import EventKind
from agent.decision.group import FenceLayer
from agent.decision.high_water_mark import TimedMark
from agent.decision.lease import CAUSE_KILLED, Acknowledged, LeaseRecord
from agent.decision.operator.order import Order, OrderKind
from agent.decision.replication.acknowledged import lost_bytes
from agent.decision.replication.durability import SyncWait
from agent.decision.rules import CRASH_CAUSES
from agent.decision.safeguards import exit_cause
from agent.decision.situation import Situation
from agent.decision.view import Intent, IntentKind, ServiceState, View, VipState, VipView
from agent.reporting.events import EventLog, Scalar
from agent.reporting.failover_timeline import FailoverTimeline
from agent.reporting.group_watch import GroupWatch
from agent.reporting.metrics import ActionOutcome, FailoverOutcome, Metrics
from agent.reporting.outage_events import describe_loss, downtime_bound, note_outage
from agent.reporting.served_until import ServedUntil, acknowledged_lsn
from agent.reporting.state_report import is_routine, state_report
from agent.reporting.takeover import (
    Takeover,
    acknowledged_by_previous_primary,
    classify_planned_move,
    downtime_start,
    is_interrupted_takeover,
    may_have_lost,
    order_loss_bytes,
    takeover_from,
    unreported_takeover,
)
from agent.reporting.write_availability import WriteAvailability, awaits_standby
from agent.toolkit.clock import Clock
from agent.toolkit.errors import QuorateError
from agent.toolkit.instant import NANOSECONDS, Instant, observer_elapsed_s
from agent.toolkit.polling import Polling

COMMAND_EVENT_KINDS: Mapping[type[Command], EventKind] = {
    BootstrapGroup: EventKind.LEASE_TAKEN,
    TakeLease: EventKind.LEASE_TAKEN,
    RecoverGroup: EventKind.LEASE_TAKEN,
    VacateLease: EventKind.LEASE_VACATED,
    FenceService: EventKind.SERVICE_FENCED,
    SuspendService: EventKind.SERVICE_SUSPENDED,
    ContinueService: EventKind.SERVICE_CONTINUED,
    StopService: EventKind.SERVICE_STOPPED,
    StartService: EventKind.SERVICE_STARTED,
    PromoteService: EventKind.SERVICE_PROMOTED,
    FollowLeader: EventKind.MEMBER_FOLLOWED,
    FetchWal: EventKind.MEMBER_FOLLOWED,
    RejoinService: EventKind.MEMBER_REJOINED,
    FinishIntent: EventKind.INTENT_FINISHED,
    FinishOrder: EventKind.INTENT_FINISHED,
    RunHooks: EventKind.HOOKS_RUN,
    WriteReceipt: EventKind.RECEIPT_WRITTEN,
    FenceRemotely: EventKind.SERVICE_FENCED_REMOTELY,
}
"""The commands whose success is an event. Renewals, setting changes and bootstrap confirmations are routine."""
HISTORY_RETRY_TIMEOUT_S = 60.0
HISTORY_RETRY_S = 0.5
"""The retries outlast a Consul election, which follows a failover if the old leader's host also ran the Consul leader."""
SERVICE_WAIT_S = 2.0
"""How long the event of a leader change waits for the end of the downtime."""
PAUSE_REASONS: Mapping[IntentKind, HistoryReason] = {IntentKind.PAUSE: HistoryReason.PAUSED, IntentKind.RESUME: HistoryReason.UNPAUSED}
ENDPOINT_EVENT_KINDS: Mapping[EndpointEventKind, EventKind] = {
    EndpointEventKind.UPDATED: EventKind.SIGNPOST_TURNED,
    EndpointEventKind.DRIFTED: EventKind.SIGNPOST_DRIFTED,
    EndpointEventKind.FAILED: EventKind.SIGNPOST_FAILED,
    EndpointEventKind.SUPERSEDED: EventKind.SIGNPOST_OVERTAKEN,
    EndpointEventKind.CIRCUIT: EventKind.CIRCUIT_CHANGED,
}


@dataclass(slots=True)
class CompletedPromotion:
    """A promotion, which finished at `ended` by this node's clocks. It is inherited if an earlier agent process took the lease."""

    takeover: Takeover
    epoch: int
    ended: Instant
    is_synchronous: bool = False
    is_inherited: bool = False
    entry: HistoryEntry | None = None
    """Its history entry without the times, once a view has shown the service as the primary."""
    is_announced: bool = False
    lacked_standby_at: Instant | None = None
    """The time of the last poll, if it has shown that commits wait for a standby."""

    def served_at(self, renew_s: float, now: Instant) -> Instant:
        """Estimate when the service that is seen `now` began. A standby connects between two polls, which are half a period apart."""
        unobserved_s = 0.0 if self.lacked_standby_at is None else observer_elapsed_s(self.lacked_standby_at, now)
        return now.after(-min(unobserved_s, renew_s / 2) / 2)


class GroupReporter:
    """Observes one group's control loop."""

    def __init__(
        self, audit: EventLog, metrics: Metrics, clock: Clock, coordinator: Coordinator, last_seen: TimedMark | None = None
    ) -> None:
        self._audit = audit
        self._metrics = metrics
        self._clock = clock
        self._coordinator = coordinator
        self._situation: Situation | None = None
        self._view: View | None = None
        self._attempted_takeover: Takeover | None = None
        """The takeover that was decided last. It takes effect once the new lease is committed."""
        self._takeover: Takeover | None = None
        self._may_inherit = last_seen is not None
        self._inheriting: asyncio.Task[None] | None = None
        """Finds out whether the previous agent process has left a takeover unreported."""
        self.watch = GroupWatch(last_seen)
        self.drill_note: Callable[[], str] = lambda: ""
        """Returns a note that names the drill that has interrupted the group, if any."""
        self._last_writable_epoch: int | None = None
        """The last epoch in which a member accepted writes."""
        self._outage_reason = ""
        """Why no member accepted writes in the latest outage."""
        self._last_outage: tuple[Instant, Instant] | None = None
        self._finishing_intents: dict[str, Intent] = {}
        """The requests that are being finished. The coordinator may show them as deleted before the command's response arrives."""
        self._closing_orders: dict[type[Command], Order] = {}
        """The orders that are being closed, by the type of the command that closes them. They may disappear early, like requests."""
        self._withdraws_a_vote = False
        """Whether the last `CastVote` replaces a vote for a failover. An agent also sends one if it cannot remember its vote."""
        self._holder: str | None = None
        """The holder of the last lease that this node trusted. It is remembered even if the coordinator loses its data."""
        self._promoted: CompletedPromotion | None = None
        """A completed promotion, until clients are served or the epoch ends."""
        self._acknowledged: Acknowledged | None = None
        """The acknowledged position in the lease record before the local service became the primary."""
        self._had_unprotected_commits = False
        """Whether that record said that the sync set may lack acknowledged commits."""
        self._is_sync_set_bypassed = False
        self._kill_reason = ""
        """Why the leader's service was killed or has exited, until the service accepts writes again."""
        self._served_until: ServedUntil | None = None
        self._timeline = FailoverTimeline()
        self._vips: tuple[VipView, ...] = ()
        self._is_coordinator_reachable: bool | None = None
        """Whether the coordinator is reachable, or None if it has never responded."""
        self._history_tasks: set[asyncio.Task[None]] = set()
        self._history_order = asyncio.Lock()
        """Keeps the retry of an entry from overwriting its correction."""

    def on_decision(self, view: View, decision: Decision, now: Instant) -> None:
        """Process the decision of one iteration of the control loop. A change of state becomes an event."""
        self._view = view
        self._check_first_lease(view, now)
        if view.service.state is not ServiceState.PRIMARY and view.lease.record is not None:
            self._acknowledged = acknowledged_by_previous_primary(view, view.lease.record)
            self._had_unprotected_commits = view.lease.record.has_unprotected_commits
        self._report_bypass(decision, now)
        for command in decision.commands:
            if isinstance(command, FenceService) and decision.situation is Situation.HUNG:
                self._kill_reason = f"{CAUSE_KILLED} because {command.cause}"
            elif isinstance(command, FenceService) and command.cause in CRASH_CAUSES and view.held_lease is not None:
                unsaved = "; any writes that it had not saved are lost" if view.group.engine == "redis" else ""
                self._kill_reason = self._kill_reason or f"{exit_cause(decision.context)}, and was restarted{unsaved}"
            elif isinstance(command, CastVote):
                vote = view.votes.get(view.node)
                self._withdraws_a_vote = vote is not None and vote.down and vote.epoch == command.epoch
        writes = self._observe_writes(view, decision.sync_wait, now)
        finishing = {command.identity for command in decision.commands if isinstance(command, FinishIntent)}
        self._finishing_intents.update({intent.identity: intent for intent in view.intents if intent.identity in finishing})
        self._note_attempts(view, decision, now)
        if self._promoted is not None:
            self._follow_promotion(self._promoted, view, writes, now)
        handover = self._timeline.pop_handover(view.lease)
        if handover is not None:
            self._start_history_write(handover[0], partial(append_predecessor_steps, self._coordinator, view.group.name, *handover))
        is_taking_over = writes.node == view.node and not (self._takeover is None and self._promoted is None)
        self._timeline.observe(view.lease, now, writes_resumed=writes.accepts_writes is True and not is_taking_over)
        self._follow_commits(view)
        self._report_coordinator_change(view, now)
        self._report_vip_changes(view, now)
        if decision.situation is self._situation:
            return
        previous = self._situation
        self._situation = decision.situation
        kind = EventKind.SERVICE_DIED if decision.situation is Situation.CRASHED else EventKind.SITUATION_CHANGED
        change = decision.situation.value if previous is None else f"{previous.value} -> {decision.situation.value}"
        is_starting = previous is None and decision.situation is Situation.BLIND  # the coordinator has had no time to answer
        is_warning = not is_starting and not is_routine(view, decision)
        self._note(kind, f"{state_report(view, decision)} (state: {change})", now, is_warning=is_warning)

    def _check_first_lease(self, view: View, now: Instant) -> None:
        if self._may_inherit and view.lease.record is not None:
            self._may_inherit = False
            if is_interrupted_takeover(view):
                self._inheriting = self._start_task(self._inherit_takeover(view, view.lease.record.epoch, now))

    async def _inherit_takeover(self, view: View, epoch: int, now: Instant) -> None:
        with contextlib.suppress(QuorateError):
            history = await read_history(self._coordinator, view.group.name)
            steps = await read_predecessor_steps(self._coordinator, view.group.name, epoch)
            takeover = unreported_takeover(view, history, steps, now)
            if takeover is not None and self._takeover is None and self._promoted is None:
                self._promoted = CompletedPromotion(takeover, epoch, now, is_inherited=True)

    def _report_bypass(self, decision: Decision, now: Instant) -> None:
        if decision.memory.is_sync_set_bypassed and not self._is_sync_set_bypassed:
            impersonated = decision.context.view.service.impersonated
            changed = "the packet filter" if decision.context.group.engine == "redis" else "synchronous_standby_names"
            cause = f"another client streams as {' and '.join(impersonated)}" if impersonated else f"{changed} was changed"
            sentence = f"commits no longer wait for the synchronous standby, because {cause}. It is not eligible until it has caught up"
            self._note(EventKind.SYNC_SET_BYPASSED, sentence, now, is_warning=True)
        self._is_sync_set_bypassed = decision.memory.is_sync_set_bypassed

    def _note_attempts(self, view: View, decision: Decision, now: Instant) -> None:
        """Remember what the history will need if this decision's commands succeed."""
        if view.lease.record is not None and not view.coordination.went_back:
            self._holder = view.lease.record.holder
        for command in decision.commands:
            identity = command.order if isinstance(command, TakeLease | RecoverGroup | FinishOrder) else ""
            order = next((stored.order for stored in view.orders if stored.order.identity == identity), None)
            if order is None:
                if isinstance(command, TakeLease | BootstrapGroup):
                    self._attempted_takeover = takeover_from(command, view, now)
                continue
            self._closing_orders[type(command)] = order
            if not isinstance(command, FinishOrder):
                reason = HistoryReason.FAILOVER if isinstance(command, TakeLease) else HistoryReason.RECOVERED
                writes = self.watch.service
                observed_lease = view.lease.observed_lease
                outage_start = now if observed_lease is None else observed_lease.since
                if writes is not None and not writes.accepts_writes:
                    outage_start = writes.since
                self._attempted_takeover = classify_planned_move(Takeover(self._holder, reason, outage_start, order.summary, order), view)

    def _observe_writes(self, view: View, wait: SyncWait | None, now: Instant) -> WriteAvailability:
        """Update and return the write availability.

        If this node accepts writes again in the same epoch, the outage goes into the history.
        """
        own = self.watch.observe(view, wait, now, self._clock.wall_s())
        writes = self.watch.service
        assert writes is not None
        # While the synchronous standby is changed, the server briefly waits for a placeholder. That ends a wait, and is not its cause.
        is_changing = wait is not None and not set(wait.standbys) <= set(view.group.members)
        if writes.accepts_writes is False and not is_changing and not (own.accepts_writes and self._outage_reason):
            self._outage_reason = writes.sentence
        elif writes.accepts_writes is False and not self._outage_reason:
            self._outage_reason = "commits waited while the synchronous standby was changed"
        if writes.accepts_writes and view.lease.record is not None and (self._inheriting is None or self._inheriting.done()):
            self._record_outage(view, view.lease.record, writes)
            self._outage_reason = ""
        return writes

    def _record_outage(self, view: View, record: LeaseRecord, writes: WriteAvailability) -> None:
        # A status request also updates the observation, and may be the first to see the end of the outage.
        is_new_gap = writes.last_outage != self._last_outage
        self._last_outage = writes.last_outage
        is_same_epoch = self._last_writable_epoch in (None, record.epoch)
        self._last_writable_epoch = record.epoch
        has_new_leader = self._promoted is not None or self._takeover is not None or not is_same_epoch
        kill_reason = self._kill_reason
        self._kill_reason = ""
        if writes.last_outage is None or not is_new_gap or has_new_leader or not view.node == writes.node == record.holder:
            return
        outage_s = observer_elapsed_s(*writes.last_outage)
        ended_wall_s = self._clock.wall_s() - observer_elapsed_s(writes.last_outage[1], self._clock.now())
        node = view.node
        if outage_s >= MIN_RECORDED_OUTAGE_S:
            times = ended_wall_s - outage_s, ended_wall_s, outage_s
            sentence = f"{kill_reason or self._outage_reason}{self.drill_note()}"
            entry = HistoryEntry(record.epoch, node, node, HistoryReason.BACK, *times, None, self._lost_bytes(view), sentence)
            self._start_history_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))
            note_outage(self._audit, view.group.name, entry, is_loss_possible=bool(kill_reason) and may_have_lost(entry, view))

    def _follow_commits(self, view: View) -> None:
        """Remember the leader's last commit, and add it to the history if the epoch ends although its clients were still writing."""
        record = view.lease.record
        last = self._served_until
        if last is not None and record is not None and record.epoch > last.epoch:
            self._served_until = None
            if last.wall_s is not None and record.holder != view.node:
                self._start_history_write(
                    last.epoch, partial(append_last_commit, self._coordinator, view.group.name, last.epoch, last.wall_s)
                )
        service = view.service
        lsn = acknowledged_lsn(service, awaits_any_replica=view.group.keeps_confirmed_writes and not service.sync_names)
        if view.held_lease is None or lsn is None or service.polled_at is None or record is None:
            return
        wall_s = self._clock.wall_s() - observer_elapsed_s(service.polled_at, self._clock.now())
        if last is None or last.epoch != record.epoch or view.intent(IntentKind.SWITCHOVER) is not None:
            is_holder = record.holder == view.node
            self._served_until = ServedUntil(record.epoch, record.sequence, lsn, wall_s) if is_holder else None
        else:
            self._served_until = last.after_poll(record.sequence, lsn, wall_s, view.group.renew_s)

    def _report_coordinator_change(self, view: View, now: Instant) -> None:
        """Record an event when the coordinator becomes unreachable, or reachable again.

        This cannot be left to the events for state changes, because the state of a leader in failsafe mode or in a paused group does not
        change.
        """
        answered = view.coordination.last_read_at
        if answered is None:
            return
        unreachable_s = observer_elapsed_s(answered, now)
        was_reachable = self._is_coordinator_reachable
        self._is_coordinator_reachable = unreachable_s <= UNREACHABLE_AFTER_PERIODS * view.group.renew_s
        if was_reachable is True and not self._is_coordinator_reachable:
            self._note(EventKind.COORDINATION_LOST, f"the coordinator has been unreachable for {unreachable_s:.1f} s", now, is_warning=True)
        elif was_reachable is False and self._is_coordinator_reachable:
            self._note(EventKind.COORDINATION_FOUND, "the coordinator is reachable again", now)

    def _report_vip_changes(self, view: View, now: Instant) -> None:
        """Report each change of a VIP's state, whether this agent made it, an operator did, or the kernel let the address expire."""
        previous = {vip.name: vip.state for vip in self._vips}
        self._vips = view.vips
        for vip in view.vips:
            previous_state = previous.get(vip.name, VipState.UNKNOWN)
            if vip.state is not previous_state:
                detail = f": {vip.sentence}" if vip.sentence else ""
                self._note(EventKind.ROUTE_CHANGED, f"{vip.name}: {previous_state.value} -> {vip.state.value}{detail}", now)

    def on_finished(self, finished: CommandResult) -> None:
        """Process the result of a command."""
        command = finished.command
        now = self._clock.now()
        self._metrics.action_ended(type(command), _outcome(finished), finished.duration_s)
        if not finished.ok:
            self._note(EventKind.COMMAND_FAILED, f"{command.stored_as} failed: {finished.sentence}", now)
        elif isinstance(command, CastVote) and (command.down or self._withdraws_a_vote):
            self._note(EventKind.VOTE_CAST if command.down else EventKind.VOTE_WITHDRAWN, finished.sentence, now)
        elif type(command) in COMMAND_EVENT_KINDS:
            self._note(COMMAND_EVENT_KINDS[type(command)], finished.sentence, now, epoch=_epoch_of(command))
        if finished.ok:
            self._timeline.note_command(command, now)
            self._record_success(finished)
        elif isinstance(command, PromoteService) and self._takeover is not None and self._view is not None:
            self._metrics.failover_ended(self._view.group.name, self._takeover.reason, FailoverOutcome.FAILED)

    def _record_success(self, finished: CommandResult) -> None:
        if self._view is None:
            return
        group = self._view.group.name
        command = finished.command
        if isinstance(command, FinishIntent) and (intent := self._finishing_intents.pop(command.identity, None)) is not None:
            self._record_pause(command, intent, self._view)
        if isinstance(command, RenewLease):
            self._metrics.lease_renewed(group, finished.duration_s)
        elif isinstance(command, FenceService):
            self._metrics.service_fenced(group, FenceLayer.WATCHDOG)
        elif isinstance(command, FinishOrder) or (isinstance(command, RecoverGroup) and command.keeps_lease):
            self._record_order(command, self._view)
        elif isinstance(command, TakeLease | RecoverGroup) or (isinstance(command, BootstrapGroup) and command.is_first_lease):
            is_adopted = isinstance(command, BootstrapGroup) and self._view.service.state is ServiceState.PRIMARY
            self._takeover = None if is_adopted else self._attempted_takeover  # no promotion would complete it
        elif isinstance(command, PromoteService) and self._takeover is not None:
            self._promoted = CompletedPromotion(self._takeover, command.epoch, self._clock.now(), command.sync_names is not None)
            self._takeover = None

    def _record_pause(self, command: FinishIntent, intent: Intent, view: View) -> None:
        """Write the start or end of a pause to the history, so that it explains why there was no failover in between."""
        reason = PAUSE_REASONS.get(intent.kind)
        if reason is not None and command.outcome is IntentOutcome.DONE:
            wall_s = self._clock.wall_s()
            sentence = f"{intent.who}: {intent.why or 'no reason given'}"
            entry = HistoryEntry(command.epoch, view.node, view.node, reason, wall_s, wall_s, 0.0, None, None, sentence)
            self._start_history_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))

    def _record_order(self, command: FinishOrder | RecoverGroup, view: View) -> None:
        """Write a history entry for an operator's order that does not begin a new epoch, such as the rebuild of a member."""
        order = self._closing_orders.pop(type(command), None)
        if order is None or (isinstance(command, FinishOrder) and command.outcome is not IntentOutcome.DONE):
            return
        wall_s = self._clock.wall_s()
        lost = order_loss_bytes(order, None)
        entry = HistoryEntry(
            order.epoch, view.node, view.node, HistoryReason.LEASE_REWRITTEN, wall_s, wall_s, 0.0, None, lost, order.summary
        )
        if order.request.kind is OrderKind.REINIT:
            leader = self._holder or view.node
            sentence = f"{view.node} was rebuilt; {order.summary}"
            entry = replace(entry, leader=leader, previous_leader=leader, reason=HistoryReason.REINIT, sentence=sentence)
        self._start_history_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))

    def _follow_promotion(self, promoted: CompletedPromotion, view: View, service: WriteAvailability, now: Instant) -> None:
        """Report a leader change, and correct its downtime when that ends, when it becomes long, and when the epoch ends first."""
        is_over = view.lease.record is not None and view.lease.record.epoch > promoted.epoch
        is_served = bool(service.accepts_writes) and service.node == view.node
        if is_over or is_served:
            self._promoted = None
        end = promoted.served_at(view.group.renew_s, now) if is_served else now
        promoted.lacked_standby_at = view.service.polled_at if awaits_standby(view) else None
        if promoted.entry is None and view.service.state is not ServiceState.PRIMARY:
            return
        is_overdue = not promoted.is_announced and observer_elapsed_s(promoted.ended, now) >= SERVICE_WAIT_S
        is_due = is_served or is_over or is_overdue
        if promoted.entry is not None and not is_due:
            return
        has_ended_earlier = promoted.is_inherited and is_served
        start, end = (service.last_outage if has_ended_earlier else None) or (downtime_start(promoted.takeover, service), end)
        promoted.entry = promoted.entry or self._count_leader_change(promoted, view, start)
        duration_s = max(0.0, observer_elapsed_s(start, end))
        wall_s = self._clock.wall_s() - observer_elapsed_s(end, now)
        entry = replace(promoted.entry, started_wall_s=wall_s - duration_s, ended_wall_s=wall_s, duration_s=duration_s)
        if is_served:
            self._metrics.downtime_ended(view.group.name, duration_s)
            if entry.reason is not HistoryReason.FORMED:
                note_outage(self._audit, view.group.name, entry, is_loss_possible=may_have_lost(entry, view))
        elif is_due:
            entry = replace(entry, sentence=f"{entry.sentence}; the downtime had not ended by then")
        self._start_history_write(entry.epoch, partial(append, self._coordinator, view.group.name, entry))
        if is_due and not promoted.is_announced:
            self._announce(promoted, entry, view)

    def _count_leader_change(self, promoted: CompletedPromotion, view: View, start: Instant) -> HistoryEntry:
        """Count a leader change, and return its history entry without the times."""
        takeover = promoted.takeover
        self._metrics.failover_ended(view.group.name, takeover.reason, FailoverOutcome.DONE)
        position = view.service.position
        is_first = takeover.previous_leader is None
        lost = 0 if is_first and promoted.is_synchronous else self._lost_bytes(view)
        if takeover.lost_bytes is not None:
            lost = max(takeover.lost_bytes, lost or 0)
        return HistoryEntry(
            epoch=promoted.epoch,
            leader=view.node,
            previous_leader=takeover.previous_leader,
            reason=takeover.reason,
            started_wall_s=0.0,
            ended_wall_s=0.0,
            duration_s=0.0,
            timeline=None if position is None else position.timeline,
            lost_bytes=lost if takeover.order is None else order_loss_bytes(takeover.order, lost),
            sentence=f"{takeover.sentence}{self.drill_note()}",
            steps=() if is_first else self._timeline.steps(start),
            moved_to=takeover.moved_to,
        )

    def _announce(self, promoted: CompletedPromotion, entry: HistoryEntry, view: View) -> None:
        promoted.is_announced = True
        downtime = f"{downtime_bound(entry)}{entry.duration_s:.1f} s of downtime"
        if entry.previous_leader not in (None, entry.leader):
            message = f"{entry.leader} replaced {entry.previous_leader} as the leader after {downtime}"
        elif promoted.takeover.order is not None:
            message = f"{entry.leader} is the leader after {downtime}"
        else:
            return
        loss, fields = describe_loss(entry.lost_bytes, is_possible=may_have_lost(entry, view))
        self._note(EventKind.LEADER_CHANGED, f"{message}{loss} ({entry.sentence})", promoted.ended, entry.epoch, fields=fields)

    def _lost_bytes(self, view: View) -> int | None:
        """Return how many acknowledged bytes were lost, or None if unknown.

        Finding no loss proves nothing with `durability: async`, or if a setting let commits return early, because writes after the last
        renewal may then be lost unnoticed.
        """
        previous = self._acknowledged
        self._acknowledged = None
        if previous is None or view.service.position is None or view.lease.record is None:
            return None
        lost = lost_bytes(previous, view.service)
        is_unprotected = self._had_unprotected_commits or view.service.has_unprotected_commits
        return lost if lost or (view.lease.record.sync_set is not None and not is_unprotected) else None

    def _start_history_write(self, epoch: int, write: Callable[[], Awaitable[None]]) -> None:
        self._start_task(self._write_history(epoch, write))

    def _start_task(self, work: Coroutine[None, None, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work, name="history")
        self._history_tasks.add(task)
        task.add_done_callback(self._history_tasks.discard)
        return task

    async def _write_history(self, epoch: int, write: Callable[[], Awaitable[None]]) -> None:
        """Write to the history, with retries. The writes are idempotent, so one whose outcome is unknown can be repeated."""
        attempts = Polling(HISTORY_RETRY_TIMEOUT_S, HISTORY_RETRY_S)  # the time behind earlier writes counts
        try:
            async with self._history_order:
                await attempts.retry(write, QuorateError)
        except QuorateError as error:
            self._note(EventKind.COMMAND_FAILED, f"could not write the history of epoch {epoch}: {error}", self._clock.now())

    def _note(
        self,
        kind: EventKind,
        sentence: str,
        now: Instant,
        epoch: int | None = None,
        *,
        is_warning: bool = False,
        fields: Mapping[str, Scalar] | None = None,
    ) -> None:
        view = self._view
        record = None if view is None else view.lease.record
        if epoch is None and record is not None:
            epoch = record.epoch
        note = self._audit.warn if is_warning else self._audit.note
        note(kind, None if view is None else view.group.name, epoch, sentence, boot_s=now.boot_ns / NANOSECONDS, **fields or {})


def report_endpoint_event(audit: EventLog, group: str, event: EndpointEvent) -> None:
    """Record an event about a DNS record or proxy that points clients to the primary."""
    audit.note(ENDPOINT_EVENT_KINDS[event.kind], group, event.epoch, event.sentence, signpost=event.name)


def _epoch_of(command: Command) -> int:
    return command.record.epoch if isinstance(command, TakeLease | BootstrapGroup | RecoverGroup) else command.epoch


def _outcome(finished: CommandResult) -> ActionOutcome:
    if finished.ok:
        return ActionOutcome.DONE
    if isinstance(finished.error, ActionTooLate):
        return ActionOutcome.TOO_LATE
    return ActionOutcome.TIMED_OUT if isinstance(finished.error, ActionTimeout) else ActionOutcome.FAILED
