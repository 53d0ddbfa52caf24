"""Preconditions of irreversible actions. Each safeguard returns the reasons that forbid its action, so an empty result permits it. Pure."""

from __future__ import annotations

from typing import cast

from agent.decision import stuck_shutdown, suspension
from agent.decision.command import FenceService, SealService, StartService, StopService
from agent.decision.context import Context
from agent.decision.election.candidate import is_behind_acknowledged, knows_the_timeline
from agent.decision.election.fitness import has_vip_link
from agent.decision.engine_contract import has_durable_data
from agent.decision.group import FenceLayer, OnCrash
from agent.decision.lease import CAUSE_KILLED, LeaseState
from agent.decision.replication import acknowledged
from agent.decision.replication.divergence import keeps_failing_to_start
from agent.decision.resume import is_resuming_as_paused_leader
from agent.decision.view import IntentKind, ServiceState
from agent.toolkit.instant import observer_elapsed_s, remaining_s

MAX_PROMOTION_BACKOFF_S = 600.0
CAUSE_CRASHED = "the service crashed"
CAUSE_EXPIRED = f"{CAUSE_KILLED} because the lease expired"
CAUSE_SWITCHOVER = "switchover"
CAUSE_SHUTDOWN = "it was shutting down"
MAY_HAVE_MOVED = "the group may have been recovered in the other site"
MAX_FAILED_PROMOTIONS = 3
"""After this many consecutive failed promotions, the leader lets another member try."""


def promotion_blockers(ctx: Context) -> tuple[str, ...]:
    """Return every reason why the local service must not become writable now.

    Together the checks keep a promotion from creating a second primary or discarding acknowledged writes. This node must hold the newest
    lease, with time to spare. Every earlier primary must be fenced. The local fences must be armed for this epoch, so that the new primary
    can be stopped in turn. The service must be a disconnected standby that has lost no data.
    """
    held_lease = ctx.held_lease
    if held_lease is None:
        return ("this node does not hold the lease",)
    reasons = [
        (not ctx.has_valid_lease, "the lease has expired"),
        (held_lease.confirmed_sent_at is None, "the lease was adopted after a restart and not yet renewed"),
        (bool(release_cause(ctx)), "the service was demoted, and the lease is about to be released"),
        (held_lease.is_releasing, "a release of the lease was sent and may still commit"),
        (held_lease.record.state is not LeaseState.HELD, "the lease was released"),
        (ctx.is_coordinator_restored, "the coordinator's data went back in time"),
        (not ctx.is_site_active, MAY_HAVE_MOVED),
        (ctx.may_be_superseded, "the lease predates a loss of contact with the coordinator, and not all voters were seen since"),
        (held_lease.record.paused or (ctx.record is not None and ctx.record.paused), "the group is paused"),
        (ctx.view.highest_epoch > held_lease.epoch, "a higher epoch was seen"),
        (reserved_timeline(ctx) is None, "no timeline is reserved for this promotion"),
        (bool(held_lease.record.debts), "the record does not yet show that the previous leader is fenced"),
        (bool(ctx.vetoes), "a former primary still accepts writes"),
        (ctx.is_promised_to_predecessor, "this node's failsafe acknowledgement to the previous leader has not expired"),
        (bool(missing_fences_for_promotion(ctx)), f"required fencing is not available: {', '.join(missing_fences_for_promotion(ctx))}"),
        (not ctx.is_watchdog_armed, f"the watchdog is not armed for epoch {held_lease.epoch} {ctx.view.fences.watchdog_refusal}".strip()),
        (
            not ctx.is_kernel_fence_armed,
            f"the kernel fence is not armed for epoch {held_lease.epoch} {ctx.view.fences.kernel_problem}".strip(),
        ),
        (ctx.state is not ServiceState.STANDBY, f"the service is {ctx.state.value}"),
        (ctx.data_loss is not None, "" if ctx.data_loss is None else ctx.data_loss.sentence),
        (exposes_unrecorded_commits(ctx), "the record does not yet show the commits that the promotion would make visible"),
        (ctx.view.service.receiving or ctx.view.service.upstream is not None, "the service still replicates from an earlier epoch"),
        (
            ctx.has_valid_lease and lease_remaining_s(ctx) <= ctx.group.terms.fence_budget_s,
            "the lease is about to expire and must be renewed first",
        ),
    ]
    return tuple(sentence for applies, sentence in reasons if applies)


