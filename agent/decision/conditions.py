"""The conditions of the rules that are too long to write in the table. Pure functions of a context."""

from __future__ import annotations

import math

from agent.decision import records, resume, safeguards, sites, suspension
from agent.decision.command import (
    BootstrapGroup,
    Command,
    ConfirmBootstrap,
    FenceRemotely,
    FenceService,
    FollowLeader,
    PromoteService,
    RejoinService,
    RenewLease,
    Resource,
    SealService,
    SetSyncNames,
    StartService,
    StopReceiving,
    StopService,
    TakeLease,
    UnsealService,
    WriteReceipt,
)
from agent.decision.context import BACKOFF_S, Context
from agent.decision.election import confirmed_writes, handover
from agent.decision.election.candidate import ObjectionKind
from agent.decision.election.quorum import FRESH_PERIODS, is_fresh, unreachable_members
from agent.decision.election.succession import (
    can_adopt_running_primary,
    is_best_for_bootstrap,
    is_ruled_out_for_bootstrap,
    is_takeover_due,
)
from agent.decision.engine_contract import RejoinStep, has_durable_data
from agent.decision.group import FenceLayer
from agent.decision.lease import LeaseState
from agent.decision.replication import held_replies
from agent.decision.replication.divergence import keeps_failing_to_start
from agent.decision.situation import Situation
from agent.decision.view import IntentKind, ServiceState
from agent.toolkit.instant import has_passed, holder_elapsed_s, observer_elapsed_s

REQUEST_PROMISES_AFTER_PERIODS = 1.5
"""The number of renewal periods after the last committed renewal was sent at which the leader requests failsafe acknowledgements.

The next renewal is then half a period late, and most of the ttl remains.
"""
FAILSAFE_AFTER_PERIODS = 2.0
"""By how many renewal periods acknowledgements must extend the lease before the state is called failsafe. One round is not enough."""
NOT_STREAMING_GRACE_S = 0.5
"""How long a standby may receive nothing before it is pointed at the leader again.

Usually the leader has just failed, and a member that is busy with that command could not take over.
"""
REPLICA_POSITION_WAIT_PERIODS = 1.5
"""The number of renewal periods for which a leader waits for the replicas' next heartbeats before it restarts a crashed Redis."""
PROMOTION_WAIT_S = 1.0
"""The longest time for which a fenced primary delays its restart for the promotion of another member."""
WATCHDOG_RESTART_INTERVAL_S = 60.0
"""A leader does not wait for a watchdog that dies again within this time, because it may be in a crash loop."""
FOLLOW_RETRY_S = 2.0
"""How long after the last FollowLeader command it is repeated for a standby that still receives nothing."""


def current_epoch(ctx: Context) -> int:
    """Return the epoch to put into a command.

    This is the epoch of the lease that this node holds. Without one, it is the epoch of the stored lease record, or else the highest epoch
    that this node has ever seen.
    """
    if ctx.held_lease is not None:
        return ctx.held_lease.epoch
    return ctx.view.highest_epoch if ctx.record is None else ctx.record.epoch


def must_recreate_key(ctx: Context) -> bool:
    """Return whether this node must recreate the deleted lease key.

    Only the leader does so, and only while its lease is valid. Any other node would have to know that the leader is gone.
    """
    is_key_missing = not ctx.view.lease.exists and not ctx.is_coordinator_unreachable and not ctx.view.coordination.is_read_stale
    return ctx.has_valid_lease and is_key_missing and ctx.may_try(BootstrapGroup)


def can_bootstrap(ctx: Context) -> bool:
    """Return whether this node may write the group's first lease now.

    All members must have confirmed that they are read-only, and this node must have the best data. Its own confirmation must still be true
    at this moment: its service is not writable, unless it is the running primary that the group adopts. An agent that is still starting
    neither confirms nor bootstraps, because a short lease could expire before its first renewal.
    """
    is_ready = (
        ctx.needs_bootstrap and ctx.view.coordination.session is not None and (not ctx.may_be_writable or can_adopt_running_primary(ctx))
    )
    is_ready = is_ready and not ctx.is_shutting_down and not ctx.view.is_agent_starting and ctx.is_site_active
    return is_ready and is_best_for_bootstrap(ctx) and ctx.may_try(BootstrapGroup) and not safeguards.missing_fences_for_promotion(ctx)


def must_relock(ctx: Context) -> bool:
    """Return whether this node must lock the lease key again, because it holds the lease but its current session does not hold the lock."""
    entry = ctx.view.lease.entry
    held_lease = ctx.held_lease
    return (
        entry is not None and held_lease is not None and entry.index >= held_lease.index and entry.session != ctx.view.coordination.session
    )


