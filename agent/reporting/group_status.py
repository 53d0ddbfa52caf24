"""Builds one group's part of the status document from the control loop's view. No I/O is done."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import partial

from agent.decision.election.candidate import shared_settings_mismatch, switchover_obstacle
from agent.decision.election.quorum import counted_votes, is_fresh
from agent.decision.failsafe import is_in_force, promise_count
from agent.decision.findings import Finding, Source, fault
from agent.decision.forecast import Reason
from agent.decision.group import Durability, FenceLayer
from agent.decision.lease import LeaseState, Position
from agent.decision.replication.durability import SyncWait
from agent.decision.replication.held_replies import reason_for_async
from agent.decision.sites import is_standby_site_reachable, view_for_display
from agent.decision.view import EndpointView, MemberView, ServiceState, View, VipState, VipView
from agent.decision.wording import state_text
from agent.reporting.findings import DIVERGED
from agent.reporting.inventories import differing_settings, inventories
from agent.reporting.orders import order_status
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
from agent.toolkit.text import format_lsn
from agent.toolkit.values import field_names

_COPIED_FIELDS = tuple(name for name in field_names(MemberStatus) if name in field_names(MemberView))
"""A reachable member's status has these from its heartbeat, unless `_member` gives them another value."""


def position_text(position: Position) -> str:
    """Format a position like `2/0/3000148`: the timeline, then the LSN as Postgres writes it."""
    return f"{position.timeline}/{format_lsn(position.lsn)}"


def build_group_status(
    view: View, diagnosis_situation: str, sentence: str, rule: str, blocking: tuple[str, ...], now: Instant
) -> GroupStatus:
    """Build the group's status from one decision. `blocking` lists the reasons why a failover is not possible."""
    if (display_view := view_for_display(view, now)) is not view:
        # The other reasons are based on outdated heartbeats.
        view = display_view
        blocking = blocking[:1]
    record = view.lease.record
    observed_lease = view.lease.observed_lease
    leader, epoch = leadership(view, now)
    members = tuple(_member(view, name, now) for name in _nodes(view))
    return GroupStatus(
        name=view.group.name,
        engine=view.group.engine,
        situation=diagnosis_situation,
        sentence=sentence,
        rule=rule,
        leader=leader,
        epoch=epoch,
        lease_remaining_s=lease_remaining_s(view, now),
        lease_moved_s=None if observed_lease is None else max(0.0, observer_elapsed_s(observed_lease.since, now)),
        paused=record is not None and record.paused,
        durability=_durability(view).value,
        durability_note=_durability_note(view),
        sync_set=None if record is None else record.sync_set,
        failover_possible=not blocking,
        blocking=blocking,
        members=members,
        votes=_votes(view, now),
        votes_needed=None if record is None else record.votes_needed,
        fences=_fences(view),
        intents=tuple(
            IntentStatus(
                intent.identity, intent.kind.value, intent.node, intent.who, intent.why, max(0.0, observer_elapsed_s(intent.seen_at, now))
            )
            for intent in view.intents
        ),
        failsafe=_failsafe(view, now),
        orders=tuple(order_status(view.group.name, stored.order) for stored in view.orders),
        left_out=()
        if record is None
        else tuple(name for name in record.excluded_nodes if name in view.group.voters or view.standby_site is None),
        findings=tuple(_reported_findings(view, now)),
        differing_settings=tuple(differing_settings(inventories(view, now))),
        max_lag_bytes=None if view.group.engine == "service" else view.group.max_lag_bytes,
        is_strict=view.group.is_strict and view.group.durability is Durability.SYNC,
    )


def _durability(view: View) -> Durability:
    """Return the mode that is in force. That is the leader's, which differs from this node's while a change is rolled out."""
    record = view.lease.record
    if record is None or view.group.engine == "service":
        return view.group.durability
    return Durability.ASYNC if record.sync_set is None else Durability.SYNC


def _durability_note(view: View) -> str:
    record = view.lease.record
    if view.group.engine != "redis" or record is None or record.holds_replies:
        return ""
    if record.sync_set is not None:
        return "except for clients on the Unix socket" if record.has_unprotected_commits else ""
    reason = reason_for_async(view.group, record, view.members, record.holder) if view.group.durability is Durability.SYNC else ""
    return f"{reason}; a failover keeps what WAIT has confirmed" if reason and view.group.keeps_confirmed_writes else reason


