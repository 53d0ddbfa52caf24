"""Builds one group's part of the status document from the control loop's view. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterable

from agent.decision.candidate import terms_differ
from agent.decision.durability import SyncWait
from agent.decision.explain import Reason
from agent.decision.failsafe import count_of, is_in_force
from agent.decision.group import Durability, FenceLayer
from agent.decision.lease import LeaseRecord, LeaseState, Position
from agent.decision.quorum import counted_votes, is_fresh
from agent.decision.sites import has_answered, is_reachable, with_all_heartbeats
from agent.decision.view import EndpointView, MemberView, ServiceState, View, VipState, VipView
from agent.decision.wording import state_text
from agent.reporting.failover_warnings import failover_warnings
from agent.reporting.orders import order_status
from agent.reporting.setting_warnings import differing_settings, inventories, setting_warnings
from agent.reporting.status import (
    FailsafeStatus,
    FenceStatus,
    GroupStatus,
    IntentStatus,
    MemberStatus,
    ReasonStatus,
    Role,
    SyncWaitStatus,
    VipStatus,
    VoteStatus,
)
from agent.toolkit.instant import Instant, observer_elapsed_s, remaining_s
from agent.toolkit.words import format_lsn


def position_text(position: Position) -> str:
    """Format a position like `2/0/3000148`: the timeline, then the LSN as Postgres writes it."""
    return f"{position.timeline}/{format_lsn(position.lsn)}"


def as_shown(view: View, now: Instant) -> View:
    """Return the view to display. While the active site's coordinator is unreachable, it includes the other site's heartbeats."""
    return view if view.standby_site is None or has_answered(view.coordination, view.group, now) else with_all_heartbeats(view, now)


def build_group_status(
    view: View, diagnosis_situation: str, sentence: str, rule: str, blocking: tuple[str, ...], now: Instant
) -> GroupStatus:
    """Build the group's status from one decision. `blocking` lists the reasons why a failover is not possible."""
    if (shown := as_shown(view, now)) is not view:
        # The other reasons are based on outdated heartbeats.
        view = shown
        blocking = blocking[:1]
    record = view.lease.record
    sight = view.lease.sight
    leader, epoch = leadership(view, now)
    reported = inventories(view, now)
    return GroupStatus(
        name=view.group.name,
        engine=view.group.engine,
        situation=diagnosis_situation,
        sentence=sentence,
        rule=rule,
        leader=leader,
        epoch=epoch,
        lease_remaining_s=lease_remaining_s(view, now),
        lease_moved_s=None if sight is None else max(0.0, observer_elapsed_s(sight.since, now)),
        paused=record is not None and record.paused,
        durability=view.group.durability.value,
        sync_set=None if record is None else record.sync_set,
        failover_possible=not blocking,
        blocking=blocking,
        members=tuple(_member(view, name, now) for name in _nodes(view)),
        votes=_votes(view, now),
        votes_needed=None if record is None else record.votes_needed,
        fences=_fences(view),
        intents=tuple(
            IntentStatus(i.identity, i.kind.value, i.node, i.who, i.why, max(0.0, observer_elapsed_s(i.seen, now))) for i in view.intents
        ),
        failsafe=_failsafe(view, now),
        orders=tuple(order_status(view.group.name, each.order) for each in view.orders),
        left_out=()
        if record is None
        else tuple(name for name in record.left_out if name in view.group.voters or view.standby_site is None),
        warnings=(*_site_warnings(view, now), *failover_warnings(view, leader, now), *setting_warnings(view.group.name, reported)),
        differing_settings=tuple(differing_settings(reported)),
        max_lag_bytes=None if view.group.engine == "service" else view.group.max_lag_bytes,
        is_strict=view.group.is_strict and view.group.durability is Durability.SYNC,
    )


def _site_warnings(view: View, now: Instant) -> tuple[str, ...]:
    if view.standby_site is None or is_reachable(view, now):
        return ()
    return (f"{view.node} cannot reach the coordinator of site {view.standby_site.name}, so the group cannot move there",)


def reason_statuses(reasons: Iterable[Reason]) -> tuple[ReasonStatus, ...]:
    return tuple(ReasonStatus(reason.blocker.value, reason.sentence, reason.members) for reason in reasons)