def exposes_unrecorded_commits(ctx: Context) -> bool:
    """Return whether a promotion could show commits to clients that a member of the sync set lacks while it is still eligible."""
    if ctx.held_lease is None or not ctx.keeps_sync_set:
        return False
    record = ctx.held_lease.record
    service = ctx.view.service
    return service.stopped_for_epoch is None or acknowledged.before_promotion(record, service) != record.acknowledged


def reserved_timeline(ctx: Context) -> int | None:
    """Return the timeline that the confirmed lease record reserves for this node's next promotion, or None if there is no unused one.

    A leader can fail between its promotion and the renewal that records it. Without a reservation, its successor would use the same number
    again, perhaps at the same LSN, and the two histories could not be distinguished.
    """
    held_lease = ctx.held_lease
    position = ctx.view.service.position
    if held_lease is None or position is None:
        return None
    reserved = (
        p.timeline for p in held_lease.record.promotions if p.is_reserved and (p.epoch, p.node) == (held_lease.epoch, ctx.view.node)
    )
    return next((timeline for timeline in reserved if timeline > position.timeline), None)


def missing_fences_for_promotion(ctx: Context) -> tuple[str, ...]:
    """Return the required fencing layers that are not available, except the seal, which the promotion itself sets."""
    return tuple(layer for layer in ctx.missing_fences if layer != FenceLayer.SEAL.value)


def lease_remaining_s(ctx: Context) -> float:
    """Return the time until this node's deadline, or 0 if it has none."""
    return 0.0 if ctx.deadline is None else remaining_s(ctx.deadline, ctx.now)


def takeover_blockers(ctx: Context, *, assumes_read_only: bool = False) -> tuple[str, ...]:
    """Return every reason why this node must not try to take over the recorded lease.

    Its view of the lease must be current and trustworthy. No failsafe acknowledgement or veto may protect the old leader. The local service
    must be read-only, and the required fencing must be available.
    """
    record = ctx.record
    if record is None:
        return ("there is no readable lease",)
    reasons = [
        (ctx.is_coordinator_unreachable, "the coordinator is unreachable"),
        (ctx.is_coordinator_restored, "the coordinator's data went back in time"),
        (ctx.view.coordination.is_read_stale, "the last read is older than this node's last write"),
        (not ctx.is_site_active, MAY_HAVE_MOVED),
        (ctx.has_valid_lease, "this node holds the lease"),
        (ctx.is_shutting_down, "this node is shutting down"),
        (ctx.view.coordination.session is None, "this node has no session"),
        (record.paused and not is_resuming_as_paused_leader(ctx), "the group is paused"),
        (ctx.is_promised_to_holder and not ctx.is_holder_by_record, "this node's failsafe acknowledgement to the leader has not expired"),
        (bool(ctx.vetoes), "a former primary still accepts writes"),
        (bool(ctx.debts_to_confirm) and not ctx.is_proven_fenced, "the local service has not been fenced since the forced takeover"),
        (ctx.may_be_writable and not assumes_read_only, f"the local service is {ctx.state.value}"),
        (ctx.diverged is not None, "the local data has diverged"),
        (bool(missing_fences_for_promotion(ctx)), f"required fencing is not available: {', '.join(missing_fences_for_promotion(ctx))}"),
    ]
    return tuple(sentence for applies, sentence in reasons if applies)


def is_sealed(ctx: Context) -> bool:
    """Return whether the service would start read-only. The poll of a server that is hung or shutting down does not show that."""
    seal = ctx.view.outcomes.get(SealService.stored_as)
    since = ctx.view.service.since
    was_sealed_since = seal is not None and seal.ok and since is not None and observer_elapsed_s(since, seal.ended_at) >= 0
    return ctx.view.service.sealed or (
        was_sealed_since and ctx.state not in (ServiceState.PRIMARY, ServiceState.STANDBY, ServiceState.DOWN)
    )