def _reported_findings(view: View, now: Instant) -> Iterator[Finding]:
    """Yield what the reachable nodes report. This node's preconditions are added later, because its heartbeat has only some."""
    if view.standby_site is not None and not is_standby_site_reachable(view, now):
        sentence = f"{view.node} cannot reach the coordinator of site {view.standby_site.name}, so the group cannot move there"
        finding = fault(Source.SITE, "standby_site_unreachable", sentence, view.standby_site.name, view.node)
        yield replace(finding, remedy="Check that site's coordinator, and the link to it")
    for name, member in view.members.items():
        if is_fresh(member, view.group.renew_s, now):
            yield from (replace(finding, node=name) for finding in member.findings)
            if name != view.node and member.preconditions is not None:
                yield from member.preconditions.findings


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
    """Return the current leader and epoch, each None if there is none.

    They normally come from the lease record. In failsafe mode a primary can keep running after the coordinator has lost its data, and it is
    then identified by its heartbeat.
    """
    record = view.lease.record
    if record is None or view.coordination.went_back:
        for name, member in view.members.items():
            is_primary = member.state is ServiceState.PRIMARY and is_fresh(member, view.group.renew_s, now)
            if is_primary and member.epoch_state.leads:
                return name, member.epoch_state.epoch
    if record is None:
        return None, None
    return record.holder if record.state is LeaseState.HELD else None, record.epoch


def lease_remaining_s(view: View, now: Instant) -> float | None:
    """Return how long this node may still act as leader, or None if it has no lease with a deadline.

    This is the time until the lease's deadline or the deadline that the watchdog has acknowledged, whichever is earlier. During a pause it
    is always the full ttl, because the lease does not expire and the watchdog's countdown is paused.
    """
    held_lease = view.held_lease
    if held_lease is not None and held_lease.stays_paused and (view.fences.paused or FenceLayer.WATCHDOG not in view.group.required_fences):
        return held_lease.record.terms.ttl_s
    if held_lease is None or held_lease.deadline is None:
        return None
    lease_left_s = remaining_s(held_lease.deadline, now)
    armed = view.fences.armed_deadline
    if FenceLayer.WATCHDOG in view.group.required_fences and armed is not None and view.fences.armed_epoch == held_lease.epoch:
        return min(lease_left_s, remaining_s(armed, now))
    return lease_left_s


def _nodes(view: View) -> tuple[str, ...]:
    """Return the members and then the witnesses, each sorted by name."""
    witnesses = (witness for witness in view.group.witnesses if witness not in view.group.members)
    return (*sorted(view.group.members), *sorted(witnesses))


def _member(view: View, name: str, now: Instant) -> MemberStatus:
    member = view.members.get(name)
    leader, _ = leadership(view, now)
    role = _role(view, name, leader)
    problem = _problem(view, member, role, leader, now)
    current = member if is_fresh(member, view.group.renew_s, now) else None
    vips, endpoints = ((), ()) if member is None else _routing(view, member, is_current=current is not None)
    primary = view.members.get(leader or "")
    copied = {} if current is None else {field: getattr(current, field) for field in _COPIED_FIELDS}
    return partial(MemberStatus, **copied)(
        name=name,
        state=ServiceState.UNKNOWN if member is None else member.state,
        role=role,
        position_text=None if member is None or member.position is None else position_text(member.position),
        lag_bytes=lag_bytes(view, name, leader) if role is Role.STANDBY else None,
        receiving=member is not None and member.receiving,
        upstream=None if member is None else member.upstream,
        healthy=not problem,
        has_archive_gap=current is not None and bool(current.archive_gap),
        problem=problem,
        heartbeat_age_s=None if member is None else max(0.0, observer_elapsed_s(member.heartbeat_at, now)),
        routes=tuple(VipStatus(vip.name, vip.state, vip.present, vip.conflicting_mac, vip.sentence) for vip in vips),
        signposts=endpoints,
        strangers=() if member is None else member.unknown_replicas,
        last_error="" if current is None or current.last_error in problem else current.last_error,
        pending_restart=() if current is None or current.inventory is None else current.inventory.pending_restart,
        has_old_binary=current is not None and current.inventory is not None and current.inventory.has_old_binary,
        site=view.group.site_of(name) or "",
        agent_version=member.version if member is not None and view.standby_site is not None else "",
        is_reachable=current is not None,
        switchover_obstacle="" if primary is None or name == leader else switchover_obstacle(primary.logical_slots, current),
    )


def _routing(view: View, member: MemberView, *, is_current: bool) -> tuple[tuple[VipView, ...], tuple[EndpointView, ...]]:
    """Return a member's VIPs, and its DNS records and proxies. If its heartbeat is stale, their state is reported as unknown."""
    if is_current:
        return member.vips, member.endpoints
    if member.name == view.node:
        return view.vips, view.endpoints
    return tuple(VipView(vip.name, None) for vip in member.vips), tuple(EndpointView(endpoint.name) for endpoint in member.endpoints)