def sync_wait_status(wait: SyncWait | None, now: Instant) -> SyncWaitStatus | None:
    """Return which standbys commits are waiting for, since when, and for how much longer."""
    if wait is None:
        return None
    silent_s = max(0.0, observer_elapsed_s(wait.since, now))
    if wait.is_indefinite:
        return SyncWaitStatus(wait.awaited, silent_s, 0.0, is_indefinite=True)
    return SyncWaitStatus(wait.standbys, silent_s, remaining_s(wait.until, now))


def leadership(view: View, now: Instant) -> tuple[str | None, int | None]:
    """Return the leader and the epoch.

    In failsafe mode a primary can outlive the coordinator's data. Only its heartbeat then identifies it.
    """
    record = view.lease.record
    if record is None or view.coordination.went_back:
        for name, member in view.members.items():
            is_primary = member.state is ServiceState.PRIMARY and is_fresh(member, view.group.renew_s, now)
            if is_primary and member.recollection is not None and member.recollection.leads:
                return name, member.recollection.epoch
    if record is None:
        return None, None
    return record.holder if record.state is LeaseState.HELD else None, record.epoch


def lease_remaining_s(view: View, now: Instant) -> float | None:
    """Return how long this node may still act as leader, or None if it has no lease with a deadline.

    That is the time until its own deadline, or until the one that the watchdog acknowledged if that is earlier. During a pause it is always
    the full ttl, because the lease does not expire and the watchdog's countdown is suspended.
    """
    tenure = view.tenure
    if tenure is not None and tenure.stays_paused and (view.fences.suspended or FenceLayer.WATCHDOG not in view.group.required_fences):
        return tenure.record.terms.ttl_s
    if tenure is None or tenure.deadline is None:
        return None
    left_s = remaining_s(tenure.deadline, now)
    armed = view.fences.armed_deadline
    if FenceLayer.WATCHDOG in view.group.required_fences and armed is not None and view.fences.armed_epoch == tenure.epoch:
        return min(left_s, remaining_s(armed, now))
    return left_s


def _nodes(view: View) -> tuple[str, ...]:
    """Return the members and then the witnesses, each sorted by name."""
    witnesses = (w for w in view.group.witnesses if w not in view.group.members)
    return (*sorted(view.group.members), *sorted(witnesses))


def _member(view: View, name: str, now: Instant) -> MemberStatus:
    seen = view.members.get(name)
    leader, _ = leadership(view, now)
    role = _role(view, name, leader)
    problem = _problem(view, seen, role, leader, now)
    current = seen if is_fresh(seen, view.group.renew_s, now) else None
    routes, signposts = ((), ()) if seen is None else _routing(view, seen, is_current=current is not None)
    return MemberStatus(
        name=name,
        state=ServiceState.UNKNOWN if seen is None else seen.state,
        role=role,
        position_text=None if seen is None or seen.position is None else position_text(seen.position),
        lag_bytes=lag_bytes(view, name, leader) if role is Role.STANDBY else None,
        receiving=seen is not None and seen.receiving,
        upstream=None if seen is None else seen.upstream,
        healthy=not problem,
        has_archive_gap=current is not None and bool(current.archive_gap),
        problem=problem,
        heartbeat_age_s=None if seen is None else max(0.0, observer_elapsed_s(seen.moved, now)),
        routes=tuple(VipStatus(r.name, r.state, r.present, r.rival, r.sentence) for r in routes),
        signposts=signposts,
        strangers=() if seen is None else seen.strangers,
        last_error="" if current is None or current.last_error in problem else current.last_error,
        replay_lag_bytes=None if current is None else current.replay_lag_bytes,
        diverged=None if current is None else current.diverged,
        rebuild=None if current is None else current.rebuild,
        pending_restart=() if current is None or current.inventory is None else current.inventory.pending_restart,
        site=view.group.site_of(name) or "",
        agent_version=seen.version if seen is not None and view.standby_site is not None else "",
        is_reachable=current is not None,
    )


def _routing(view: View, seen: MemberView, *, is_current: bool) -> tuple[tuple[VipView, ...], tuple[EndpointView, ...]]:
    """Return a member's VIPs, and its DNS records and proxies. If its heartbeat is stale, their state is reported as unknown."""
    if is_current:
        return seen.routes, seen.signposts
    if seen.name == view.node:
        return view.routes, view.signposts
    return tuple(VipView(route.name, None) for route in seen.routes), tuple(EndpointView(each.name) for each in seen.signposts)