def switchover_target(ctx: Context) -> str | None:
    """Return the member to which this leader should hand over, or None if there is none.

    A handover happens for a switchover that was requested in this epoch, or after the primary was stopped for a host shutdown.
    """
    intent = ctx.view.intent(IntentKind.SWITCHOVER)
    if ctx.record is None or ctx.record.paused or (intent is None and not ctx.is_shutting_down):
        return None
    has_begun = ctx.state is not ServiceState.PRIMARY or ctx.in_flight(StopService)  # too late to wait for a backlog
    targets: tuple[str, ...] = ()
    if intent is not None and intent.epoch == ctx.record.epoch:
        targets = tuple(name for name in ctx.forecast_ranking.order if intent.node in (None, name))
    if not targets and ctx.is_shutting_down and has_begun:
        targets = ctx.forecast_ranking.order
    if (stop := completed_stop(ctx)) is not None and stop.successor in targets:
        return stop.successor
    ready = [name for name in targets if ctx.is_ready_successor(name)]
    if ready:
        return ready[0]
    return targets[0] if targets and has_begun else None


def demotion_successor(ctx: Context, cause: str) -> str:
    """Return the member that must have every write before this primary is demoted, or an empty string if it is to be stopped instead.

    Only a service whose data may not survive a restart is demoted. Unlike a switchover, other step-downs cannot be refused, so a stop that
    saves the data follows a failed attempt.
    """
    can_demote = ctx.engine.has_data and not ctx.engine.survives_a_crash and ctx.state is ServiceState.PRIMARY
    if not can_demote or ctx.held_lease is None or ctx.record is None or ctx.record.paused:
        return ""
    if cause == CAUSE_SWITCHOVER:
        return switchover_target(ctx) or ""
    last = ctx.view.outcomes.get(StopService.stored_as)
    if last is not None and not last.ok and (last.command.epoch, cast("StopService", last.command).cause) == (ctx.held_lease.epoch, cause):
        return ""
    members = (ctx.view.members[name] for name in ctx.forecast_ranking.order if knows_the_timeline(ctx.view, ctx.engine, name))
    return next((member.name for member in members if member.receiving and not member.is_shutting_down), "")


def switchover_failure(ctx: Context) -> str:
    """Return why the primary did not hand over to the target of the pending switchover, or an empty string.

    There is no second attempt, because each one blocks the clients' writes.
    """
    intent = ctx.view.intent(IntentKind.SWITCHOVER)
    last_stop = ctx.view.outcomes.get(StopService.stored_as)
    if intent is None or last_stop is None or last_stop.ok or not cast("StopService", last_stop.command).successor:
        return ""
    return last_stop.sentence if observer_elapsed_s(intent.seen_at, last_stop.ended_at) >= 0 else ""


def release_cause(ctx: Context) -> str:
    """Return why this leader should release the lease, or an empty string if it should keep it.

    The lease is released only after the service is proven fenced or demoted, because the next leader promotes without waiting. It is
    released only if another member is eligible, or if this one cannot serve at all.
    """
    is_fenced = ctx.state is ServiceState.DOWN and ctx.is_fenced_since_crash
    if ctx.held_lease is None or ctx.record is None or ctx.record.paused or not (is_fenced or ctx.demoted_for):
        return ""
    if ctx.held_lease.record.paused or any(attempt.record.paused for attempt in ctx.held_lease.attempts):
        return ""  # The pause is newer than the last read. A lease released in a pause would have no leader left to resume it.
    if ctx.held_lease.is_extended_by_promises and not ctx.is_past_deadline:
        return ""  # a release would hang like the renewals, and keep the service down
    if switchover_target(ctx) is not None:
        return CAUSE_SHUTDOWN if ctx.is_shutting_down else CAUSE_SWITCHOVER
    if not ctx.forecast_ranking.order:
        return inability_cause(ctx)
    if may_have_more_data_after_expiry(ctx):
        return "" if ctx.is_past_deadline else promotion_failure_cause(ctx)
    if ctx.is_past_deadline:
        return "" if would_leave_the_site(ctx) else CAUSE_EXPIRED
    if must_yield_to_votes(ctx):
        return "a quorum of voters reported the service as down"
    fence = ctx.completed_fence
    if fence is not None and fence.releases_lease and fence.epoch == ctx.held_lease.epoch:
        return kill_cause(fence)
    return step_down_cause(ctx) or promotion_failure_cause(ctx) or (downtime_cause(ctx) if fails_over_on_crash(ctx) else "")