def is_renewal_due(ctx: Context) -> bool:
    """Return whether to send a renewal now, because the renewal period has elapsed or the record must change.

    After its deadline, a lease is renewed only for a suspended primary. Otherwise that would only delay the next leader.
    """
    if ctx.held_lease is None or (ctx.is_past_deadline and not suspension.is_waiting(ctx)) or ctx.view.coordination.session is None:
        return False
    last_sent = ctx.held_lease.last_sent_at
    if ctx.held_lease.index == 0:
        return False  # the lease is known only from disk, and must be read before it can be renewed
    if is_service_unkillable(ctx) or must_let_lease_expire(ctx):
        return False
    is_due = last_sent is None or holder_elapsed_s(last_sent, ctx.now) >= ctx.group.renew_s
    if is_due and not _was_renewal_just_refused(ctx):
        return True
    return not ctx.held_lease.attempts and ctx.may_try(RenewLease) and records.wanted_record(ctx) != ctx.held_lease.record


def must_let_lease_expire(ctx: Context) -> bool:
    """Return whether a leader that is not yet promoted must stop renewing the lease, because its site may no longer be the active site.

    The group may soon be recovered in the other site, so a promotion that is still in progress has to be fenced when the lease ends.
    """
    if ctx.is_site_active or is_paused(ctx):
        return False
    return not (ctx.state is ServiceState.PRIMARY or (ctx.state is ServiceState.UNKNOWN and safeguards.was_primary_in_epoch(ctx)))


def is_waiting_for_other_site(ctx: Context) -> bool:
    """Return whether there is no primary, and none may be promoted until the other site is reachable."""
    if ctx.is_site_active or ctx.record is None or is_paused(ctx) or ctx.view.node not in ctx.group.voters:
        return False
    return must_let_lease_expire(ctx) if ctx.is_holder_by_record else ctx.was_released or ctx.is_expired


def is_renewal_late(ctx: Context) -> bool:
    """Return whether no renewal is known to have committed for longer than a healthy coordinator ever takes."""
    held_lease = ctx.held_lease
    return held_lease is not None and (
        held_lease.confirmed_sent_at is None
        or holder_elapsed_s(held_lease.confirmed_sent_at, ctx.now) >= REQUEST_PROMISES_AFTER_PERIODS * ctx.group.renew_s
    )


def is_in_failsafe_mode(ctx: Context) -> bool:
    """Return whether the leader is in failsafe mode, in which acknowledgements from the voters extend its lease instead of renewals.

    One late renewal is not enough. On a busy host every renewal may be half a period late, so the last round of acknowledgements is almost
    always newer than the last renewal, and a release of the lease would still commit. Failsafe mode begins when a second round has been
    sent and no renewal has committed since the first. It ends when a renewal extends the lease further than the acknowledgements do.
    """
    held_lease = ctx.held_lease
    if held_lease is None or held_lease.extended_at is None or not held_lease.is_extended_by_promises:
        return False
    late_s = math.inf if held_lease.confirmed_sent_at is None else holder_elapsed_s(held_lease.confirmed_sent_at, held_lease.extended_at)
    return late_s >= FAILSAFE_AFTER_PERIODS * ctx.group.renew_s or ctx.memory.situation is Situation.FAILSAFE


def must_request_promises(ctx: Context) -> bool:
    """Return whether to send a round of failsafe requests, because renewals do not commit, or the primary is suspended.

    No request is sent for a service that has been unusable for too long, because failsafe mode would keep a primary that serves no client.
    """
    held_lease = ctx.held_lease
    if (
        held_lease is None
        or not ctx.group.failsafe
        or not (ctx.is_before_deadline or suspension.is_waiting(ctx))
        or held_lease.is_releasing
        or is_service_unkillable(ctx)
        or must_let_lease_expire(ctx)
    ):
        return False
    if ctx.is_lease_paused and ctx.is_watchdog_disarmed:
        return False  # in a pause, a deadline matters only while the watchdog is still armed
    is_due = held_lease.last_round_at is None or holder_elapsed_s(held_lease.last_round_at, ctx.now) >= ctx.group.renew_s
    is_due = is_due or suspension.is_renewed_since_last_round(ctx)
    return is_due and (is_renewal_late(ctx) or suspension.is_waiting(ctx)) and not safeguards.promotion_failure_cause(ctx)


def _was_renewal_just_refused(ctx: Context) -> bool:
    """Return whether the last lease renewal failed less than BACKOFF_S ago.

    A refused renewal is forgotten, so the next renewal would be due at once. The next renewal is delayed by this fixed time, never by the
    exponential back-off, which could outlast the lease.
    """
    last_renewal = ctx.view.outcomes.get(RenewLease.stored_as)
    return last_renewal is not None and not last_renewal.ok and observer_elapsed_s(last_renewal.ended_at, ctx.now) < BACKOFF_S


def can_reacquire_lease(ctx: Context) -> bool:
    """Return whether this node may take the lease again in a new epoch, when the lease record names it but it has no valid deadline.

    This needs no votes: the transaction checks the index of the lease key, so it fails if any other node has written the lease.
    """
    if not ctx.is_holder_by_record or ctx.has_valid_lease or not ctx.is_member or not ctx.may_try(TakeLease):
        return False
    has_crashed = ctx.held_lease is not None and ctx.state is ServiceState.DOWN and not is_paused(ctx)
    if has_crashed and not ctx.is_fenced_since_crash:
        # Fence first, because releasing the lease may then be better. In a pause nothing is fenced or released until a resume.
        return False
    if not ctx.is_record_from_this_boot and not ctx.has_takeover_wait_elapsed:
        return False  # A clone or a copied file may give another host this name, and that host's service may still be running.
    if not ctx.has_seen_other_voters:
        return False  # without votes, only the other voters can confirm that no later epoch exists
    return not safeguards.takeover_blockers(ctx)


