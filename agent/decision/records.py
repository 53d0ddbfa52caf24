"""Builds the lease records that the rules write, each from the previous one. Pure. The executor fills in the nonce before sending."""

from __future__ import annotations

from dataclasses import replace

from agent.decision.command import BootstrapGroup, PromoteService, RenewLease, SetSyncNames, StopService, UnsealService, VacateLease
from agent.decision.context import Context
from agent.decision.election import candidate, cooldown, quorum
from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import has_durable_data
from agent.decision.group import Durability, FenceLayer
from agent.decision.lease import MAX_FORCED_EPOCHS, RESERVED_LSN, Acknowledged, Debt, LeaseRecord, LeaseState, Position, Promotion
from agent.decision.lease_record import CompleteServer
from agent.decision.operator import handover_loss
from agent.decision.replication import acknowledged, divergence, durability, held_replies, required
from agent.decision.resume import resume_refusal
from agent.decision.safeguards import (
    is_sealed,
    must_yield_to_votes,
    release_cause,
    reserved_timeline,
    should_pause,
    switchover_target,
)
from agent.decision.view import IntentKind, ServiceState

MAX_PROMOTIONS = 32
"""How many promotions a record lists. No standby that is still worth rewinding has missed more."""
MIN_RECENT_PROMOTIONS = 12
"""This many of the newest promotions are always kept. That covers all failed ones that affect `safeguards.min_promotion_time_s`."""


def first_record(ctx: Context) -> LeaseRecord:
    """Return the first lease record for a group that never had a lease, or whose members have forgotten it.

    Its epoch is higher than every epoch that is still known: to a witness, or from the votes, fencing confirmations and last heartbeats of
    nodes that are down.
    """
    votes = ctx.view.votes.values()
    receipts = ctx.view.receipts.values()
    nodes = ctx.view.members.values()
    known_epochs = (
        *(vote.epoch for vote in votes),
        *(stored.receipt.epoch for stored in receipts),
        *(node.highest_epoch for node in nodes),
    )
    epoch = 1 + max(known_epochs, default=0)
    return LeaseRecord(
        group=ctx.group.name,
        holder=ctx.view.node,
        incarnation=ctx.view.incarnation,
        epoch=epoch,
        sequence=1,
        nonce="",
        terms=ctx.group.terms,
        state=LeaseState.HELD,
        voters=ctx.group.voters,
        votes_needed=quorum.votes_needed(len(ctx.group.voters)),
        sync_set=_first_sync_set(ctx),
        promotions=_first_promotions(ctx, epoch),
        system_identifier=ctx.view.service.system_identifier,
        wrote_to=ctx.view.service.position if ctx.state is ServiceState.PRIMARY else None,
        shared=ctx.group.shared_settings,
        cause="the group was bootstrapped",
    )


def _first_sync_set(ctx: Context) -> tuple[str, ...] | None:
    """Return the sync set of a group that has none yet. A Redis gets it once it is the primary, because a restart may take its data."""
    return () if ctx.group.durability is Durability.SYNC and ctx.engine.survives_a_crash else None


def _first_promotions(ctx: Context, epoch: int) -> tuple[Promotion, ...]:
    """Return the promotions to put into the group's first lease record.

    Normally this is a timeline reservation for the coming promotion. If the service is already the primary, it is the service's last
    promotion, if it had one.
    """
    position = ctx.view.service.position
    history = ctx.view.service.history
    if ctx.state is not ServiceState.PRIMARY or position is None:
        return _with_reservation(ctx, epoch, ())
    return tuple(Promotion(epoch, ctx.view.node, position.timeline, parent.timeline, parent.switch_lsn) for parent in history[-1:])


