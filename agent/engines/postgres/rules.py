"""The rules for PostgreSQL: how a member's history relates to the leader's. Pure arithmetic on timelines and LSNs.

A child timeline begins at a switch LSN of its parent. A standby can follow a leader on a later timeline only if it has replayed nothing
beyond the switch point. Two promotions can choose the same timeline number; pg_rewind then reports that no rewind is required, and both
keep their rows (tested on 15). A node that promoted itself to a number that the lease record assigns to another node therefore gets a new
base backup.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.engine_contract import RejoinStep
from agent.decision.lease import LeaseRecord, Promotion
from agent.decision.replication.recent_history import is_omitted, is_same_history
from agent.decision.view import Branch, MemberView, ServiceState, ServiceView

WAL_PAGE_BYTES = 8192


class PostgresEngine:
    """The engine `postgres`."""

    has_data = True
    survives_a_crash = True

    def is_recoverable(self, lsn: int) -> bool:
        """Return whether crash recovery is certain to reach `lsn`.

        WAL is flushed and sent up to the end of a record or of a page. A page may end inside a record, which recovery discards.
        """
        return lsn % WAL_PAGE_BYTES != 0

    def rejoin(self, service: ServiceView, leader: MemberView, record: LeaseRecord, node: str) -> RejoinStep:
        """Return how this member rejoins the leader.

        FOLLOW if its history is a prefix of the leader's, COPY if a timeline number was used twice, and otherwise REWIND.
        """
        if service.system_identifier is not None and leader.system_identifier not in (None, service.system_identifier):
            return RejoinStep.WAIT
        if not service.initialised or service.needs_removed_wal:
            return RejoinStep.COPY if leader.state is ServiceState.PRIMARY else RejoinStep.WAIT
        if service.position is None or leader.position is None:
            return RejoinStep.WAIT
        if _has_reused_timeline_number(service, record, node) or _is_on_conflicting_timeline(service, leader):
            return RejoinStep.COPY if leader.state is ServiceState.PRIMARY else RejoinStep.WAIT
        if leader.state is ServiceState.STANDBY:
            is_behind = service.position.timeline == leader.position.timeline and service.position.lsn <= leader.position.lsn
            return RejoinStep.FOLLOW if is_behind else RejoinStep.WAIT
        if leader.state is not ServiceState.PRIMARY:
            return RejoinStep.WAIT
        if service.position.timeline == leader.position.timeline:
            return RejoinStep.FOLLOW
        if is_omitted(service.position.timeline, leader.history):  # pg_rewind and the leader's WAL sender have the whole history
            return RejoinStep.FOLLOW if service.receiving and service.upstream == leader.name else RejoinStep.REWIND
        switch_lsn = next((branch.switch_lsn for branch in leader.history if branch.timeline == service.position.timeline), None)
        return RejoinStep.FOLLOW if switch_lsn is not None and service.position.lsn <= switch_lsn else RejoinStep.REWIND

    def divergence(self, member: MemberView, record: LeaseRecord) -> str:
        """Return why the member is not in the group's history, or "".

        It is in the history if it is on the newest timeline, or on an ancestor and not past the switch point.
        """
        if record.system_identifier is not None and member.system_identifier != record.system_identifier:
            return f"its system identifier {member.system_identifier} differs from the group's ({record.system_identifier})"
        if member.position is None:
            return "its replication position is unknown"
        newest = record.newest_promotion
        if newest is None:
            return ""
        if member.position.timeline == newest.timeline:
            return _fork_mismatch(member, newest)
        if _is_on_unrecorded_timeline(member, record, newest):
            return ""
        switch_lsn = _switch_lsn_of(member.position.timeline, record)
        if switch_lsn is None:
            return f"its timeline {member.position.timeline} is not an ancestor of the group's timeline {newest.timeline}"
        if member.position.lsn > switch_lsn:
            return f"it has diverged: it is past the point where the group left timeline {member.position.timeline}"
        return ""

    def loss(self, service: ServiceView, others: Mapping[str, MemberView | None], record: LeaseRecord, held_s: float) -> None:
        """Report no loss, because Postgres loses nothing in a crash.

        A disk that was restored to an earlier state is detected by decision/replication/acknowledged.py.
        """


def timelines_reserved_after(newest: Promotion, record: LeaseRecord) -> set[int]:
    """Return the timelines to which a later leader may have promoted itself without recording it."""
    return {
        promotion.timeline
        for promotion in record.promotions
        if promotion.is_reserved and (promotion.epoch, promotion.timeline) > (newest.epoch, newest.timeline)
    }


def safe_beyond(record: LeaseRecord, node: str) -> dict[int, int]:
    """Return, for each timeline, the LSN at which the group's WAL on that timeline ends.

    WAL that `node` writes beyond that LSN cannot be mistaken for the group's WAL.
    """
    ends = {
        promotion.parent_timeline: _switch_lsn_of(promotion.parent_timeline, record)
        for promotion in record.promotions
        if not promotion.is_reserved
    }
    last = record.acknowledged
    acknowledged_end = {last.timeline: last.lsn} if last is not None and last.node == node else {}
    return acknowledged_end | {timeline: end for timeline, end in ends.items() if end is not None}


def _fork_mismatch(member: MemberView, newest: Promotion) -> str:
    """Return a message if the member's timeline has the group's number but forked elsewhere, as after a manual promotion."""
    if not member.history or member.history[-1] == Branch(newest.parent_timeline, newest.switch_lsn):
        return ""
    return f"its timeline {newest.timeline} forked at a different point than the group's"


def _is_on_unrecorded_timeline(member: MemberView, record: LeaseRecord, newest: Promotion) -> bool:
    """Return whether the member is on a timeline that continues the group's history, but is only reserved in the lease record.

    This happens if it followed a leader that promoted itself, perhaps more than once, and died before it recorded the promotion.
    """
    later = timelines_reserved_after(newest, record)
    if member.position is None or member.position.timeline not in later:
        return False
    branch = next((branch for branch in reversed(member.history) if branch.timeline not in later), None)
    if branch is None:
        return False
    end = _switch_lsn_of(branch.timeline, record)
    return branch.timeline == newest.timeline or (end is not None and branch.switch_lsn <= end)


def _switch_lsn_of(timeline: int, record: LeaseRecord) -> int | None:
    """Return the LSN at which the group's history left `timeline`, or None if that is not an ancestor of the newest timeline."""
    by_timeline = {
        promotion.timeline: promotion
        for promotion in sorted(record.promotions, key=lambda promotion: promotion.epoch)
        if not promotion.is_reserved
    }
    newest = record.newest_promotion
    seen: set[int] = set()
    end: int | None = None
    while newest is not None and newest.timeline not in seen:
        seen.add(newest.timeline)
        end = newest.switch_lsn if end is None else min(end, newest.switch_lsn)
        if newest.parent_timeline == timeline:
            return end
        newest = by_timeline.get(newest.parent_timeline)
    return None


def _has_reused_timeline_number(service: ServiceView, record: LeaseRecord, node: str) -> bool:
    """Return whether this node created its current timeline, but the lease record gives that number to a different promotion."""
    current = service.position.timeline if service.position is not None else None
    promoted_epochs = [epoch for epoch, timeline in service.promoted_timelines if timeline == current]
    if not promoted_epochs:
        return False
    recorded = {(promotion.epoch, promotion.node) for promotion in record.promotions if promotion.timeline == current}
    return bool(recorded) and any((epoch, node) not in recorded for epoch in promoted_epochs)


def _is_on_conflicting_timeline(service: ServiceView, leader: MemberView) -> bool:
    """Return whether both timelines have the same number but different histories.

    This member then followed a promotion that was lost.
    """
    if service.position is None or leader.position is None or not service.history or not leader.history:
        return False
    return service.position.timeline == leader.position.timeline and not is_same_history(service.history, leader.history)