def can_take_lease(ctx: Context) -> bool:
    """Return whether this node may take the free lease now: no safeguard forbids it, and its turn among the candidates has come.

    A released lease is taken without votes, so the other voters must have been seen first. One of them may know of a later epoch.
    """
    if not ctx.is_lease_free or (ctx.record is not None and ctx.record.is_cleanly_released and not ctx.has_seen_other_voters):
        return False
    if ctx.can_force_takeover and not may_take_by_force(ctx):
        return False
    return ctx.may_try(TakeLease) and not ctx.outdated_data and not safeguards.takeover_blockers(ctx) and is_takeover_due(ctx)


def may_take_by_force(ctx: Context) -> bool:
    """Return False for a Redis other than the synchronous standby. That could return to the running primary, and confirm more writes."""
    record = ctx.record
    return record is None or record.complete_servers is None or held_replies.is_complete(ctx.view.members[ctx.view.node], record)


def is_writable_without_lease(ctx: Context) -> bool:
    """Return whether the service is writable, or is being promoted, although this node has no lease with a known deadline.

    A deadline that a running watchdog still holds is accepted instead in two cases: a restarted agent has not read the lease record yet, or
    an agent does not yet know that its first lease record was written. A leader whose lease is paused needs no deadline.
    """
    is_writable = ctx.state is ServiceState.PRIMARY or ctx.in_flight(PromoteService)
    if not is_writable or ctx.deadline is not None or ctx.has_valid_lease:
        return False
    if ctx.record is not None and ctx.record.paused and ctx.is_holder_by_record and ctx.view.highest_epoch <= ctx.record.epoch:
        return False
    if ctx.in_flight(BootstrapGroup) and _is_covered_by_watchdog(ctx):
        return False
    return not is_restart_covered_by_watchdog(ctx)


def is_restart_covered_by_watchdog(ctx: Context) -> bool:
    """Return whether a restarted agent has not read the lease yet, but the watchdog still holds the previous agent's deadline or pause."""
    has_not_read_lease = ctx.is_coordinator_unreachable or _reads_former_site(ctx)
    return has_not_read_lease and ctx.held_lease is None and _is_covered_by_watchdog(ctx)


def _reads_former_site(ctx: Context) -> bool:
    """Return whether the watchdog has an epoch of the other site's coordinator, as after the loss of the state directory."""
    armed_epoch = ctx.view.fences.armed_epoch
    return ctx.view.standby_site is not None and armed_epoch is not None and armed_epoch > ctx.view.highest_epoch


def _is_covered_by_watchdog(ctx: Context) -> bool:
    """Return whether the watchdog has an unexpired deadline, or a pause, of the highest epoch that this node has seen.

    A deadline counts only while the watchdog runs. A pause needs no enforcement, so it counts once the watchdog has confirmed it.
    """
    fences = ctx.view.fences
    is_armed = fences.armed_deadline is not None and not has_passed(fences.armed_deadline, ctx.now)
    is_superseded = fences.armed_epoch is not None and fences.armed_epoch < ctx.view.highest_epoch
    return (fences.paused or (fences.watchdog_alive and is_armed)) and not is_superseded


def must_stop_for_bootstrap(ctx: Context) -> bool:
    """Return whether a primary that predates the group must be stopped so that the group can be bootstrapped.

    It is not stopped before every member's agent is reachable, so an operator who installs the agents one by one keeps the primary until
    the last. Nor is it stopped while the group can be bootstrapped with it as the running primary.
    """
    is_stray_before_bootstrap = ctx.recovery is None and is_writable_without_lease(ctx) and ctx.needs_bootstrap
    if not is_stray_before_bootstrap or unreachable_members(ctx.view, ctx.now):
        return False
    if can_adopt_running_primary(ctx) and not is_ruled_out_for_bootstrap(ctx):
        return False
    return not ctx.is_busy(StopService.resource) and ctx.may_try(StopService)


def must_stop_for_resume(ctx: Context) -> bool:
    """Return whether the leader of a paused group must stop its primary, because it has lost its lease.

    Only the holder of a lease can end the pause, and a lease is reacquired only with a service that is not writable.
    """
    if not is_paused(ctx) or ctx.held_lease is not None or ctx.state is not ServiceState.PRIMARY or not ctx.has_seen_other_voters:
        return False
    if not ctx.is_record_from_this_boot and not ctx.has_takeover_wait_elapsed:
        return False
    is_possible = not safeguards.takeover_blockers(ctx, assumes_read_only=True) and not resume.resume_refusal(ctx)
    return is_possible and ctx.may_try(StopService)


def must_fence_stray_primary(ctx: Context) -> bool:
    """Return whether the service is writable without a lease in a group that has, or may have, one. It could be a second primary."""
    return is_writable_without_lease(ctx) and not _may_predate_group(ctx)