def takeover_record(ctx: Context, cause: str) -> LeaseRecord:
    """Return the lease record with which this node takes over the lease and begins a new epoch."""
    assert ctx.record is not None
    epoch = max(ctx.record.epoch, ctx.view.highest_epoch) + 1
    voters = _voters(ctx, ctx.record)
    # An `async` election allowed it to be up to max_lag behind the acknowledged position.
    becomes_sync = ctx.record.sync_set is None and _inherited_sync_set(ctx) is not None
    lost_bytes = handover_loss.at_takeover(ctx)
    return replace(
        first_record(ctx),
        epoch=epoch,
        voters=voters,
        votes_needed=quorum.votes_needed(len(voters)),
        shared=_shared_settings(ctx, ctx.record),
        sync_set=_inherited_sync_set(ctx),
        had_all=_members_with_all_writes(ctx),
        complete_servers=_inherited_complete_servers(ctx),
        promotions=_with_reservation(ctx, epoch, _with_known_forks(ctx, ctx.record.promotions)),
        debts=_inherited_debts(ctx),
        wrote_to=candidate.last_leader_position(ctx.group, ctx.record, ctx.view.members, ctx.engine, ctx.now),
        forced_epochs=(*ctx.record.forced_epochs, *((ctx.record.epoch,) if ctx.can_force_takeover else ()))[-MAX_FORCED_EPOCHS:],
        system_identifier=ctx.record.system_identifier or ctx.view.service.system_identifier,
        cause=cause,
        acknowledged=None if becomes_sync else _last_acknowledged(ctx, ctx.record),
        paused=ctx.record.paused and bool(resume_refusal(ctx)),
        overrides=ctx.record.overrides,
        has_unprotected_commits=ctx.record.has_unprotected_commits,
        lost_bytes=lost_bytes,
        lossless_since=_lossless_since(ctx, ctx.record) if lost_bytes == 0 else None,
        required=candidate.required_position(ctx.group, ctx.record_for_release(ctx.record), ctx.view.members, ctx.engine, ctx.now),
    )


def _lossless_since(ctx: Context, record: LeaseRecord) -> int | None:
    return divergence.lossless_since(record) if ctx.group.holds_lost_writes and has_durable_data(ctx.engine) else None


def _last_acknowledged(ctx: Context, record: LeaseRecord) -> Acknowledged | None:
    """Return the acknowledged position at the end of an epoch. The voters forget a failsafe request once the lease is written again."""
    reported = acknowledged.failsafe_positions(ctx.view.members, ctx.group.renew_s, ctx.now)
    return acknowledged.with_failsafe_writes(record, reported, ctx.engine).acknowledged


def _inherited_sync_set(ctx: Context) -> tuple[str, ...] | None:
    """Return the sync set with which a new epoch begins (see durability.py).

    It is empty after a takeover, because the new leader's standby may lack earlier writes. A leader that reacquires its own lease keeps its
    set. A recorded `sync` applies even if this node is configured for `async`: until it accepts writes, no other member has everything that
    was acknowledged before.
    """
    assert ctx.record is not None
    if ctx.record.sync_set is None:
        return _first_sync_set(ctx)
    return ctx.record.sync_set if ctx.record.holder == ctx.view.node and not ctx.memory.is_sync_set_bypassed else ()


def _inherited_complete_servers(ctx: Context) -> tuple[CompleteServer, ...] | None:
    """Return the complete servers with which a new epoch begins. The local one joins them if it was elected for its data."""
    assert ctx.record is not None
    servers = ctx.record.complete_servers
    if servers is None or ctx.is_holder_by_record:
        return servers
    return held_replies.with_local_server(ctx.view, servers)


def _members_with_all_writes(ctx: Context) -> tuple[str, ...]:
    """Return the members that have every acknowledged write, and so could have been elected instead of this node.

    If a leader reacquires its own lease and was never promoted under it, the list from its previous epoch is kept.
    """
    assert ctx.record is not None
    record = ctx.record_for_release(ctx.record)
    return () if record.sync_set is None else tuple(sorted({record.holder, *record.sync_set}))


def _inherited_debts(ctx: Context) -> tuple[Debt, ...]:
    """Return the fencing waits of a new epoch: all that have not ended and, in a forced takeover, one for the replaced leader."""
    assert ctx.record is not None
    if not ctx.can_force_takeover:
        return ctx.debts
    record = ctx.record
    return (*ctx.debts, Debt(record.epoch, record.holder, ctx.forced_takeover_wait_s, record.incarnation, record.nonce))