def _role(view: View, name: str, leader: str | None) -> Role:
    if name == leader:
        return Role.LEADER
    return Role.STANDBY if name in view.group.members else Role.WITNESS


def _problem(view: View, member: MemberView | None, role: Role, leader: str | None, now: Instant) -> str:
    if member is None:
        return "agent has never been seen"
    if not is_fresh(member, view.group.renew_s, now):
        return "agent is unreachable"
    if member.rebuild is not None:
        return "being rebuilt"
    if member.diverged is not None:
        return f"{DIVERGED}: {member.diverged.sentence}"
    if member.problem or role is Role.WITNESS:
        return member.problem
    if view.lease.record is not None and role is Role.STANDBY and (difference := shared_settings_mismatch(view.lease.record, member)):
        return difference
    if role is Role.LEADER and member.state is not ServiceState.PRIMARY:
        return f"holds the lease, but {state_text(view.group.engine, member)}"
    if role is Role.LEADER:
        absent = (vip.sentence or f"{vip.name} is not assigned" for vip in member.vips if vip.state is not VipState.PRESENT)
        return member.write_refusal or next(absent, "")
    return _standby_problem(member, view, leader)


def _standby_problem(member: MemberView, view: View, leader: str | None) -> str:
    record = view.lease.record
    engine = view.group.engine
    if record is not None and member.system_identifier is not None and record.system_identifier not in (None, member.system_identifier):
        return f"data belongs to another cluster (system identifier {member.system_identifier}, expected {record.system_identifier})"
    if member.state is ServiceState.PRIMARY:
        return "accepts writes but is not the leader"
    if member.state is not ServiceState.STANDBY:
        return state_text(engine, member)
    assigned = [vip.name for vip in member.vips if vip.present]
    if assigned and leader is not None:
        return f"has {', '.join(assigned)} but is not the leader"
    if leader is None or engine == "service":
        return ""
    if not view.is_source_of(leader, member.upstream):
        return f"not replicating from {leader}"
    if member.is_copying:
        return f"receiving a full synchronisation from {leader}"
    return "" if member.receiving or member.is_delayed else f"not streaming from {leader}"


def lag_bytes(view: View, name: str, leader_name: str | None) -> int | None:
    """Return the member's lag behind the leader's last published position, or None if a position is unknown or the timelines differ."""
    leader = view.members.get(leader_name or "")
    member = view.members.get(name)
    if leader is None or leader.position is None or member is None or member.position is None:
        return None
    if leader.position.timeline != member.position.timeline:
        return None
    return max(0, leader.position.lsn - member.position.lsn)


def _votes(view: View, now: Instant) -> tuple[VoteStatus, ...]:
    record = view.lease.record
    counted_voters: frozenset[str] = frozenset()
    if record is not None:
        counted_voters = frozenset(vote.voter for vote in counted_votes(record, view, now))
    return tuple(
        VoteStatus(vote.voter, vote.down, vote.epoch, vote.voter in counted_voters, vote.evidence) for _, vote in sorted(view.votes.items())
    )


def _failsafe(view: View, now: Instant) -> FailsafeStatus:
    held_lease = view.held_lease
    promise = view.promise
    counts = None if held_lease is None or held_lease.last_round_at is None else promise_count(held_lease)
    is_bound = promise is not None and is_in_force(promise, view.group.terms, view.lease.record, now)
    return FailsafeStatus(
        absence=view.group.failsafe_absence,
        active=held_lease is not None and held_lease.is_extended_by_promises,
        promises=None if counts is None else counts[0],
        needed=None if counts is None else counts[1],
        promised_epoch=promise.epoch if promise is not None and is_bound else None,
        forgotten=promise is not None and is_bound and promise.epoch is None,
    )


def _fences(view: View) -> FenceStatus:
    required = tuple(sorted(view.group.required_fences))
    armed_layers = tuple(sorted(view.fences.available))
    return FenceStatus(
        required,
        armed_layers,
        watchdog_alive=view.fences.watchdog_alive,
        armed_epoch=view.fences.armed_epoch,
        refused=view.fences.watchdog_refusal,
        kernel_problem=view.fences.kernel_problem,
    )


def is_streaming(status: GroupStatus, name: str) -> bool:
    return any(member.name == name and member.state is ServiceState.STANDBY and member.receiving for member in status.members)


def has_primary(status: GroupStatus) -> bool:
    return any(member.name == status.leader and member.state is ServiceState.PRIMARY for member in status.members)