def _may_predate_group(ctx: Context) -> bool:
    """Return whether the service may have been running since before the group existed, so that it must not be fenced.

    A node that has never seen a lease leaves such a service running until it can read the coordinator. The service may be older than the
    group if this agent has read that there was no lease, or if the service is not sealed (every primary of a group is sealed). A service
    that would lose unsaved data when killed is treated in the same way.
    """
    looks_older_than_group = ctx.view.coordination.last_read_at is not None or not ctx.view.service.sealed
    return ctx.knows_of_no_lease and (looks_older_than_group or not ctx.engine.survives_a_crash)


def must_fence_remaining_processes(ctx: Context) -> bool:
    """Return whether to fence the service because its main process has exited while other processes remain, which could still commit.

    A service that is starting or rejoining passes through this state, and is not fenced. Nor is the leader's service during a pause,
    because an operator may be restarting it.
    """
    is_starting = ctx.in_flight(StartService) or ctx.in_flight(RejoinService)
    has_crashed = ctx.state is ServiceState.CRASHED and not is_starting and not (is_paused(ctx) and ctx.is_holder_by_record)
    return has_crashed and _may_fence_again(ctx)


def must_fence_after_crash(ctx: Context) -> bool:
    """Return whether the leader's service is down and not yet fenced. Only a fence proves that none of its processes can commit."""
    return ctx.held_lease is not None and ctx.state is ServiceState.DOWN and not ctx.is_fenced_since_crash and not is_paused(ctx)


def hung_limit_s(ctx: Context) -> float:
    """Return how long the service may be unresponsive before it is fenced.

    A leader gets the ttl. If it is busy, for example with a long script, it gets as long as a standby, because the load would follow the
    clients to the next primary.
    """
    ttl_s = ctx.group.terms.ttl_s
    patience_s = ctx.group.patience_s
    if ctx.held_lease is None:
        return patience_s
    return max(ttl_s, patience_s) if ctx.view.service.is_busy else ttl_s


def must_fence_hung_service(ctx: Context) -> bool:
    """Return whether the service has been unresponsive for too long. It is not fenced in a pause, or while that could lose data."""
    since = ctx.view.service.since
    is_overdue = ctx.state is ServiceState.HUNG and since is not None and observer_elapsed_s(since, ctx.now) >= hung_limit_s(ctx)
    is_hung = is_overdue and not suspension.is_waiting(ctx)
    return is_hung and not is_paused(ctx) and not _may_be_saving_the_only_copy(ctx) and _may_fence_again(ctx)


def _may_fence_again(ctx: Context) -> bool:
    """Return whether a fence may be attempted now. The back-off after a failure applies only while this node's lease is valid."""
    return not ctx.has_valid_lease or ctx.may_try(FenceService)


def is_service_unkillable(ctx: Context) -> bool:
    """Return whether the service is hung or crashed and fencing has kept failing for ttl + patience, as when its storage hangs.

    The leader then stops renewing, because no other member can lead while it holds the lease. The other fencing layers keep clients away
    from the remaining processes.
    """
    last_fence = ctx.view.outcomes.get(FenceService.stored_as)
    since = ctx.view.service.since
    if ctx.state not in (ServiceState.HUNG, ServiceState.CRASHED) or last_fence is None or last_fence.ok or since is None or is_paused(ctx):
        return False
    return observer_elapsed_s(since, last_fence.ended_at) >= ctx.group.terms.ttl_s + ctx.group.patience_s


def _may_be_saving_the_only_copy(ctx: Context) -> bool:
    """Return whether killing the unresponsive service could destroy the only copy of its data.

    Redis loses unsaved data when it is killed, and does not respond while it saves. So it is spared unless another member is known to have
    the same data. It is also spared during a stop, because the stop command has its own time limit.
    """
    if ctx.engine.survives_a_crash or suspension.is_abandoned(ctx):
        return False
    if ctx.in_flight(StopService):
        return True
    if ctx.held_lease is not None:
        return ctx.record is None or not ctx.forecast_ranking.order
    has_other_primary = ctx.is_led_by_other and ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY
    return not has_other_primary or not is_fresh(ctx.leader, ctx.group.renew_s, ctx.now)


def must_fence_failed_promotion(ctx: Context) -> bool:
    """Return whether the leader cannot make its service the primary, and either another member is eligible or it never will.

    The service is fenced so that the lease can be released. Otherwise this leader would block the group.
    """
    if not ctx.has_valid_lease or ctx.record is None or is_paused(ctx) or safeguards.release_cause(ctx):
        return False
    if ctx.state is ServiceState.STANDBY and safeguards.inability_cause(ctx):
        return not is_renewal_late(ctx)  # otherwise the lease could not be released
    if ctx.state is ServiceState.STANDBY:
        has_failed = bool(safeguards.promotion_failure_cause(ctx) or ctx.view.service.unhealthy_reason)
    else:
        has_failed = _is_promotion_unconfirmed(ctx) and safeguards.has_exceeded_restart_timeout(ctx)
    return has_failed and bool(ctx.forecast_ranking.order)


