"""Keeps a member read-only, instead of rewinding it, when it may have the only copy of acknowledged writes. Pure.

That is so after an override (a forced failover or a recovery), and after a takeover that the lease record does not prove to be lossless.
A member has *passed* such a change when it has followed or led since. Until then it starts without an upstream or a WAL archive, and it is
*held* (kept read-only) if it has anything that the leader lacks. Only `reinit` ends that.
"""

from __future__ import annotations

from collections.abc import Iterable

from agent.decision.command import StartService
from agent.decision.engine_contract import Engine, has_durable_data
from agent.decision.lease import LeaseRecord, LeaseState, Override, Position
from agent.decision.operator.order import Divergence
from agent.decision.view import Branch, MemberView, ServiceState, ServiceView, View
from agent.toolkit.text import format_lsn, size_text

MAX_FAILED_STARTS = 2
"""After this many failed starts, a member is rejoined without being started, or is held."""
EMPTY_POSITION = Position(0, 0)


def fork_point(member: MemberView, base: MemberView) -> Position:
    """Return the last position of `member` that is also in the history of `base`, or EMPTY_POSITION if they share none."""
    if None not in (member.system_identifier, base.system_identifier) and member.system_identifier != base.system_identifier:
        return EMPTY_POSITION
    member_timelines = _timelines(member)
    base_timelines = _timelines(base)

    def is_shared(timeline: int) -> bool:
        begin = member_timelines[timeline][0]
        base_begin = base_timelines[timeline][0]
        return begin is None or base_begin is None or begin == base_begin

    shared = (timeline for timeline in member_timelines.keys() & base_timelines.keys() if timeline and is_shared(timeline))
    timeline = max(shared, default=0)
    return Position(timeline, min(member_timelines[timeline][1], base_timelines[timeline][1])) if timeline else EMPTY_POSITION


def _timelines(member: MemberView) -> dict[int, tuple[Branch | None, int]]:
    """Return a mapping from each timeline in a member's history to its start and end.

    The start is the point at which it branched from its parent, or None if that is unknown. The end is an LSN.
    """
    if member.position is None:
        return {}
    ends = (*member.history, Branch(member.position.timeline, member.position.lsn))
    return {end.timeline: (begin, end.switch_lsn) for begin, end in zip((None, *member.history), ends, strict=True)}


def extra_bytes(member: MemberView, base: MemberView) -> int:
    """Return how many bytes `member` has that `base` lacks."""
    return 0 if member.position is None else max(0, member.position.lsn - fork_point(member, base).lsn)


def is_on_same_timeline(member: MemberView, base: MemberView) -> bool:
    if member.position is None or base.position is None:
        return False
    return 0 < fork_point(member, base).timeline == member.position.timeline == base.position.timeline


def pending_overrides(view: View, record: LeaseRecord) -> tuple[Override, ...]:
    """Return the operator's forced failovers and recoveries that the local data has not joined yet, newest first.

    The data joins such an override when this node follows a leader, or becomes the leader, after it.
    """
    overrides: list[Override] = []
    for override in reversed(record.overrides):
        if _has_passed(view, override):
            break
        overrides.append(override)
    return tuple(overrides)


def _has_passed(view: View, override: Override) -> bool:
    """Return whether this node has followed a leader, or been the leader, since the operator's forced failover or recovery.

    A node that has lost its state directory is assumed to have done so, unless its data is on an older timeline than the override.
    """
    position = view.service.position
    is_older = position is not None and 0 < position.timeline < override.timeline
    return override.node == view.node or (not is_older and not 0 < view.joined_epoch < override.epoch)


def lossless_since(record: LeaseRecord) -> int:
    """Return the oldest timeline of which the group is known to have every acknowledged write.

    A record without that field is from a takeover that may have lost writes or from a bootstrap, and vouches only for its own timeline.
    If 0.6.0 wrote it, `lost_bytes` tells whether the takeover was lossless.
    """
    if record.lossless_since is not None:
        return record.lossless_since
    if record.lost_bytes == 0 and record.state is LeaseState.HELD:
        return 0
    return min((promotion.timeline for promotion in record.promotions if promotion.epoch == record.epoch), default=0)


def predates_a_loss(view: View, record: LeaseRecord, engine: Engine) -> bool:
    """Return whether the local data is from before a takeover that may have lost writes, and is held if it has any.

    A service whose data may not survive a restart is not held. It sets its files aside when it rejoins.
    """
    position = view.service.position
    if not view.group.holds_lost_writes or not has_durable_data(engine) or position is None:
        return False
    return record.holder != view.node and position.timeline < lossless_since(record)


