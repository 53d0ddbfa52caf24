"""Describes how a node took the lease, for the history: the previous leader, the reason, the outage and the loss. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from agent.coordination.history import LEADER_CHANGES, HistoryEntry, HistoryReason, HistoryStep
from agent.decision.command import BootstrapGroup, TakeLease
from agent.decision.lease import Acknowledged, LeaseRecord, LeaseState
from agent.decision.operator.order import Order
from agent.decision.view import IntentKind, View
from agent.reporting.write_availability import WriteAvailability
from agent.toolkit.instant import Instant, observer_elapsed_s

MAX_UNREPORTED_S = 120.0
"""An epoch that has been renewed for longer than this is not reported as a new one."""


@dataclass(frozen=True, slots=True)
class Takeover:
    """The circumstances in which this node took the current epoch."""

    previous_leader: str | None
    reason: HistoryReason
    outage_start: Instant
    sentence: str
    order: Order | None = None
    moved_to: str = ""
    lost_bytes: int | None = None
    """The loss in the lease record, if a switchover is pending or this takeover was reconstructed."""


def takeover_from(command: TakeLease | BootstrapGroup, view: View, now: Instant) -> Takeover:
    """Return the previous leader, the reason and the start of the outage for a new epoch, based on the lease record being replaced."""
    previous_record = view.lease.record
    observed_lease = view.lease.observed_lease
    previous_leader = None if previous_record is None else previous_record.holder
    reason = _reason(previous_record, command, view.node)
    request = next((intent for intent in view.intents if intent.kind is IntentKind.SWITCHOVER), None)
    sentence = command.record.cause
    if reason is HistoryReason.SWITCHOVER and request is not None:
        sentence = f"{sentence}, requested by {request.who}: {request.why or 'no reason given'}"
    outage_start = now if observed_lease is None else observed_lease.since
    return Takeover(previous_leader, reason, outage_start, sentence, lost_bytes=None if request is None else command.record.lost_bytes)


def _reason(previous_record: LeaseRecord | None, command: TakeLease | BootstrapGroup, node: str) -> HistoryReason:
    if previous_record is None or isinstance(command, BootstrapGroup):
        return HistoryReason.FORMED
    if previous_record.heir is not None:
        return HistoryReason.SWITCHOVER
    if previous_record.epoch in command.record.forced_epochs:
        return HistoryReason.FORCED
    if previous_record.is_cleanly_released:
        return HistoryReason.FENCED if previous_record.fence_detail is not None else HistoryReason.CRASHED
    return HistoryReason.RESUMED if previous_record.holder == node else HistoryReason.EXPIRED


def classify_planned_move(takeover: Takeover, view: View) -> Takeover:
    """Reclassify a lossless recovery into the other site as a switchover, so that a planned move does not count as a failover."""
    order = takeover.order
    previous = takeover.previous_leader
    site = view.group.active_site
    if order is None or order.loss is not None or order.request.assume_down or takeover.reason is not HistoryReason.RECOVERED:
        return takeover
    if site is None or previous is None or not view.group.are_in_different_sites(previous, view.node):
        return takeover
    sentence = f"switchover from {previous} to site {site}, requested by {order.who}: {order.why or 'no reason given'}"
    return replace(takeover, reason=HistoryReason.SWITCHOVER, sentence=sentence, moved_to=site)


def downtime_start(takeover: Takeover, service: WriteAvailability) -> Instant:
    """Return when clients were last served before a takeover or, if this node did not see that, when the lease last changed."""
    if not service.accepts_writes:
        return service.last_write_at or takeover.outage_start
    gap = service.last_outage
    return gap[0] if gap is not None and observer_elapsed_s(takeover.outage_start, gap[1]) > 0 else takeover.outage_start


def may_have_lost(entry: HistoryEntry, view: View) -> bool:
    """Return whether acknowledged writes may be lost, although no loss was measured. A Postgres that restarts recovers its own."""
    if entry.lost_bytes is not None or entry.reason is HistoryReason.SWITCHOVER:
        return False
    return view.group.engine == "redis" or (view.group.engine == "postgres" and entry.previous_leader != entry.leader)


def acknowledged_by_previous_primary(view: View, record: LeaseRecord) -> Acknowledged | None:
    """Return the last write position that the previous primary acknowledged to clients, or None if it is unknown.

    The data loss of promoting the local standby is measured against it. Redis acknowledges every write at once, so for Redis this is the
    primary's last known position, or a later one that another replica has.
    """
    if view.group.engine != "redis":
        return record.acknowledged
    position = view.service.position
    if record.wrote_to is None or position is None or position.timeline != record.wrote_to.timeline or view.service.is_reloaded:
        return None
    positions = (record.wrote_to, *(member.position for member in view.members.values()))
    lsn = max(other.lsn for other in positions if other is not None and other.timeline == position.timeline)
    return Acknowledged(record.holder, position.timeline, lsn)


def order_loss_bytes(order: Order, measured_bytes: int | None) -> int | None:
    """Return the number of bytes that an operator's manual failover, recovery or rebuild has lost, or None if it is unknown.

    Both the planned loss and `measured_bytes` are lower bounds, so the larger is used. If the plan showed a loss of unknown size, a
    measurement of zero does not prove that nothing was lost, and the result is None.
    """
    if order.loss is None:
        return 0
    return max(measured_bytes, order.loss.lost_bytes or 0) if measured_bytes else order.loss.lost_bytes


def is_interrupted_takeover(view: View) -> bool:
    """Return whether this node has taken the lease so recently that its previous agent process may not have reported that."""
    record = view.lease.record
    if record is None or record.holder != view.node or record.state is not LeaseState.HELD:
        return False
    return record.sequence * view.group.renew_s <= MAX_UNREPORTED_S


def unreported_takeover(view: View, history: Sequence[HistoryEntry], steps: Sequence[HistoryStep], now: Instant) -> Takeover | None:
    """Reconstruct how the current epoch began, or return None if the history has that. `steps` are those of the previous leader."""
    record = view.lease.record
    changes = [entry for entry in history if entry.reason in LEADER_CHANGES]
    if record is None or not changes or changes[-1].epoch >= record.epoch:
        return None
    previous_leader = changes[-1].leader
    override = next((override for override in record.overrides if override.epoch == record.epoch), None)
    if override is not None:
        reason = HistoryReason.RECOVERED if override.is_recovery else HistoryReason.FAILOVER
    elif record.epoch - 1 in record.forced_epochs:
        reason = HistoryReason.FORCED
    elif steps:
        reason = HistoryReason.CRASHED if view.intent(IntentKind.SWITCHOVER) is None else HistoryReason.SWITCHOVER
    else:
        reason = HistoryReason.RESUMED if previous_leader == view.node else HistoryReason.EXPIRED
    return Takeover(previous_leader, reason, now, record.cause, lost_bytes=record.lost_bytes)