def _is_promotion_unconfirmed(ctx: Context) -> bool:
    """Return whether the service is still starting, or cannot be queried and has not accepted writes in this epoch."""
    return ctx.state is ServiceState.STARTING or (ctx.state is ServiceState.UNKNOWN and not safeguards.was_primary_in_epoch(ctx))


def is_primary_without_fencing(ctx: Context) -> bool:
    """Return whether this node is the primary while a required fencing layer is missing, so that its deadline may not be enforced."""
    is_primary = ctx.held_lease is not None and ctx.state is ServiceState.PRIMARY and not is_paused(ctx)
    return is_primary and bool(safeguards.missing_fences_for_promotion(ctx)) and not _may_wait_for_watchdog(ctx)


def _may_wait_for_watchdog(ctx: Context) -> bool:
    """Return whether the primary may keep running while its watchdog restarts.

    The kernel fence must enforce the deadline meanwhile, in case the agent dies too. No fence is extended without a watchdog, and half of
    the ttl is kept for a clean stop.
    """
    if safeguards.missing_fences_for_promotion(ctx) != (FenceLayer.WATCHDOG.value,) or not _is_deadline_enforced_by_kernel(ctx):
        return False
    restarted_at = ctx.view.fences.watchdog_restarted_at
    has_died_again = restarted_at is not None and observer_elapsed_s(restarted_at, ctx.now) < WATCHDOG_RESTART_INTERVAL_S
    return not has_died_again and safeguards.lease_remaining_s(ctx) > ctx.group.terms.ttl_s / 2


def _is_deadline_enforced_by_kernel(ctx: Context) -> bool:
    fences = ctx.view.fences
    return FenceLayer.KERNEL in fences.available and fences.kernel_epoch == fences.armed_epoch == current_epoch(ctx)


def must_step_down_without_fencing(ctx: Context) -> bool:
    return is_primary_without_fencing(ctx) and ctx.may_try(StopService)


def is_paused(ctx: Context) -> bool:
    return ctx.record is not None and ctx.record.paused


def must_switch_over(ctx: Context) -> bool:
    """Return whether to stop the primary for a switchover.

    It is stopped only if the lease can be released afterwards: this node's session holds the lock, renewals commit, and the coordinator has
    not gone back in time. Otherwise the group would be left without a primary.
    """
    is_primary = ctx.has_valid_lease and ctx.state is ServiceState.PRIMARY and not ctx.view.coordination.went_back
    has_target = is_primary and safeguards.switchover_target(ctx) is not None and not safeguards.switchover_failure(ctx)
    return has_target and not must_relock(ctx) and not is_in_failsafe_mode(ctx) and ctx.may_try(StopService)


def must_fence_stalled_primary(ctx: Context) -> bool:
    """Return whether to kill a primary whose disk hangs, so that another member can lead. A clean stop would need that disk."""
    return _is_disk_hung(ctx) and _can_hand_over(ctx) and bool(safeguards.step_down_cause(ctx)) and ctx.may_try(FenceService)


def _is_disk_hung(ctx: Context) -> bool:
    return ctx.view.service.is_waiting_for_disk


def must_step_down_for_better_member(ctx: Context) -> bool:
    """Return whether to stop the primary because it is unhealthy or a member with a higher priority is eligible."""
    return _can_hand_over(ctx) and bool(safeguards.step_down_cause(ctx)) and ctx.may_try(StopService)


def _can_hand_over(ctx: Context) -> bool:
    """Return whether the lease can be released once this primary is down. Otherwise the group would be left without a primary."""
    is_primary = ctx.has_valid_lease and ctx.state is ServiceState.PRIMARY and not is_paused(ctx)
    return is_primary and not must_relock(ctx) and not is_in_failsafe_mode(ctx) and not ctx.view.coordination.went_back


def must_restart_in_place(ctx: Context) -> bool:
    """Return whether the leader should restart its fenced service and keep the lease, because no failover is wanted or possible.

    The result is False while a release of the lease may still commit, because the next leader would promote without waiting.
    """
    is_fenced = ctx.has_valid_lease and ctx.state is ServiceState.DOWN and ctx.is_fenced_since_crash and not is_paused(ctx)
    return (
        is_fenced
        and not safeguards.release_cause(ctx)
        and not is_waiting_for_replica_positions(ctx)
        and not may_release_commit(ctx)
        and not ctx.view.service.is_waiting_for_disk
        and ctx.may_try(StartService)
    )


def is_waiting_for_replica_positions(ctx: Context) -> bool:
    """Return whether to delay restarting a stopped primary until the replicas' next heartbeats arrive.

    A heartbeat from before the stop can make a replica seem to exceed max_lag. Its next one may allow a failover, which spares clients the
    wait for a crash recovery or a reload.
    """
    since = ctx.view.service.since
    may_hand_over = safeguards.fails_over_on_crash(ctx) or ctx.view.intent(IntentKind.SWITCHOVER) is not None or ctx.is_shutting_down
    if ctx.record is None or since is None or not may_hand_over:
        return False
    lagging = (name for name, objection in ctx.forecast_ranking.objections.items() if objection.kind is ObjectionKind.LAG)
    is_early = observer_elapsed_s(since, ctx.now) < REPLICA_POSITION_WAIT_PERIODS * ctx.group.renew_s
    return is_early and any(ctx.view.members[name].receiving for name in lagging)