def timelines_to_compare(members: Iterable[MemberView], record: LeaseRecord | None) -> tuple[int, ...]:
    """Return the timelines of those members that are held unless the leader's history shows that it has all of their writes."""
    timelines = (member.position.timeline for member in members if member.position is not None)
    return () if record is None else tuple(timeline for timeline in timelines if 0 < timeline < lossless_since(record))


def may_be_held(view: View, record: LeaseRecord, engine: Engine, *, is_held: bool) -> bool:
    """Return whether the local data may have to be kept, once it has been started and compared with the next leader's."""
    if pending_overrides(view, record) or predates_a_loss(view, record, engine):
        return True
    may_lose_writes_next = record.state is LeaseState.VACATED and not record.protects_commits and has_durable_data(engine)
    holds = view.group.holds_diverged or (view.group.holds_lost_writes and may_lose_writes_next)
    return holds and (was_primary(view.service) or is_held)


def reason_to_hold(view: View, record: LeaseRecord, engine: Engine) -> Divergence | None:
    """Return why the local service must not follow the leader, be rewound or be elected, or None if it may.

    A rewind would destroy the only copy of writes that clients saw acknowledged.
    """
    service = view.service
    overrides = pending_overrides(view, record)
    may_have_only_copy = bool(overrides) or predates_a_loss(view, record, engine)
    if not (may_have_only_copy or view.group.holds_diverged) or not service.initialised or service.position == EMPTY_POSITION:
        return None
    leader = view.members.get(record.holder) if record.state is LeaseState.HELD and record.holder != view.node else None
    if leader is not None and leader.state is not ServiceState.PRIMARY:
        leader = None
    if any(override.copy_all for override in overrides):
        return Divergence("it has the data from before the group was restored or recovered", may_rewind=False)
    if leader is not None and (service.receiving or service.is_copying) and service.upstream == leader.name:
        return None
    if service.position is not None and any(service.position.timeline >= override.timeline for override in overrides):
        return Divergence(f"its timeline {service.position.timeline} was created without the group's knowledge", may_rewind=False)
    if leader is None:
        return None
    if service.state is ServiceState.DOWN and may_have_only_copy and keeps_failing_to_start(view):
        return Divergence("it does not start, so its data cannot be compared with the leader's")
    last_start = view.outcomes.get(StartService.stored_as)
    if service.state is ServiceState.STARTING and may_have_only_copy and last_start is not None and not last_start.ok:
        return Divergence("it does not finish recovery alone, so its data cannot be compared with the leader's", may_rewind=False)
    return _compare_with_leader(view, leader)


def _compare_with_leader(view: View, leader: MemberView) -> Divergence | None:
    local_member = view.members[view.node]
    if local_member.position is None or leader.position is None or is_on_same_timeline(local_member, leader):
        return None
    fork = fork_point(local_member, leader)
    unshared_bytes = extra_bytes(local_member, leader)
    if fork == EMPTY_POSITION:
        return Divergence(f"its data shares no known history with that of {leader.name}", may_rewind=False)
    if unshared_bytes:
        fork_text = (
            f"LSN {format_lsn(fork.lsn)} on timeline {fork.timeline}"
            if local_member.system_identifier
            else f"replication offset {fork.lsn}"
        )
        return Divergence(f"it has {size_text(unshared_bytes)} of writes after {fork_text} that {leader.name} lacks", fork, unshared_bytes)
    if local_member.is_reloaded and not view.service.is_position_final and was_primary(view.service):
        return Divergence(f"it was the primary, and may have writes that {leader.name} lacks", fork)  # its position is a lower bound
    return None


def may_have_extra_writes(view: View, leader: MemberView) -> bool:
    """Return whether the local data may have writes that the leader lacks. It is False only if the leader is known to have them all."""
    local_member = view.members[view.node]
    if local_member.position is None:
        return True
    if is_on_same_timeline(local_member, leader):
        return False
    is_lower_bound = local_member.is_reloaded and not view.service.is_position_final
    return is_lower_bound or extra_bytes(local_member, leader) > 0


def was_primary(service: ServiceView) -> bool:
    """Return whether the local data is on a timeline that began with this node's own promotion."""
    return service.position is not None and any(timeline == service.position.timeline for _, timeline in service.promoted_timelines)


def keeps_failing_to_start(view: View) -> bool:
    """Return whether the service has repeatedly failed to start.

    Data with a different history may not start at all, for example if its source failed during a rewind.
    """
    last_start = view.outcomes.get(StartService.stored_as)
    return last_start is not None and not last_start.ok and last_start.failures >= MAX_FAILED_STARTS