def kill_cause(fence: FenceService) -> str:
    return f"{CAUSE_KILLED} because {fence.cause}"


def with_first_failure(ctx: Context, cause: str) -> str:
    """Return the cause of a release, preceded by the failure of the primary if the leader has since tried to bring it back."""
    if ctx.memory.first_failure is None or ctx.held_lease is None or cause in (CAUSE_SWITCHOVER, CAUSE_SHUTDOWN):
        return cause
    failed_at, first = ctx.memory.first_failure
    start = ctx.view.outcomes.get(StartService.stored_as)
    attempts = (ctx.held_lease.acquired_at, None if start is None else start.ended_at)
    has_tried = any(moment is not None and observer_elapsed_s(failed_at, moment) > 0 for moment in attempts)
    return f"{first}, and then {cause.removeprefix(f'{CAUSE_KILLED} because ')}" if has_tried and cause != first else cause


def may_have_more_data_after_expiry(ctx: Context) -> bool:
    """Return whether the service is down since its lease expired, and its files may have acknowledged writes that the candidates lack.

    No other node has taken the lease, so there is no evidence of a fault on this host. A restart loses nothing, unlike a failover.
    """
    keeps_writes = has_durable_data(ctx.engine) or ctx.view.service.is_append_only
    is_asynchronous = ctx.record is not None and not (ctx.record.protects_commits or ctx.record.holds_replies)
    return keeps_writes and is_asynchronous and ctx.state is ServiceState.DOWN and exit_cause(ctx) == CAUSE_EXPIRED


def downtime_cause(ctx: Context) -> str:
    stop = completed_stop(ctx)
    return exit_cause(ctx) if stop is None else f"its service was {'demoted' if ctx.demoted_for else 'stopped'} ({stop.cause})"


def exit_cause(ctx: Context) -> str:
    """Return why the service has exited although this agent did not stop it. At the deadline, it was killed and has not crashed."""
    expired_at = ctx.memory.last_expired_at
    since = ctx.view.service.since
    was_fenced = expired_at is not None and since is not None and observer_elapsed_s(expired_at, since) <= ctx.group.terms.fence_budget_s
    return CAUSE_EXPIRED if was_fenced else CAUSE_CRASHED


def completed_stop(ctx: Context) -> StopService | None:
    """Return the command with which this agent stopped or demoted the service, or None if it came into its present state otherwise."""
    last_stop = ctx.view.outcomes.get(StopService.stored_as)
    since = ctx.view.service.since
    if last_stop is None or not last_stop.ok or since is None or observer_elapsed_s(since, last_stop.ended_at) < 0:
        return None
    return cast("StopService", last_stop.command)


def inability_cause(ctx: Context) -> str:
    """Return why this leader gives up after restart_timeout although no other member is eligible, or an empty string.

    It would otherwise keep the lease until an operator repairs it, and `quorate failover` needs a free lease. A server that is still
    recovering is waited for. So is one whose promotion fails, because it would be elected again at once.
    """
    if ctx.held_lease is None or not ctx.engine.has_data or len(ctx.group.members) < 2 or not has_exceeded_restart_timeout(ctx):
        return ""
    if missing := missing_fences_for_promotion(ctx):
        return f"required fencing is not available: {', '.join(missing)}"
    if ctx.state is ServiceState.STANDBY:
        # The members that were eligible before it must be off the record first, because a stopped server no longer shows its loss.
        is_recorded = not (ctx.held_lease.record.had_all and is_behind_acknowledged(ctx.view.service, ctx.held_lease.record))
        return ctx.outdated_data if is_recorded else ""
    if ctx.state is not ServiceState.DOWN or not ctx.is_fenced_since_crash:
        return ""
    fence = ctx.completed_fence
    if fence is not None and fence.releases_lease and fence.position is not None and fence.epoch == ctx.held_lease.epoch:
        return kill_cause(fence)
    return "the service does not start" if keeps_failing_to_start(ctx.view) or ctx.view.service.is_waiting_for_disk else ""