def must_step_down_when_voted_out(ctx: Context) -> bool:
    """Return whether to stop the primary because a quorum has voted it down.

    It is stopped only if the lease can be released afterwards. A service that cannot be queried is stopped too, since a quorum cannot use
    it.
    """
    may_be_primary = ctx.state in (ServiceState.PRIMARY, ServiceState.UNKNOWN)
    can_step_down = may_be_primary and safeguards.must_yield_to_votes(ctx) and not must_relock(ctx) and not is_in_failsafe_mode(ctx)
    return can_step_down and not _has_just_become_primary(ctx) and ctx.may_try(StopService)


def _has_just_become_primary(ctx: Context) -> bool:
    """Return whether the service began to accept writes so recently that the voters cannot have withdrawn their earlier votes."""
    since = ctx.view.service.since
    is_recent = since is not None and observer_elapsed_s(since, ctx.now) < FRESH_PERIODS * ctx.group.renew_s
    return ctx.state is ServiceState.PRIMARY and is_recent


def is_forced_takeover_suspended(ctx: Context) -> bool:
    """Return whether only the cooldown prevents a forced takeover from a leader that is voted out but still renews its lease."""
    return ctx.is_voted_out and ctx.active_cooldown is not None and ctx.lease_unchanged_s < ctx.group.terms.ttl_s / 2


# ------------------------------------------------------------------ after a forced takeover


def must_fence_after_forced_takeover(ctx: Context) -> bool:
    """Return whether this node lost the lease in a forced takeover and has not fenced its service since.

    The service is fenced in any state, even as a standby, because a promotion requested earlier may still be in progress.
    """
    since = ctx.memory.confirmation_due_since
    last_fence = ctx.view.outcomes.get(FenceService.stored_as)
    is_fenced = since is not None and last_fence is not None and last_fence.ok and observer_elapsed_s(since, last_fence.ended_at) >= 0
    return bool(ctx.debts_to_confirm) and not is_fenced and (ctx.may_be_writable or ctx.may_try(FenceService))


def may_write_receipt(ctx: Context) -> bool:
    """Return whether this node may confirm that it is fenced. The confirmation lets the new leader promote without waiting."""
    return bool(ctx.debts_to_confirm) and ctx.is_proven_fenced and not ctx.view.coordination.is_read_stale and ctx.may_try(WriteReceipt)


def is_writable_before_predecessor_fenced(ctx: Context) -> bool:
    """Return whether the service accepts writes although this node's lease record says that an earlier leader may not be fenced yet.

    Promotion is allowed only after all fencing waits in the lease record have ended, so this service was never allowed to be writable.
    """
    held_lease = ctx.held_lease
    return held_lease is not None and bool(held_lease.record.debts) and ctx.state is ServiceState.PRIMARY


# ------------------------------------------------------------------ the veto

REMOTE_FENCE_AFTER_PERIODS = 1.0
"""For how many renewal periods a veto must last before the old primary is fenced remotely. The next probe may lift the veto."""
REMOTE_FENCE_RETRY_S = 10.0
"""How long after a successful remote fence it is repeated if the veto remains."""


def must_fence_remotely(ctx: Context) -> bool:
    """Return whether this node must fence a former primary that still accepts writes.

    Only the new leader or the first failover candidate does so. Enough voters must also be known to have given the former primary no
    failsafe acknowledgement, because otherwise its lease could still be valid.
    """
    since = ctx.memory.vetoed_since
    if not ctx.group.remote_fence or not ctx.is_vetoed or since is None or is_paused(ctx) or ctx.is_promised_to_holder:
        return False
    is_next = ctx.held_lease is not None or ctx.forecast_ranking.order[:1] == (ctx.view.node,)
    has_waited = observer_elapsed_s(since, ctx.now) >= REMOTE_FENCE_AFTER_PERIODS * ctx.group.renew_s
    last_fence = ctx.view.outcomes.get(FenceRemotely.stored_as)
    is_retry_due = last_fence is None or not last_fence.ok or observer_elapsed_s(last_fence.ended_at, ctx.now) >= REMOTE_FENCE_RETRY_S
    return is_next and has_waited and is_retry_due and ctx.may_try(FenceRemotely)


def may_release_commit(ctx: Context) -> bool:
    return ctx.held_lease is not None and ctx.held_lease.is_releasing


def may_promote(ctx: Context) -> bool:
    """Return whether the leader may promote its standby now. `safeguards.promotion_blockers` lists the safety conditions."""
    is_leader_on_standby = (
        ctx.held_lease is not None and ctx.state is ServiceState.STANDBY
    )  # the safeguards check this too; it is a cheap early exit
    return (
        is_leader_on_standby and ctx.may_try(PromoteService) and not safeguards.promotion_blockers(ctx) and not safeguards.should_pause(ctx)
    )