def released_record(ctx: Context, cause: str) -> LeaseRecord:
    """Return the record that releases the lease. For a switchover, it names the target and the primary's final position.

    After a forced stop that position is only a lower bound. It is left out unless a sync set has the remaining commits.
    """
    assert ctx.held_lease is not None
    target = switchover_target(ctx)
    record = ctx.record_for_release(ctx.held_lease.record)
    if ctx.engine.has_data and not ctx.engine.survives_a_crash:  # the others must not wait for data that is known to be lost
        record = replace(record, wrote_to=candidate.last_leader_position(ctx.group, record, ctx.members_before_fence, ctx.engine, ctx.now))
    is_end_unknown = not record.protects_commits and has_durable_data(ctx.engine) and not ctx.view.service.is_position_final
    return replace(
        record,
        incarnation=ctx.view.incarnation,
        sequence=ctx.held_lease.last_sequence + 1,
        nonce="",
        state=LeaseState.VACATED,
        heir=target,
        acknowledged=_last_acknowledged(ctx, record),
        lost_bytes=handover_loss.at_release(ctx, target),
        lossless_since=_lossless_since(ctx, record),
        required=candidate.required_position(ctx.group, record, ctx.members_before_fence, ctx.engine, ctx.now),
        final_position=None if (target is None and not ctx.demoted_for) or is_end_unknown else ctx.view.service.position,
        forced_epochs=(*ctx.held_lease.record.forced_epochs, *((ctx.held_lease.epoch,) if must_yield_to_votes(ctx) else ()))[
            -MAX_FORCED_EPOCHS:
        ],
        cause=cause,
    )


def renewed_record(ctx: Context) -> LeaseRecord:
    """Return the lease record for the next renewal: the last confirmed record, with all changes that are due."""
    assert ctx.held_lease is not None
    record = ctx.held_lease.record
    wanted = wanted_record(ctx)
    is_primary = ctx.state is ServiceState.PRIMARY
    return replace(
        wanted,
        incarnation=ctx.view.incarnation,
        sequence=ctx.held_lease.last_sequence + 1,
        nonce="",
        wrote_to=_wrote_to(ctx),
        acknowledged=acknowledged.next_position(record, ctx.view.service, ctx.engine) if is_primary else wanted.acknowledged,
        required=required_by_leader(ctx),
    )


def required_by_leader(ctx: Context) -> Position | None:
    """Return the required position for this leader's next renewal or failsafe request."""
    assert ctx.held_lease is not None
    record = ctx.held_lease.record
    return None if record.protects_commits else required.with_required(record, ctx.memory.commit_ages).required


def _wrote_to(ctx: Context) -> Position | None:
    """Return the primary's position, or the previously recorded one while the service is not the primary."""
    assert ctx.held_lease is not None
    return ctx.view.service.position if ctx.state is ServiceState.PRIMARY else ctx.held_lease.record.wrote_to


def wanted_record(ctx: Context) -> LeaseRecord:
    """Return the last confirmed lease record with the changes that this node wants to make, or the same object if there are none."""
    assert ctx.held_lease is not None
    record = ctx.held_lease.record
    voters = _voters(ctx, record)
    sync_set = _sync_set(ctx, record)
    return _replace_if_changed(
        record,
        terms=ctx.group.terms,
        prior_wait_s=_prior_wait_s(ctx, record),
        voters=voters,
        votes_needed=quorum.votes_needed(len(voters)),
        sync_set=sync_set,
        complete_servers=_complete_servers(ctx, record, sync_set),
        had_all=() if _may_have_been_promoted(ctx, record) else record.had_all,
        acknowledged=_acknowledged_before_promotion(ctx, record),
        has_unprotected_commits=acknowledged.has_unprotected_commits(record, ctx.view.service),
        promotions=_promotions(ctx, record),
        paused=_pause_flag(ctx, record),
        debts=ctx.pending_debts,
        system_identifier=record.system_identifier or ctx.view.service.system_identifier,
        forced_epochs=_forced_epochs(ctx, record),
        shared=_shared_settings(ctx, record),
    )


def _may_have_been_promoted(ctx: Context, record: LeaseRecord) -> bool:
    """Return whether the service is the primary, or has lost data and with it any trace of a promotion."""
    service = ctx.view.service
    is_restored = service.stopped_for_epoch is not None and candidate.is_behind_acknowledged(service, record)
    return ctx.state is ServiceState.PRIMARY or is_restored