def fails_over_on_crash(ctx: Context) -> bool:
    """Return whether a crash leads to a failover, as opposed to a restart in place."""
    prefers_a_restart = would_leave_the_site(ctx) or has_only_unfit_candidates(ctx)
    prefers_a_restart = prefers_a_restart or stuck_shutdown.prefers_a_restart(ctx, completed_stop(ctx))
    return ctx.group.on_crash is OnCrash.FAILOVER and was_primary_in_epoch(ctx) and not prefers_a_restart


def has_only_unfit_candidates(ctx: Context) -> bool:
    """Return whether this leader is fit, unlike every candidate, and loses no data in a restart."""
    if not ctx.unfit or ctx.record is None or ctx.view.node in ctx.unfit or (ctx.engine.has_data and not ctx.engine.survives_a_crash):
        return False
    return bool(ctx.forecast_ranking.order) and all(name in ctx.unfit for name in ctx.forecast_ranking.order)


def would_leave_the_site(ctx: Context) -> bool:
    """Return whether all candidates are in other sites. The leader then tries to restart its service before it releases the lease."""
    candidates = () if ctx.group.sites is None or ctx.record is None else ctx.forecast_ranking.order
    return bool(candidates) and all(ctx.group.are_in_different_sites(name, ctx.view.node) for name in candidates)


def step_down_cause(ctx: Context) -> str:
    """Return why this leader should step down in favour of another eligible member, or an empty string if it should not.

    The local service is unhealthy, its VIP has lost its link, or a member with a higher priority has been eligible for long enough.
    """
    if ctx.view.service.unhealthy_reason and ctx.record is not None and ctx.forecast_ranking.order:
        return f"the service is unhealthy: {ctx.view.service.unhealthy_reason}"
    if must_hand_over_the_vip(ctx):
        return "the interface of its VIP has no link"
    since = ctx.memory.outranked_since
    after_s = ctx.group.preempt_after_s
    if ctx.is_outranked and since is not None and after_s is not None and observer_elapsed_s(since, ctx.now) >= after_s:
        return "a member with a higher priority is eligible again"
    return ""


def must_hand_over_the_vip(ctx: Context) -> bool:
    """Return whether this leader's VIP has lost its link, and the first candidate is known to have one."""
    members = ctx.view.members
    if ctx.record is None or has_vip_link(members.get(ctx.view.node)) is not False:
        return False
    return any(has_vip_link(members[name]) for name in ctx.forecast_ranking.order[:1])


def must_yield_to_votes(ctx: Context) -> bool:
    """Return whether a quorum has voted this leader out, another member is eligible, and no cooldown applies."""
    return (
        ctx.has_valid_lease
        and _has_read_current_epoch(ctx)
        and ctx.is_voted_out
        and ctx.active_cooldown is None
        and bool(ctx.forecast_ranking.order)
    )


def _has_read_current_epoch(ctx: Context) -> bool:
    """Return whether the lease record that was last read has this leader's current epoch.

    Just after reacquiring its lease, the leader still sees the old epoch, and the votes against it.
    """
    return ctx.is_holder_by_record and ctx.record is not None and ctx.held_lease is not None and ctx.record.epoch == ctx.held_lease.epoch


def was_primary_in_epoch(ctx: Context) -> bool:
    """Return whether the local service has accepted writes in this leader's epoch.

    If it has not, a stopped service is restarted instead of failed over. A leader that was fenced and reacquired its own unchanged lease
    has every acknowledged write, and another member may not.
    """
    held_lease = ctx.held_lease
    if held_lease is None or ctx.memory.last_primary_epoch == held_lease.epoch:
        return held_lease is not None
    return any(p.epoch == held_lease.epoch and not p.is_reserved for p in held_lease.record.promotions)