def must_seal(ctx: Context) -> bool:
    """Return whether the leader must seal its service, so that it starts read-only whatever restarts it.

    Before a pause ends, this also applies to a service that the operator has stopped.
    """
    is_unsealed = (
        ctx.is_fence_required(FenceLayer.SEAL) and ctx.has_valid_lease and not safeguards.is_sealed(ctx) and ctx.may_try(SealService)
    )
    return is_unsealed and not is_under_operator_control(ctx) and (ctx.state is ServiceState.PRIMARY or ctx.is_lease_paused)


def is_under_operator_control(ctx: Context) -> bool:
    """Return whether this node is the leader of a paused group, and no resume request is about to end the pause.

    If the operator then restarts the service, it should come back as the primary. The result is False for an engine that has no data, or
    that loses data in a restart.
    """
    return ctx.is_lease_paused and is_paused(ctx) and not resume.is_resuming(ctx) and has_durable_data(ctx.engine)


def may_unseal(ctx: Context) -> bool:
    """Return whether the seal may be removed for a pause.

    The watchdog must be disarmed first, because it would kill a primary that the operator starts.
    """
    is_sealed_primary = is_under_operator_control(ctx) and ctx.state is ServiceState.PRIMARY and ctx.view.service.sealed
    return is_sealed_primary and ctx.is_watchdog_disarmed and ctx.may_try(UnsealService)


def must_stop_receiving(ctx: Context) -> bool:
    """Return whether the standby must stop replicating and read its final position, for an election or for its own promotion.

    Otherwise an old primary that resumes could still have a commit acknowledged by this standby.
    """
    if ctx.state is not ServiceState.STANDBY or not ctx.may_try(StopReceiving):
        return False
    if ctx.held_lease is not None:
        service = ctx.view.service
        needs_final_position = ctx.engine.survives_a_crash and (ctx.data_loss is not None or ctx.keeps_sync_set)
        may_be_replaying = needs_final_position and service.stopped_for_epoch is None and not is_paused(ctx)
        return service.upstream is not None or service.receiving or may_be_replaying
    is_due = ctx.is_lease_free or handover.awaits_last_wal(ctx) or _must_report_again(ctx)
    return ctx.engine.has_data and is_due and ctx.record is not None and ctx.view.service.stopped_for_epoch != ctx.record.epoch


def _must_report_again(ctx: Context) -> bool:
    return ctx.record is not None and confirmed_writes.must_report_again(ctx.view.node, ctx.view.service.upstream, ctx.group, ctx.record)


def may_be_overwritten(ctx: Context) -> bool:
    """Return whether this Redis replica must drop its upstream, to protect writes that only the replica may still have.

    The upstream's site may be recovered without its last writes. Redis would then discard those writes on the replica, in a full
    synchronisation, as soon as the replica reached its upstream again.
    """
    if ctx.view.standby_site is None or ctx.record is None or not ctx.engine.has_data or ctx.engine.survives_a_crash:
        return False
    is_disconnected = ctx.state is ServiceState.STANDBY and ctx.held_lease is None and not ctx.view.service.receiving
    return is_disconnected and not (ctx.is_site_active and sites.is_recent(ctx.view, ctx.view.coordination.last_read_at, ctx.now))


def must_restart(ctx: Context) -> bool:
    """Return whether a standby that needs a restart must be stopped. Before bootstrap and in a pause, that is left to the operator."""
    is_standby = ctx.state in (ServiceState.STANDBY, ServiceState.STARTING)
    needs_restart = is_standby and bool(ctx.view.service.restart_reason) and ctx.may_try(StopService)
    return needs_restart and ctx.record is not None and not is_paused(ctx) and not ctx.view.coordination.went_back


def may_start(ctx: Context) -> bool:
    """Return whether a member that does not hold the lease may start its stopped service read-only.

    If the coordinator has lost data, a pause may be unknown. A start that has failed is still retried, so that a repair shows in `status`.
    """
    is_down = ctx.is_member and ctx.state is ServiceState.DOWN and ctx.view.service.initialised and ctx.held_lease is None
    is_allowed = not is_paused(ctx) and (_has_failed_to_start(ctx) or not ctx.view.coordination.went_back) and not ctx.debts_to_confirm
    is_possible = not ctx.view.service.is_waiting_for_disk and ctx.may_try(StartService)
    return is_down and is_allowed and is_possible and not _waits_for_a_promotion(ctx)


def _has_failed_to_start(ctx: Context) -> bool:
    last_start = ctx.view.outcomes.get(StartService.stored_as)
    return last_start is not None and not last_start.ok


def _waits_for_a_promotion(ctx: Context) -> bool:
    """Return whether a primary that was just fenced delays its crash recovery, which would slow down a promotion on shared hardware.

    In strict mode it does not wait, because the new primary's commits may need it.
    """
    last_fence = ctx.last_fence
    if last_fence is None or observer_elapsed_s(last_fence.ended_at, ctx.now) >= PROMOTION_WAIT_S:
        return False
    if ctx.record is None or ctx.group.is_strict or not ctx.engine.survives_a_crash:
        return False
    if ctx.view.coordination.is_read_stale:  # it has just released the lease
        return True
    if ctx.record.state is LeaseState.VACATED:
        return any(name != ctx.view.node for name in ctx.ranking.eligible_soon)
    leader = ctx.leader if ctx.is_led_by_other else None
    return leader is not None and (leader.state is not ServiceState.PRIMARY or not all(vip.present for vip in leader.vips))