def _acknowledged_before_promotion(ctx: Context, record: LeaseRecord) -> Acknowledged | None:
    is_ready = ctx.keeps_sync_set and ctx.view.service.stopped_for_epoch is not None and ctx.data_loss is None
    return acknowledged.before_promotion(record, ctx.view.service) if is_ready else record.acknowledged


def _replace_if_changed(record: LeaseRecord, **wanted_values: object) -> LeaseRecord:
    """Return `record` with these values, like `dataclasses.replace`, or the same object if it already has them."""
    changes = {name: value for name, value in wanted_values.items() if getattr(record, name) != value}
    return replace(record, **changes) if changes else record  # type: ignore[arg-type]


def _forced_epochs(ctx: Context, record: LeaseRecord) -> tuple[int, ...]:
    """Return the epochs of the forced takeovers that still count towards the cooldown and the limit.

    An operator's resume clears them, once the group is not paused.
    """
    request = ctx.pause_intent
    if request is not None and request.kind is IntentKind.RESUME and not record.paused:
        return ()
    return cooldown.epochs_to_keep(ctx.group, record.forced_epochs, ctx.view.forced_epochs, ctx.now)


def _voters(ctx: Context, record: LeaseRecord) -> tuple[str, ...]:
    """Return the voters to record, from this node's configuration.

    A new voter counts only once it is reachable, because it would otherwise raise the quorum without being able to vote. If no previous
    voter remains, all new ones count at once, or the leader could never be voted out. Nodes that a recovery assumed down always count only
    once they are reachable.
    """
    recorded_voters = {*record.voters, ctx.view.node}
    members = ctx.view.members
    counted = tuple(name for name in ctx.group.voters if name in recorded_voters or is_fresh(members.get(name), ctx.group.renew_s, ctx.now))
    if counted != (ctx.view.node,):
        return counted
    return tuple(name for name in ctx.group.voters if name in counted or name not in record.excluded_nodes)


def _shared_settings(ctx: Context, record: LeaseRecord) -> str:
    """Return the summary of the shared settings (engine, durability and voters) to write into the lease record.

    Once every member with a heartbeat reports this node's current settings, their summary is used. Until then, the choice is between the
    summary already in the lease record and this node's current and previous summaries, and the one that most members report wins. So
    reloading a change on one node after another makes no member ineligible, whichever node is first and whichever leads meanwhile.
    """
    local_member = ctx.view.members.get(ctx.view.node)
    local_summaries = (ctx.group.shared_settings, *(() if local_member is None else local_member.shared_settings))
    other_summaries = [ctx.view.members[n].shared_settings for n in ctx.group.members if n != ctx.view.node and n in ctx.view.members]
    if record.shared not in local_summaries or all(ctx.group.shared_settings in shared for shared in other_summaries):
        return ctx.group.shared_settings
    return max((record.shared, *local_summaries), key=lambda choice: sum(choice in shared for shared in other_summaries))


def _prior_wait_s(ctx: Context, record: LeaseRecord) -> float:
    """Return the earlier, longer takeover_wait that the lease record must keep after the timeouts were shortened, or 0 if not needed.

    It is needed while the watchdog may have a deadline based on the longer ttl, because that deadline never moves back. If the agent fails
    just after sending the shorter ttl, the service runs until the longer ttl ends, while an observer that has just started has seen only
    the shorter ttl. A restarted agent uses the watchdog's deadline as its own until one of its renewals is confirmed, so until then,
    comparing the two deadlines proves nothing.
    """
    longest_s = record.longest_wait_s
    if longest_s <= ctx.group.terms.takeover_wait_s:
        return 0.0
    held_lease = ctx.held_lease
    armed_deadline = ctx.view.fences.armed_deadline
    lease_deadline = None if held_lease is None or held_lease.confirmed_sent_at is None else held_lease.deadline
    is_shorter_ttl_armed = (
        record.terms == ctx.group.terms
        and lease_deadline is not None
        and (armed_deadline is None or armed_deadline.earlier(lease_deadline) == armed_deadline)
    )
    return 0.0 if is_shorter_ttl_armed else longest_s