def _role(view: View, name: str, leader: str | None) -> Role:
    if name == leader:
        return Role.LEADER
    return Role.STANDBY if name in view.group.members else Role.WITNESS


DIVERGED = "diverged, kept read-only"


def _problem(view: View, seen: MemberView | None, role: Role, leader: str | None, now: Instant) -> str:
    if seen is None:
        return "agent has never been seen"
    if not is_fresh(seen, view.group.renew_s, now):
        return "agent is unreachable"
    if seen.rebuild is not None:
        return "being rebuilt"
    if seen.diverged is not None:
        return f"{DIVERGED}: {seen.diverged.sentence}"
    if seen.problem or role is Role.WITNESS:
        return seen.problem
    if view.lease.record is not None and role is Role.STANDBY and (differs := terms_differ(view.lease.record, seen)):
        return differs
    if role is Role.LEADER and seen.state is not ServiceState.PRIMARY:
        return f"holds the lease, but {state_text(view.group.engine, seen.state)}"
    if role is Role.LEADER:
        absent = (route.sentence or f"{route.name} is not assigned" for route in seen.routes if route.state is not VipState.PRESENT)
        return seen.refuses_writes or next(absent, seen.caution)
    return _standby_problem(seen, view.lease.record, leader, view.group.engine) or seen.caution


def _standby_problem(seen: MemberView, record: LeaseRecord | None, leader: str | None, engine: str) -> str:
    if record is not None and seen.system_identifier is not None and record.system_identifier not in (None, seen.system_identifier):
        return f"data belongs to another cluster (system identifier {seen.system_identifier}, expected {record.system_identifier})"
    if seen.state is ServiceState.PRIMARY:
        return "accepts writes but is not the leader"
    if seen.state is not ServiceState.STANDBY:
        return state_text(engine, seen.state)
    held = [route.name for route in seen.routes if route.present]
    if held and leader is not None:
        return f"has {', '.join(held)} but is not the leader"
    if leader is None or engine == "service":
        return ""
    if seen.upstream != leader:
        return f"not replicating from {leader}{seen.caution and f': {seen.caution}'}"
    return "" if seen.receiving or seen.replays_late else f"not streaming from {leader}"


def lag_bytes(view: View, name: str, leader_name: str | None) -> int | None:
    """Return the member's lag behind the leader's last published position, or None if a position is unknown or the timelines differ."""
    leader = view.members.get(leader_name or "")
    seen = view.members.get(name)
    if leader is None or leader.position is None or seen is None or seen.position is None:
        return None
    if leader.position.timeline != seen.position.timeline:
        return None
    return max(0, leader.position.lsn - seen.position.lsn)


def _votes(view: View, now: Instant) -> tuple[VoteStatus, ...]:
    record = view.lease.record
    counted: frozenset[str] = frozenset()
    if record is not None:
        counted = frozenset(v.voter for v in counted_votes(record, view, now))
    return tuple(VoteStatus(v.voter, v.down, v.epoch, v.voter in counted, v.evidence) for _, v in sorted(view.votes.items()))


def _failsafe(view: View, now: Instant) -> FailsafeStatus:
    tenure = view.tenure
    promise = view.promise
    counted = None if tenure is None or tenure.asked is None else count_of(tenure)
    bound = promise is not None and is_in_force(promise, view.group.terms, view.lease.record, now)
    return FailsafeStatus(
        absence=view.group.failsafe_absence,
        active=tenure is not None and tenure.is_by_promises,
        promises=None if counted is None else counted[0],
        needed=None if counted is None else counted[1],
        promised_epoch=promise.epoch if promise is not None and bound else None,
        forgotten=promise is not None and bound and promise.epoch is None,
    )


def _fences(view: View) -> FenceStatus:
    required = tuple(sorted(view.group.required_fences))
    standing = tuple(sorted(view.fences.standing))
    return FenceStatus(
        required,
        standing,
        watchdog_alive=view.fences.watchdog_alive,
        armed_epoch=view.fences.armed_epoch,
        refused=view.fences.refused,
        kernel_problem=view.fences.kernel_problem,
    )


def is_streaming(status: GroupStatus, name: str) -> bool:
    return any(member.name == name and member.state is ServiceState.STANDBY and member.receiving for member in status.members)


def has_primary(status: GroupStatus) -> bool:
    return any(member.name == status.leader and member.state is ServiceState.PRIMARY for member in status.members)