def must_follow(ctx: Context) -> bool:
    """Return whether the standby must be pointed at the leader, from whose history it has not diverged."""
    if (
        not ctx.engine.has_data
        or not _has_a_leader(ctx)
        or ctx.state is not ServiceState.STANDBY
        or ctx.rejoin_step is not RejoinStep.FOLLOW
        or not ctx.may_try(FollowLeader)
    ):
        return False
    assert ctx.record is not None
    has_not_joined = bool(ctx.record.overrides) and 0 < ctx.view.joined_epoch < ctx.record.overrides[-1].epoch
    return ctx.view.service.upstream != ctx.record.holder or is_replication_stalled(ctx) or has_not_joined


def is_service_busy(ctx: Context) -> bool:
    """Return whether a running service command has to finish first.

    A command to follow a former leader does not count, because it may block for a long time.
    """
    return any(
        flight.command.resource is Resource.SERVICE and not _is_obsolete_follow(ctx, flight.command) for flight in ctx.view.in_flight
    )


def _is_obsolete_follow(ctx: Context, command: Command) -> bool:
    if not isinstance(command, FollowLeader) or command.leader == handover.successor_of(ctx):
        return False
    return ctx.record is None or ctx.record.holder != command.leader or ctx.is_lease_free


def _has_a_leader(ctx: Context) -> bool:
    """Return whether another member holds the lease, according to a coordinator that has not been restored to an earlier state."""
    return ctx.is_led_by_other and ctx.is_member and not ctx.is_lease_free and not ctx.view.coordination.went_back


def is_replication_stalled(ctx: Context) -> bool:
    """Return whether the standby has received nothing for a while, although the leader is running as the primary."""
    last_follow = ctx.view.outcomes.get("FollowLeader")
    has_waited = last_follow is None or observer_elapsed_s(last_follow.ended_at, ctx.now) >= FOLLOW_RETRY_S
    is_leader_primary = ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY
    not_streaming_since = ctx.memory.not_streaming_since
    is_not_streaming = (
        not ctx.view.service.receiving
        and not_streaming_since is not None
        and observer_elapsed_s(not_streaming_since, ctx.now) >= NOT_STREAMING_GRACE_S
    )
    return is_not_streaming and has_waited and is_leader_primary


def must_rejoin(ctx: Context) -> bool:
    """Return whether the local data must be rewound or copied before it can follow the leader. This never happens in a pause."""
    cannot_start = ctx.state is ServiceState.DOWN and (not ctx.view.service.initialised or keeps_failing_to_start(ctx.view))
    is_ready = ctx.state is ServiceState.STANDBY or (cannot_start and not ctx.view.service.is_waiting_for_disk)
    needs_rejoin = _has_a_leader(ctx) and is_ready and ctx.rejoin_step in (RejoinStep.REWIND, RejoinStep.COPY)
    return needs_rejoin and not is_paused(ctx) and ctx.may_try(RejoinService)


def must_set_sync_names(ctx: Context) -> bool:
    """Return whether the primary's synchronous standbys must be reconfigured."""
    is_primary = ctx.has_valid_lease and ctx.record is not None and ctx.state is ServiceState.PRIMARY
    # A promotion sets the names itself, and they are known to be in effect only when it has finished.
    is_idle_primary = is_primary and not ctx.is_busy(Resource.SERVICE)
    return is_idle_primary and records.wanted_sync_names(ctx) is not None and ctx.may_try(SetSyncNames)


def must_confirm_bootstrap(ctx: Context) -> bool:
    """Return whether this member must write its bootstrap confirmation, because it has none or the stored one is out of date."""
    service = ctx.view.service
    is_read_only = ctx.state is ServiceState.STANDBY or (ctx.state is ServiceState.DOWN and not service.initialised)
    is_ready = ctx.needs_bootstrap and not ctx.view.coordination.went_back and ctx.is_member and is_read_only
    is_ready = is_ready and not ctx.view.is_agent_starting
    confirmation = ctx.view.confirmations.get(ctx.view.node)
    position = service.position
    if (
        confirmation is not None
        and service.receiving
        and confirmation.position is not None
        and position is not None
        and confirmation.position <= position
    ):
        # A streaming standby only advances. If its confirmation kept changing, its upstream could never bootstrap the group.
        position = confirmation.position
    current = (ctx.view.incarnation, position, service.system_identifier, service.replication_id, service.was_primary_before_bootstrap)
    confirmed = confirmation and (
        confirmation.incarnation,
        confirmation.position,
        confirmation.system_identifier,
        confirmation.replication_id,
        confirmation.was_primary_before_bootstrap,
    )
    is_stale = confirmed != current
    return is_ready and is_stale and ctx.may_try(ConfirmBootstrap)