def _sync_set(ctx: Context, record: LeaseRecord) -> tuple[str, ...] | None:
    """Return the sync set to record.

    It never grows while the service's synchronous standbys are being changed, because what the service reports is about to be out of date.
    """
    if ctx.memory.is_sync_set_bypassed and record.sync_set is not None:
        return ()
    plan = ctx.sync_plan
    if ctx.state is not ServiceState.PRIMARY or ctx.record is None or not plan.changes_record:
        return record.sync_set
    return record.sync_set if plan.record_set and _are_sync_names_uncertain(ctx) else plan.record_set


def _complete_servers(ctx: Context, record: LeaseRecord, sync_set: tuple[str, ...] | None) -> tuple[CompleteServer, ...] | None:
    if sync_set is None or ctx.engine.survives_a_crash:
        return None
    return held_replies.of_primary(ctx.view, record, sync_set) if ctx.state is ServiceState.PRIMARY else record.complete_servers


def _are_sync_names_uncertain(ctx: Context) -> bool:
    """Return whether a change of the synchronous standbys is in progress, or has failed and may still take effect.

    A promotion changes them too.
    """
    if ctx.is_busy(SetSyncNames.resource) or ctx.in_flight(PromoteService):
        return True
    outcomes = (ctx.view.outcomes.get(command_type.stored_as) for command_type in (SetSyncNames, PromoteService))
    last = max((outcome for outcome in outcomes if outcome is not None), key=lambda outcome: outcome.ended_at.boot_ns, default=None)
    return last is not None and not last.ok


def wanted_sync_names(ctx: Context) -> tuple[str, ...] | None:
    """Return the synchronous standbys to configure in the service, or None if no change is needed or safe.

    They always include every member that is in the sync set of a record that may be in force.
    """
    if _may_have_unknown_sync_set(ctx):
        return None
    names = ctx.sync_plan.names
    if names is None and _are_sync_names_uncertain(ctx):
        names = ctx.view.service.sync_names
    return names if names is not None and guaranteed_standbys(ctx) <= set(names) else None


def _may_have_unknown_sync_set(ctx: Context) -> bool:
    """Return whether a lease renewal from before an agent restart may still commit, with a sync set that this agent does not know.

    That is possible until a renewal by the restarted agent has committed.
    """
    return ctx.held_lease is not None and ctx.held_lease.confirmed_sent_at is None


def may_start_alone(ctx: Context) -> bool:
    """Return whether a new primary may acknowledge its first commits without a synchronous standby.

    It may not in strict mode, or while a lease record that may be in force names a standby as having every acknowledged write.
    """
    return not ctx.group.is_strict and not guaranteed_standbys(ctx)


def guaranteed_standbys(ctx: Context) -> frozenset[str]:
    """Return the standbys that are in the sync set of any lease record that may be in force in this epoch.

    This covers the record last read, the confirmed record, and all records that were sent or are being sent.
    """
    held_lease = ctx.held_lease
    last_read = ctx.record if ctx.record is not None and (held_lease is None or ctx.record.epoch == held_lease.epoch) else None
    return _own_standbys(ctx).union(() if last_read is None else last_read.sync_set or ())


def _own_standbys(ctx: Context) -> frozenset[str]:
    """Return the standbys in the sync sets of this node's confirmed record, and of those that it has sent since."""
    held_lease = ctx.held_lease
    records = [] if held_lease is None else [held_lease.record, *(attempt.record for attempt in held_lease.attempts)]
    records += [
        flight.command.record for flight in ctx.view.in_flight if isinstance(flight.command, RenewLease | VacateLease | BootstrapGroup)
    ]
    return frozenset(name for record in records for name in record.sync_set or ())


def is_sync_set_bypassed(ctx: Context) -> bool:
    """Return whether this node's primary was seen not to wait for a sync set that may still be in force."""
    if ctx.held_lease is None and not ctx.is_holder_by_record:
        return False
    standbys = guaranteed_standbys(ctx) if ctx.held_lease is None else _own_standbys(ctx)
    was_bypassed = ctx.memory.is_sync_set_bypassed and bool(guaranteed_standbys(ctx))
    return was_bypassed or durability.is_bypassed(standbys, ctx.view.service)