def should_pause(ctx: Context) -> bool:
    """Return whether this leader should record a requested pause.

    A request that was made to an earlier leader waits until this one has been promoted, because nothing is promoted in a pause.
    """
    request = ctx.pause_intent
    if request is None or request.kind is not IntentKind.PAUSE or ctx.held_lease is None or suspension.is_overdue(ctx):
        return False
    return request.epoch >= ctx.held_lease.epoch or was_primary_in_epoch(ctx)


def promotion_failure_cause(ctx: Context) -> str:
    """Return why this leader's service cannot become writable, so that another member should try, or an empty string if it still may."""
    since = ctx.memory.unwritable_since
    if since is not None and observer_elapsed_s(since, ctx.now) < min_promotion_time_s(ctx) and not _has_restarted_with_less_data(ctx):
        return ""
    if promotion_keeps_failing(ctx):
        return "promotion keeps failing"
    if missing := missing_fences_for_promotion(ctx):
        return f"required fencing is not available: {', '.join(missing)}"
    if ctx.outdated_data and not _should_reload_first(ctx):
        return ctx.outdated_data
    if has_exceeded_restart_timeout(ctx):
        return f"the service did not accept writes for {ctx.group.restart_timeout_s:g} s"
    return ""


def _has_restarted_with_less_data(ctx: Context) -> bool:
    """Return whether a restarted Redis has less data than another member. Waiting cannot bring it back, so no back-off applies here."""
    return ctx.state is ServiceState.STANDBY and not ctx.engine.survives_a_crash and bool(ctx.outdated_data)


def _should_reload_first(ctx: Context) -> bool:
    """Return whether to restart a stopped Redis before failing over to another site. What it has saved is known only once it runs."""
    return ctx.state is ServiceState.DOWN and not ctx.engine.survives_a_crash and would_leave_the_site(ctx)


def min_promotion_time_s(ctx: Context) -> float:
    """Return the minimum time for which a leader tries to promote. It doubles with each consecutive epoch without a promotion.

    Otherwise members that all fail to promote would pass the lease on many times a minute, until no timeline number is left. A service
    without data has no back-off: it uses no timelines, and the record does not show which of its epochs had a promotion.
    """
    promotions = () if ctx.held_lease is None or not ctx.engine.has_data else ctx.held_lease.record.promotions
    last_promoted_index = max((index for index, p in enumerate(promotions) if not p.is_reserved), default=-1)
    failed_epochs = {
        p.epoch for p in promotions[last_promoted_index + 1 :] if ctx.held_lease is not None and p.epoch != ctx.held_lease.epoch
    }
    return min(MAX_PROMOTION_BACKOFF_S, 2.0 ** len(failed_epochs)) if failed_epochs else 0.0


def is_restart_timeout_suspended(ctx: Context) -> bool:
    """Return whether the restart_timeout timer is suspended.

    It is suspended while the leader has a pending fencing wait, and while its own lease has expired. Neither is its server's fault. It
    does not begin during a shutdown of the primary.
    """
    if stuck_shutdown.delays_restart_timeout(ctx):
        return True
    return ctx.held_lease is not None and (bool(ctx.held_lease.record.debts) or _keeps_an_expired_lease(ctx))


def _keeps_an_expired_lease(ctx: Context) -> bool:
    return ctx.is_past_deadline or suspension.is_overdue(ctx)


def has_exceeded_restart_timeout(ctx: Context) -> bool:
    """Return whether the leader's service has accepted no writes for restart_timeout, not counting a pending fencing wait."""
    since = ctx.memory.unwritable_since
    has_fencing_wait = ctx.held_lease is not None and bool(ctx.held_lease.record.debts)
    return since is not None and not has_fencing_wait and observer_elapsed_s(since, ctx.now) >= ctx.group.restart_timeout_s


def promotion_keeps_failing(ctx: Context) -> bool:
    """Return whether promotion has failed MAX_FAILED_PROMOTIONS times in a row.

    After failures in an earlier epoch it is tried once more in this one, because the member has been elected again after a hold-down time.
    """
    outcome = ctx.view.outcomes.get("PromoteService")
    if outcome is None or outcome.ok or outcome.failures < MAX_FAILED_PROMOTIONS:
        return False
    return ctx.held_lease is None or outcome.command.epoch == ctx.held_lease.epoch
