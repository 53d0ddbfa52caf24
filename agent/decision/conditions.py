"""The conditions of the rules that are too long to write in the table. Pure functions of a context."""

from __future__ import annotations

import math

from agent.decision import records, safeguards, sites
from agent.decision.candidate import Kind
from agent.decision.command import (
    AgreeToForm,
    Command,
    FenceRemotely,
    FenceService,
    FollowLeader,
    FormGroup,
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
from agent.decision.divergence import keeps_failing_to_start
from agent.decision.engine_contract import Rejoin
from agent.decision.group import FenceLayer
from agent.decision.quorum import is_fresh
from agent.decision.situation import Situation
from agent.decision.succession import chosen, first_to_form, is_outdone, runs_already, unheard
from agent.decision.view import IntentKind, ServiceState
from agent.toolkit.instant import has_passed, holder_elapsed_s, observer_elapsed_s

ASK_AFTER_PERIODS = 1.5
"""The number of renewal periods after the last committed renewal was sent at which the leader requests failsafe acknowledgements.

The next renewal is then half a period late, and most of the ttl remains.
"""
FAILSAFE_AFTER_PERIODS = 2.0
"""By how many renewal periods acknowledgements must extend the lease before the state is called failsafe. One round is not enough."""
DEAF_S = 0.5
"""How long a standby may receive nothing before it is pointed at the leader again.

Usually the leader has just failed, and a member that is busy with that command could not take over.
"""
POSITIONS_PERIODS = 1.5
"""The number of renewal periods for which a leader waits for the replicas' next heartbeats before it restarts a crashed Redis."""
RECEIVER_PATIENCE_S = 2.0
"""How long after the last FollowLeader command it is repeated for a standby that still receives nothing."""


def epoch(ctx: Context) -> int:
    """Return the epoch for a command: that of the lease this node holds, else that of the record, else the highest ever seen."""
    if ctx.tenure is not None:
        return ctx.tenure.epoch
    return ctx.view.highest_epoch if ctx.record is None else ctx.record.epoch


def key_is_lost(ctx: Context) -> bool:
    """Return whether this node must recreate the deleted lease key.

    Only the leader does so, and only while its lease is valid. Any other node would have to know that the leader is gone.
    """
    gone = not ctx.view.lease.exists and not ctx.is_blind and not ctx.view.coordination.lags
    return ctx.is_live and gone and ctx.may_try(FormGroup)


def may_form(ctx: Context) -> bool:
    """Return whether this node may write the group's first lease now.

    All members must have confirmed that they are read-only, and this node must have the best data. Its own confirmation must still be true
    at this moment: its service is not writable, unless it is the running primary that the group adopts.
    """
    ready = ctx.never_formed and ctx.view.coordination.session is not None and (not ctx.may_be_writable or runs_already(ctx))
    ready = ready and not ctx.is_shutting_down and ctx.is_site_active
    return ready and first_to_form(ctx) and ctx.may_try(FormGroup) and not safeguards.missing_before_promotion(ctx)


def must_relock(ctx: Context) -> bool:
    """Return whether the lease key is no longer locked by this node's session, although the record is still this node's."""
    entry = ctx.view.lease.entry
    tenure = ctx.tenure
    return entry is not None and tenure is not None and entry.index >= tenure.index and entry.session != ctx.view.coordination.session


def renewal_is_due(ctx: Context) -> bool:
    """Return whether to send a renewal now, because the renewal period has elapsed or the record must change.

    A lease is never renewed after its deadline, because another node may already be taking it over.
    """
    if ctx.tenure is None or ctx.is_late or ctx.view.coordination.session is None:
        return False
    sent = ctx.tenure.last_sent
    if ctx.tenure.index == 0:
        return False  # the lease is known only from disk, and must be read before it can be renewed
    if cannot_be_ended(ctx) or must_let_lapse(ctx):
        return False
    due = sent is None or holder_elapsed_s(sent, ctx.now) >= ctx.group.renew_s
    if due and not _was_just_refused(ctx):
        return True
    return not ctx.tenure.attempts and ctx.may_try(RenewLease) and records.wanted_record(ctx) != ctx.tenure.record


def must_let_lapse(ctx: Context) -> bool:
    """Return whether the leader must stop renewing because it is not yet promoted and its site may no longer be the active one.

    The group may soon be recovered in the other site, so a promotion that is still in progress has to be fenced when the lease ends.
    """
    if ctx.is_site_active or paused(ctx):
        return False
    return not (ctx.state is ServiceState.PRIMARY or (ctx.state is ServiceState.UNKNOWN and safeguards.has_led(ctx)))


def awaits_site(ctx: Context) -> bool:
    """Return whether there is no primary, and none may be promoted until the other site is reachable."""
    if ctx.is_site_active or ctx.record is None or paused(ctx) or ctx.view.node not in ctx.group.voters:
        return False
    return must_let_lapse(ctx) if ctx.is_holder_by_record else ctx.was_given_up or ctx.is_expired


def renewal_is_late(ctx: Context) -> bool:
    """Return whether no renewal is known to have committed for longer than a healthy coordinator ever takes."""
    tenure = ctx.tenure
    return tenure is not None and (tenure.dated is None or holder_elapsed_s(tenure.dated, ctx.now) >= ASK_AFTER_PERIODS * ctx.group.renew_s)


def commits_nothing(ctx: Context) -> bool:
    """Return whether the lease depends on failsafe acknowledgements, beyond what one late renewal explains.

    On a busy host every renewal may be half a period late, so the last round of acknowledgements is almost always newer than the last
    renewal. That alone is not failsafe mode, and a release would still commit. Failsafe mode begins when a second round has been sent with
    nothing committed since the first. It ends when a renewal extends the lease further than the acknowledgements do.
    """
    tenure = ctx.tenure
    if tenure is None or tenure.promised is None or not tenure.is_by_promises:
        return False
    late_s = math.inf if tenure.dated is None else holder_elapsed_s(tenure.dated, tenure.promised)
    return late_s >= FAILSAFE_AFTER_PERIODS * ctx.group.renew_s or ctx.memory.situation is Situation.FAILSAFE


def must_ask(ctx: Context) -> bool:
    """Return whether to send a round of failsafe requests, because this node's lease is still valid but its renewals do not commit.

    No request is sent for a service that has been unusable for too long, because failsafe mode would keep a primary that serves no client.
    """
    tenure = ctx.tenure
    if tenure is None or not ctx.group.failsafe or not ctx.has_time or tenure.vacating or cannot_be_ended(ctx) or must_let_lapse(ctx):
        return False
    if ctx.is_suspended and ctx.is_disarmed:
        return False  # in a pause, a deadline matters only while the watchdog is still armed
    due = tenure.asked is None or holder_elapsed_s(tenure.asked, ctx.now) >= ctx.group.renew_s
    return due and renewal_is_late(ctx) and not safeguards.cannot_lead(ctx)


def _was_just_refused(ctx: Context) -> bool:
    """Return whether the last renewal failed less than BACKOFF_S ago.

    A refused attempt is forgotten, which makes the next one due at once. It is delayed by this fixed time, never by the exponential
    back-off, which could outlast the lease.
    """
    last = ctx.view.outcomes.get(RenewLease.stored_as)
    return last is not None and not last.ok and observer_elapsed_s(last.ended, ctx.now) < BACKOFF_S


def may_retake(ctx: Context) -> bool:
    """Return whether this node may start a new epoch over its own record, for which it has no valid deadline.

    This needs no votes: the transaction checks the index of the lease key, so it fails if any other node has written the lease.
    """
    if not ctx.is_holder_by_record or ctx.is_live or not ctx.is_member or not ctx.may_try(TakeLease):
        return False
    crashed = ctx.tenure is not None and ctx.state is ServiceState.DOWN and not paused(ctx)
    if crashed and not ctx.fenced_since_crash:
        # Fence first, because releasing the lease may then be better. In a pause nothing is fenced or released until a resume.
        return False
    if not ctx.is_of_this_boot and not ctx.has_stood_still:
        return False  # A clone or a copied file may give another host this name, and that host's service may still be running.
    if not ctx.has_heard_the_others:
        return False  # without votes, only the other voters can confirm that no later epoch exists
    return not safeguards.forbids_takeover(ctx)


def may_take(ctx: Context) -> bool:
    """Return whether this node may take the free lease now: no safeguard forbids it, and its turn among the candidates has come.

    A released lease is taken without votes, so the other voters must have been seen first. One of them may know of a later epoch.
    """
    if not ctx.is_vacancy or (ctx.record is not None and ctx.record.is_vacant and not ctx.has_heard_the_others):
        return False
    return ctx.may_try(TakeLease) and not safeguards.forbids_takeover(ctx) and chosen(ctx)


def is_stray(ctx: Context) -> bool:
    """Return whether the service is writable, or is being promoted, without a lease whose deadline is known.

    A deadline that a running watchdog still holds covers two cases: a restarted agent that has not read the record yet, and an agent that
    does not yet know that its first record was written. A leader whose lease is paused needs no deadline.
    """
    writable = ctx.state is ServiceState.PRIMARY or ctx.in_flight(PromoteService)
    if not writable or ctx.deadline is not None or ctx.is_live:
        return False
    if ctx.record is not None and ctx.record.paused and ctx.is_holder_by_record and ctx.view.highest_epoch <= ctx.record.epoch:
        return False
    if ctx.in_flight(FormGroup) and _is_covered(ctx):
        return False
    return not is_covered_restart(ctx)


def is_covered_restart(ctx: Context) -> bool:
    """Return whether a restarted agent has not read the record yet, and the watchdog still holds the previous agent's deadline or pause."""
    return ctx.is_blind and ctx.tenure is None and _is_covered(ctx)


def _is_covered(ctx: Context) -> bool:
    """Return whether a running watchdog holds an unexpired deadline, or a pause, of the highest epoch that this node has seen."""
    fences = ctx.view.fences
    is_armed = fences.armed_deadline is not None and not has_passed(fences.armed_deadline, ctx.now)
    is_superseded = fences.armed_epoch is not None and fences.armed_epoch < ctx.view.highest_epoch
    return fences.watchdog_alive and (is_armed or fences.suspended) and not is_superseded


def is_unformed_stray(ctx: Context) -> bool:
    """Return whether a primary that predates the group must be stopped so that the group can be bootstrapped.

    It is not stopped before every member's agent is reachable, so an operator who installs the agents one by one keeps the primary until
    the last. Nor is it stopped while the group can be bootstrapped with it as the running primary.
    """
    is_stray_before_bootstrap = ctx.recovery is None and is_stray(ctx) and ctx.never_formed
    if not is_stray_before_bootstrap or unheard(ctx):
        return False
    if runs_already(ctx) and not is_outdone(ctx):
        return False
    return not ctx.is_busy(StopService.resource) and ctx.may_try(StopService)


def is_formed_stray(ctx: Context) -> bool:
    """Return whether the service is writable without a lease in a group that has, or may have, one. It could be a second primary."""
    return is_stray(ctx) and not _may_have_run_before(ctx)


def _may_have_run_before(ctx: Context) -> bool:
    """Return whether the service may have been running since before the group existed, so that it must not be fenced.

    A node that has never known a lease leaves such a service running until it can read the coordinator. That applies if this agent has read
    that there was no lease, if the service is not sealed (every primary of a group is), or if killing it would lose unsaved data.
    """
    is_older = ctx.view.coordination.answered is not None or not ctx.view.service.sealed
    return ctx.knows_of_no_lease and (is_older or not ctx.engine.survives_a_crash)


def is_crashed(ctx: Context) -> bool:
    """Return whether the service's main process has exited while others remain, which could still commit.

    A start and a rejoin pass through this state and are left alone. So is the leader's service in a pause, which an operator may be
    restarting.
    """
    starting = ctx.in_flight(StartService) or ctx.in_flight(RejoinService)
    crashed = ctx.state is ServiceState.CRASHED and not starting and not (paused(ctx) and ctx.is_holder_by_record)
    return crashed and _may_fence_again(ctx)


def must_prove_down(ctx: Context) -> bool:
    """Return whether the leader's service is down and not yet fenced. Only a fence proves that none of its processes can commit."""
    return ctx.tenure is not None and ctx.state is ServiceState.DOWN and not ctx.fenced_since_crash and not paused(ctx)


def hung_limit_s(ctx: Context) -> float:
    """Return how long the service may be unresponsive before it is fenced.

    A leader gets the ttl. If it is busy, for example with a long script, it gets as long as a standby, because the load would follow the
    clients to the next primary.
    """
    ttl_s = ctx.group.terms.ttl_s
    patience_s = ctx.group.patience_s
    if ctx.tenure is None:
        return patience_s
    return max(ttl_s, patience_s) if ctx.view.service.is_busy else ttl_s


def is_hung(ctx: Context) -> bool:
    """Return whether the service has been unresponsive for too long. It is not fenced in a pause, or while that could lose data."""
    since = ctx.view.service.since
    hung = ctx.state is ServiceState.HUNG and since is not None and observer_elapsed_s(since, ctx.now) >= hung_limit_s(ctx)
    return hung and not paused(ctx) and not _may_be_saving_the_only_copy(ctx) and _may_fence_again(ctx)


def _may_fence_again(ctx: Context) -> bool:
    """Return whether a fence may be attempted now. The back-off after a failure applies only while this node's lease is valid."""
    return not ctx.is_live or ctx.may_try(FenceService)


def cannot_be_ended(ctx: Context) -> bool:
    """Return whether the service is hung or crashed and fencing has kept failing for ttl + patience, as when its storage hangs.

    The leader then stops renewing, because no other member can lead while it holds the lease. The other fencing layers keep clients away
    from the remaining processes.
    """
    last = ctx.view.outcomes.get(FenceService.stored_as)
    since = ctx.view.service.since
    if ctx.state not in (ServiceState.HUNG, ServiceState.CRASHED) or last is None or last.ok or since is None or paused(ctx):
        return False
    return observer_elapsed_s(since, last.ended) >= ctx.group.terms.ttl_s + ctx.group.patience_s


def _may_be_saving_the_only_copy(ctx: Context) -> bool:
    """Return whether killing the unresponsive service could destroy the only copy of its data.

    Redis loses unsaved data when it is killed, and does not respond while it saves. So it is spared unless another member is known to have
    the same data. It is also spared during a stop, because the stop command has its own time limit.
    """
    if ctx.engine.survives_a_crash:
        return False
    if ctx.in_flight(StopService):
        return True
    if ctx.tenure is not None:
        return ctx.record is None or not ctx.prospects.order
    leads = ctx.is_led_by_other and ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY
    return not leads or not is_fresh(ctx.leader, ctx.group.renew_s, ctx.now)


def lets_another_try(ctx: Context) -> bool:
    """Return whether the leader cannot make its service the primary and another member is eligible.

    The service is fenced so that the lease can be released. Otherwise this leader would block the group.
    """
    if not ctx.is_live or ctx.record is None or paused(ctx):
        return False
    if ctx.state is ServiceState.STANDBY:
        fails = bool(safeguards.cannot_lead(ctx) or ctx.view.service.unwell)
    else:
        fails = _is_not_seen_to_lead(ctx) and safeguards.took_no_writes_for_too_long(ctx)
    return fails and bool(ctx.prospects.order)


def _is_not_seen_to_lead(ctx: Context) -> bool:
    """Return whether the service is still starting, or cannot be queried and has not accepted writes in this epoch."""
    return ctx.state is ServiceState.STARTING or (ctx.state is ServiceState.UNKNOWN and not safeguards.has_led(ctx))


def is_unfenced(ctx: Context) -> bool:
    """Return whether this node is the primary while a required fencing layer is missing, so that its deadline may not be enforced."""
    leads = ctx.tenure is not None and ctx.state is ServiceState.PRIMARY and not paused(ctx)
    return leads and bool(safeguards.missing_before_promotion(ctx))


def steps_down(ctx: Context) -> bool:
    return is_unfenced(ctx) and ctx.may_try(StopService)


def paused(ctx: Context) -> bool:
    return ctx.record is not None and ctx.record.paused


def switches_over(ctx: Context) -> bool:
    """Return whether to stop the primary for a switchover.

    It is stopped only if the lease can be released afterwards: this node's session holds the lock, renewals commit, and the coordinator has
    not gone back in time. Otherwise the group would be left without a primary.
    """
    leads = ctx.is_live and ctx.state is ServiceState.PRIMARY and not ctx.view.coordination.went_back
    wanted = leads and safeguards.switchover_target(ctx) is not None
    return wanted and not must_relock(ctx) and not commits_nothing(ctx) and ctx.may_try(StopService)


def steps_aside(ctx: Context) -> bool:
    """Return whether to stop the primary because it is unhealthy or a member with a higher priority is eligible.

    As in a switchover, it is stopped only if the lease can be released afterwards.
    """
    leads = ctx.is_live and ctx.state is ServiceState.PRIMARY and not paused(ctx) and not must_relock(ctx) and not commits_nothing(ctx)
    return leads and not ctx.view.coordination.went_back and bool(safeguards.defers(ctx)) and ctx.may_try(StopService)


def restarts_in_place(ctx: Context) -> bool:
    """Return whether the leader restarts its fenced service under the same lease, because no failover is wanted or possible.

    It never does while a release may still commit, because the next leader would promote without waiting.
    """
    down = ctx.is_live and ctx.state is ServiceState.DOWN and ctx.fenced_since_crash and not paused(ctx)
    return down and not safeguards.gives_up(ctx) and not awaits_positions(ctx) and not vacate_may_commit(ctx) and ctx.may_try(StartService)


def awaits_positions(ctx: Context) -> bool:
    """Return whether to delay restarting a crashed Redis until the replicas' next heartbeats arrive.

    A heartbeat from before the crash can make a replica seem to exceed max_lag. Its next one may allow a failover, which spares clients the
    wait for a reload.
    """
    since = ctx.view.service.since
    if ctx.engine.survives_a_crash or ctx.record is None or since is None or not safeguards.fails_over_on_crash(ctx):
        return False
    lagging = (name for name, objection in ctx.prospects.objections.items() if objection.kind is Kind.LAG)
    is_early = observer_elapsed_s(since, ctx.now) < POSITIONS_PERIODS * ctx.group.renew_s
    return is_early and any(ctx.view.members[name].receiving for name in lagging)


def steps_down_at_a_call(ctx: Context) -> bool:
    """Return whether to stop the primary because a quorum has voted it down.

    It is stopped only if the lease can be released afterwards. A service that cannot be queried is stopped too, since a quorum cannot use
    it.
    """
    usable = ctx.state in (ServiceState.PRIMARY, ServiceState.UNKNOWN)
    leads = usable and safeguards.yields(ctx) and not must_relock(ctx) and not commits_nothing(ctx)
    return leads and ctx.may_try(StopService)


def is_force_held(ctx: Context) -> bool:
    """Return whether a quorum has voted out a leader that still renews, and only the cooldown prevents a forced takeover."""
    return ctx.is_called and ctx.hold is not None and ctx.lease_silence_s < ctx.group.terms.ttl_s / 2


# ------------------------------------------------------------------ after a forced takeover


def must_prove_over(ctx: Context) -> bool:
    """Return whether this node lost the lease in a forced takeover and has not fenced its service since.

    The service is fenced in any state, even as a standby, because a promotion requested earlier may still be in progress.
    """
    since = ctx.memory.owed_since
    last = ctx.view.outcomes.get(FenceService.stored_as)
    fenced = since is not None and last is not None and last.ok and observer_elapsed_s(since, last.ended) >= 0
    return bool(ctx.own_receipt_due) and not fenced and (ctx.may_be_writable or ctx.may_try(FenceService))


def may_write_receipt(ctx: Context) -> bool:
    """Return whether this node may confirm that it is fenced. The confirmation lets the new leader promote without waiting."""
    return bool(ctx.own_receipt_due) and ctx.is_proven_over and not ctx.view.coordination.lags and ctx.may_try(WriteReceipt)


def is_not_allowed_yet(ctx: Context) -> bool:
    """Return whether the service accepts writes although this node's record still has a pending fencing wait.

    Promotion is allowed only after the record shows that all waits have ended, so this service was never allowed to be writable.
    """
    tenure = ctx.tenure
    return tenure is not None and bool(tenure.record.debts) and ctx.state is ServiceState.PRIMARY


# ------------------------------------------------------------------ the veto

REMOTE_AFTER_PERIODS = 1.0
"""For how many renewal periods a veto must last before the old primary is fenced remotely. The next probe may lift the veto."""
REMOTE_AGAIN_S = 10.0
"""How long after a successful remote fence it is repeated if the veto remains."""


def must_fence_remotely(ctx: Context) -> bool:
    """Return whether this node must fence a former primary that still accepts writes.

    Only the new leader or the first candidate does so, and only while enough voters are known not to have given the former primary a
    failsafe acknowledgement. Otherwise its lease could still be valid.
    """
    since = ctx.memory.vetoed_since
    if not ctx.group.remote_fence or not ctx.is_vetoed or since is None or paused(ctx) or ctx.is_promised_to_holder:
        return False
    is_next = ctx.tenure is not None or ctx.prospects.order[:1] == (ctx.view.node,)
    waited = observer_elapsed_s(since, ctx.now) >= REMOTE_AFTER_PERIODS * ctx.group.renew_s
    last = ctx.view.outcomes.get(FenceRemotely.stored_as)
    rested = last is None or not last.ok or observer_elapsed_s(last.ended, ctx.now) >= REMOTE_AGAIN_S
    return is_next and waited and rested and ctx.may_try(FenceRemotely)


def vacate_may_commit(ctx: Context) -> bool:
    return ctx.tenure is not None and ctx.tenure.vacating


def may_promote(ctx: Context) -> bool:
    """Return whether the leader may promote its standby now. `safeguards.promotion_blockers` lists the safety conditions."""
    stands_by = ctx.tenure is not None and ctx.state is ServiceState.STANDBY  # the safeguards check this too; it is a cheap early exit
    return stands_by and ctx.may_try(PromoteService) and not safeguards.forbids_promotion(ctx) and not safeguards.wants_pause(ctx)


def lacks_seal(ctx: Context) -> bool:
    """Return whether the leader must seal its service, so that it starts read-only whatever restarts it.

    Before a pause ends, this also applies to a service that the operator has stopped.
    """
    unsealed = ctx.must_stand(FenceLayer.SEAL) and ctx.is_live and not ctx.view.service.sealed and ctx.may_try(SealService)
    return unsealed and not is_its_operators(ctx) and (ctx.state is ServiceState.PRIMARY or ctx.is_suspended)


def is_its_operators(ctx: Context) -> bool:
    """Return whether this leader's pause is in force and no resume is about to end it.

    A service that the operator restarts should then come back as the primary, provided that its engine loses no data in a restart.
    """
    wish = ctx.pause_intent
    resumes = wish is not None and wish.kind is IntentKind.RESUME and not safeguards.resume_refusal(ctx)
    return ctx.is_suspended and paused(ctx) and not resumes and ctx.engine.has_data and ctx.engine.survives_a_crash


def may_unseal(ctx: Context) -> bool:
    """Return whether the seal may be removed for a pause.

    The watchdog must be disarmed first, because it would kill a primary that the operator starts.
    """
    leads = is_its_operators(ctx) and ctx.state is ServiceState.PRIMARY and ctx.view.service.sealed
    return leads and ctx.is_disarmed and ctx.may_try(UnsealService)


def must_stop_receiving(ctx: Context) -> bool:
    """Return whether the standby must stop replicating and read its final position, for an election or for its own promotion.

    Otherwise an old primary that resumes could still have a commit acknowledged by this standby.
    """
    if ctx.state is not ServiceState.STANDBY or not ctx.may_try(StopReceiving):
        return False
    if ctx.tenure is not None:
        service = ctx.view.service
        may_be_replaying = ctx.engine.survives_a_crash and ctx.loss is not None and service.stopped_for_epoch is None and not paused(ctx)
        return service.upstream is not None or service.receiving or may_be_replaying
    return ctx.engine.has_data and ctx.is_vacancy and ctx.record is not None and ctx.view.service.stopped_for_epoch != ctx.record.epoch


def may_be_overwritten(ctx: Context) -> bool:
    """Return whether this Redis replica must drop its upstream, because the other site may be recovered without its last writes.

    Redis would replace those writes with a full sync as soon as it reached its upstream again.
    """
    if ctx.view.standby_site is None or ctx.record is None or not ctx.engine.has_data or ctx.engine.survives_a_crash:
        return False
    is_cut_off = ctx.state is ServiceState.STANDBY and ctx.tenure is None and not ctx.view.service.receiving
    return is_cut_off and not (ctx.is_site_active and sites.is_recent(ctx.view, ctx.view.coordination.answered, ctx.now))


def must_start_anew(ctx: Context) -> bool:
    """Return whether a standby that needs a restart must be stopped. Before bootstrap and in a pause, that is left to the operator."""
    is_standby = ctx.state in (ServiceState.STANDBY, ServiceState.STARTING)
    wants = is_standby and bool(ctx.view.service.must_restart) and ctx.may_try(StopService)
    return wants and ctx.record is not None and not paused(ctx) and not ctx.view.coordination.went_back


def may_start(ctx: Context) -> bool:
    """Return whether a member that does not hold the lease may start its stopped service read-only."""
    down = ctx.is_member and ctx.state is ServiceState.DOWN and ctx.view.service.initialised and ctx.tenure is None
    free = not paused(ctx) and not ctx.view.coordination.went_back and not ctx.own_receipt_due
    return down and free and ctx.may_try(StartService)


def must_follow(ctx: Context) -> bool:
    """Return whether the standby must be pointed at the leader, from whose history it has not diverged."""
    if (
        not ctx.engine.has_data
        or not _has_a_leader(ctx)
        or ctx.state is not ServiceState.STANDBY
        or ctx.rejoin is not Rejoin.FOLLOW
        or not ctx.may_try(FollowLeader)
    ):
        return False
    assert ctx.record is not None
    has_not_joined = bool(ctx.record.overrides) and 0 < ctx.view.joined_epoch < ctx.record.overrides[-1].epoch
    return ctx.view.service.upstream != ctx.record.holder or receives_nothing(ctx) or has_not_joined


def is_service_busy(ctx: Context) -> bool:
    """Return whether a running service command has to finish first.

    A command to follow a former leader does not count, because it may block for a long time.
    """
    return any(flight.command.resource is Resource.SERVICE and not _is_in_vain(ctx, flight.command) for flight in ctx.view.in_flight)


def _is_in_vain(ctx: Context, command: Command) -> bool:
    return isinstance(command, FollowLeader) and (ctx.record is None or ctx.record.holder != command.leader or ctx.is_vacancy)


def _has_a_leader(ctx: Context) -> bool:
    """Return whether another member holds the lease, according to a record that can be trusted."""
    return ctx.is_led_by_other and ctx.is_member and not ctx.is_vacancy and not ctx.view.coordination.went_back


def receives_nothing(ctx: Context) -> bool:
    """Return whether the standby has received nothing for a while, although the leader is running as the primary."""
    last = ctx.view.outcomes.get("FollowLeader")
    waited = last is None or observer_elapsed_s(last.ended, ctx.now) >= RECEIVER_PATIENCE_S
    leads = ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY
    deaf = ctx.memory.deaf_since
    is_deaf = not ctx.view.service.receiving and deaf is not None and observer_elapsed_s(deaf, ctx.now) >= DEAF_S
    return is_deaf and waited and leads


def must_rejoin(ctx: Context) -> bool:
    """Return whether the local data must be rewound or copied before it can follow the leader. This never happens in a pause."""
    cannot_start = ctx.state is ServiceState.DOWN and (not ctx.view.service.initialised or keeps_failing_to_start(ctx.view))
    ready = ctx.state is ServiceState.STANDBY or cannot_start
    differs = _has_a_leader(ctx) and ready and ctx.rejoin in (Rejoin.REWIND, Rejoin.COPY)
    return differs and not paused(ctx) and ctx.may_try(RejoinService)


def sync_names_differ(ctx: Context) -> bool:
    """Return whether the primary's synchronous standbys must be reconfigured."""
    led = ctx.is_live and ctx.record is not None and ctx.state is ServiceState.PRIMARY
    # A promotion sets the names itself, and they are known to be in effect only when it has finished.
    settled = led and not ctx.is_busy(Resource.SERVICE)
    return settled and records.wanted_names(ctx) is not None and ctx.may_try(SetSyncNames)


def may_give_word(ctx: Context) -> bool:
    """Return whether this member must write its bootstrap confirmation, because it has none or the stored one is out of date."""
    service = ctx.view.service
    is_read_only = ctx.state is ServiceState.STANDBY or (ctx.state is ServiceState.DOWN and not service.initialised)
    ready = ctx.never_formed and not ctx.view.coordination.went_back and ctx.is_member and is_read_only
    word = ctx.view.words.get(ctx.view.node)
    position = service.position
    if word is not None and service.receiving and word.position is not None and position is not None and word.position <= position:
        # A streaming standby only advances. If its confirmation kept changing, its upstream could never bootstrap the group.
        position = word.position
    now_true = (ctx.view.incarnation, position, service.system_identifier, service.replication_id, service.took_writes)
    said = word and (word.incarnation, word.position, word.system_identifier, word.replication_id, word.took_writes)
    stale = said != now_true
    return ready and stale and ctx.may_try(AgreeToForm)