def _promotions(ctx: Context, record: LeaseRecord) -> tuple[Promotion, ...]:
    """Return the list of promotions for the next lease record.

    A leader adds a timeline reservation before it promotes, and replaces the reservation once the promotion is complete. During a promotion
    the server shows the new timeline before it leaves recovery. No further timeline is reserved then, because that would leave a gap in the
    numbers.
    """
    service = ctx.view.service
    is_ready = service.state is ServiceState.STANDBY and not service.receiving and service.upstream is None
    is_stepping_down = ctx.in_flight(StopService) or bool(release_cause(ctx))
    if is_ready and reserved_timeline(ctx) is None and not ctx.in_flight(PromoteService) and not is_stepping_down:
        return _with_reservation(ctx, record.epoch, _with_known_forks(ctx, record.promotions))
    if service.state is not ServiceState.PRIMARY or service.position is None or not service.history:
        return record.promotions
    branch = service.history[-1]
    local_promotion = Promotion(record.epoch, ctx.view.node, service.position.timeline, branch.timeline, branch.switch_lsn)
    if local_promotion in record.promotions:
        return record.promotions
    others = (
        p for p in _with_known_forks(ctx, record.promotions) if (p.epoch, p.timeline) != (local_promotion.epoch, local_promotion.timeline)
    )
    return _trimmed((*others, local_promotion))


def _with_reservation(ctx: Context, epoch: int, promotions: tuple[Promotion, ...]) -> tuple[Promotion, ...]:
    """Return `promotions` with an added timeline reservation for this node and epoch.

    The reserved timeline is higher than any that was ever used or reserved.
    """
    position = ctx.view.service.position
    if position is None:
        return promotions
    states = () if promotions else (member.epoch_state for member in ctx.view.members.values())
    remembered = (state.timeline for state in states if state.epoch)  # by a witness, from a lease that was lost
    timeline = max([position.timeline, ctx.view.service.archived_timeline, *remembered, *(p.timeline for p in promotions)]) + 1
    return _trimmed((*promotions, Promotion(epoch, ctx.view.node, timeline, position.timeline, RESERVED_LSN)))


def _trimmed(promotions: tuple[Promotion, ...]) -> tuple[Promotion, ...]:
    """Return at most MAX_PROMOTIONS promotions. Unused reservations are dropped first, because the others are the group's history.

    The newest always stay: the highest timeline must not be reused, and the number of consecutive failed promotions sets the back-off.
    """
    while len(promotions) > MAX_PROMOTIONS:
        oldest = next((p for p in promotions[:-MIN_RECENT_PROMOTIONS] if p.is_reserved), promotions[0])
        promotions = tuple(p for p in promotions if p is not oldest)
    return promotions


def _with_known_forks(ctx: Context, promotions: tuple[Promotion, ...]) -> tuple[Promotion, ...]:
    """Return `promotions` with each reservation marked as completed if its timeline is in the local data's history.

    Their leaders failed before recording the promotion, but the local history shows where each timeline branched off.
    """
    service = ctx.view.service
    if service.position is None or not service.history:
        return promotions
    children = [branch.timeline for branch in service.history[1:]] + [service.position.timeline]
    branch_by_timeline = dict(zip(children, service.history, strict=True))
    return tuple(
        replace(p, parent_timeline=branch_by_timeline[p.timeline].timeline, switch_lsn=branch_by_timeline[p.timeline].switch_lsn)
        if p.is_reserved and p.timeline in branch_by_timeline
        else p
        for p in promotions
    )


def _pause_flag(ctx: Context, record: LeaseRecord) -> bool:
    """Return the pause flag to record.

    A pause is committed first, and the fences are disarmed afterwards. A resume arms the fences first, and clears the flag afterwards. So
    the fences are armed whenever the lease can expire.
    """
    request = ctx.pause_intent
    if request is None:
        return record.paused
    if request.kind is IntentKind.PAUSE:
        return record.paused or should_pause(ctx)
    if resume_refusal(ctx):
        return record.paused
    stays_sealed = is_sealed(ctx) and not ctx.in_flight(UnsealService)
    are_fences_armed = ctx.is_watchdog_armed and ctx.is_kernel_fence_armed and (stays_sealed or not ctx.is_fence_required(FenceLayer.SEAL))
    return record.paused and not (
        are_fences_armed and ctx.is_before_deadline
    )  # renew first, or the deadline would have passed as soon as the pause ended
