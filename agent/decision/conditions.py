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
"""Renew periods after the SENT of the last commit: the next renewal is late by half a period, and most of the ttl is left."""
FAILSAFE_AFTER_PERIODS = 2.0
"""Renew periods by which promises carry the lease beyond the last commit before it is called failsafe: more than the first round does."""
DEAF_S = 0.5
"""How long it may receive nothing before it is told at all: mostly the leader has just died, and a member that is busy cannot take over."""
POSITIONS_PERIODS = 1.5
"""Renew periods for which a leader waits for the replicas' next heartbeats before it restarts a crashed Redis."""
RECEIVER_PATIENCE_S = 2.0
"""How long a standby may follow without receiving before it is told again."""


def epoch(ctx: Context) -> int:
    """The epoch a command is decided in: the own one, else that of the record; without a record the highest that was ever seen."""
    if ctx.tenure is not None:
        return ctx.tenure.epoch
    return ctx.view.highest_epoch if ctx.record is None else ctx.record.epoch


def key_is_lost(ctx: Context) -> bool:
    gone = not ctx.view.lease.exists and not ctx.is_blind and not ctx.view.coordination.lags
    return ctx.is_live and gone and ctx.may_try(FormGroup)


def may_form(ctx: Context) -> bool:
    """The own word, too, must still be true at this moment."""
    ready = ctx.never_formed and ctx.view.coordination.session is not None and (not ctx.may_be_writable or runs_already(ctx))
    ready = ready and not ctx.is_shutting_down and ctx.is_site_active
    return ready and first_to_form(ctx) and ctx.may_try(FormGroup) and not safeguards.missing_before_promotion(ctx)


def must_relock(ctx: Context) -> bool:
    """The key is no longer locked by this node's session, though the record is still its own."""
    entry = ctx.view.lease.entry
    tenure = ctx.tenure
    return entry is not None and tenure is not None and entry.index >= tenure.index and entry.session != ctx.view.coordination.session


def renewal_is_due(ctx: Context) -> bool:
    if ctx.tenure is None or ctx.is_late or ctx.view.coordination.session is None:
        return False
    sent = ctx.tenure.last_sent
    if ctx.tenure.index == 0:
        return False  # known from the disk alone: nothing to build upon before the lease is read
    if cannot_be_ended(ctx) or must_let_lapse(ctx):
        return False
    due = sent is None or holder_elapsed_s(sent, ctx.now) >= ctx.group.renew_s
    if due and not _was_just_refused(ctx):
        return True
    return not ctx.tenure.attempts and ctx.may_try(RenewLease) and records.wanted_record(ctx) != ctx.tenure.record


def must_let_lapse(ctx: Context) -> bool:
    """The other site may be recovered soon, so a promotion that is still in progress has to be fenced by the end of the lease."""
    if ctx.is_site_active or paused(ctx):
        return False
    return not (ctx.state is ServiceState.PRIMARY or (ctx.state is ServiceState.UNKNOWN and safeguards.has_led(ctx)))


def awaits_site(ctx: Context) -> bool:
    """There is no primary, and none may be promoted before the other site is heard from."""
    if ctx.is_site_active or ctx.record is None or paused(ctx) or ctx.view.node not in ctx.group.voters:
        return False
    return must_let_lapse(ctx) if ctx.is_holder_by_record else ctx.was_given_up or ctx.is_expired


def renewal_is_late(ctx: Context) -> bool:
    """Nothing is known to have committed for longer than a healthy coordinator ever takes."""
    tenure = ctx.tenure
    return tenure is not None and (tenure.dated is None or holder_elapsed_s(tenure.dated, ctx.now) >= ASK_AFTER_PERIODS * ctx.group.renew_s)


def commits_nothing(ctx: Context) -> bool:
    """Whether the lease stands by promises, and not by one late renewal.

    On a busy host each renewal may be late by half a period, so that a round of promises dates the lease farther than it almost always:
    that alone is no failsafe, and a give-up would commit. It begins when a second round is out with nothing committed since the first; it
    ends when a renewal dates the lease farther than all promises do.
    """
    tenure = ctx.tenure
    if tenure is None or tenure.promised is None or not tenure.is_by_promises:
        return False
    late_s = math.inf if tenure.dated is None else holder_elapsed_s(tenure.dated, tenure.promised)
    return late_s >= FAILSAFE_AFTER_PERIODS * ctx.group.renew_s or ctx.memory.situation is Situation.FAILSAFE


def must_ask(ctx: Context) -> bool:
    """The lease is this node's and alive, nothing commits, and a round is due. Not for a service that nobody can use for too long."""
    tenure = ctx.tenure
    if tenure is None or not ctx.group.failsafe or not ctx.has_time or tenure.vacating or cannot_be_ended(ctx) or must_let_lapse(ctx):
        return False
    if ctx.is_suspended and ctx.is_disarmed:
        return False  # in a pause, a deadline matters only while the watchdog is still armed
    due = tenure.asked is None or holder_elapsed_s(tenure.asked, ctx.now) >= ctx.group.renew_s
    return due and renewal_is_late(ctx) and not safeguards.cannot_lead(ctx)


def _was_just_refused(ctx: Context) -> bool:
    """A refused attempt is forgotten, so the next is due at once: a short pause, never the growing one, which could outlast the lease."""
    last = ctx.view.outcomes.get(RenewLease.stored_as)
    return last is not None and not last.ok and observer_elapsed_s(last.ended, ctx.now) < BACKOFF_S


def may_retake(ctx: Context) -> bool:
    """The record is this node's own, but no deadline of it is alive here: a new epoch, by check-index alone."""
    if not ctx.is_holder_by_record or ctx.is_live or not ctx.is_member or not ctx.may_try(TakeLease):
        return False
    crashed = ctx.tenure is not None and ctx.state is ServiceState.DOWN and not paused(ctx)
    if crashed and not ctx.fenced_since_crash:
        return False  # once that is proven, giving up may be better; in a pause nothing is proven and nobody gives up: resume first
    if not ctx.is_of_this_boot and not ctx.has_stood_still:
        return False  # another host may bear this name (a clone, a copied file): its service is not the one that is seen here
    if not ctx.has_heard_the_others:
        return False  # no votes say that nobody has led since
    return not safeguards.forbids_takeover(ctx)


def may_take(ctx: Context) -> bool:
    """One that was given up is taken without votes, so that others have to have been heard."""
    if not ctx.is_vacancy or (ctx.record is not None and ctx.record.is_vacant and not ctx.has_heard_the_others):
        return False
    return ctx.may_try(TakeLease) and not safeguards.forbids_takeover(ctx) and chosen(ctx)


def is_stray(ctx: Context) -> bool:
    """Writable, or about to be, without a lease whose time is known.

    A deadline that a live watchdog still holds covers an agent that has not read the record yet, and one that does not know yet that its
    first record was written.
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
    """A restarted agent has not read the record yet, and its watchdog still holds the deadline, or the pause, of the life before."""
    return ctx.is_blind and ctx.tenure is None and _is_covered(ctx)


def _is_covered(ctx: Context) -> bool:
    fences = ctx.view.fences
    is_armed = fences.armed_deadline is not None and not has_passed(fences.armed_deadline, ctx.now)
    is_superseded = fences.armed_epoch is not None and fences.armed_epoch < ctx.view.highest_epoch
    return fences.watchdog_alive and (is_armed or fences.suspended) and not is_superseded


def is_unformed_stray(ctx: Context) -> bool:
    """Not before every member's agent is there: whoever installs them one by one keeps the primary that runs until the last one.

    Nor while the group can be formed around it as it runs.
    """
    unformed = (
        ctx.recovery is None and is_stray(ctx) and ctx.never_formed and not unheard(ctx) and not (runs_already(ctx) and not is_outdone(ctx))
    )
    return unformed and not ctx.is_busy(StopService.resource) and ctx.may_try(StopService)


def is_formed_stray(ctx: Context) -> bool:
    """There is a lease, or may be one."""
    return is_stray(ctx) and not _may_have_run_before(ctx)


def _may_have_run_before(ctx: Context) -> bool:
    """The service may be older than the group. Who never knew of a lease and cannot read lets it be until it can.

    So it goes on where this life has read that there was none, and where nobody sealed it, which every primary of a group is. And where its
    end would lose what it has not saved.
    """
    is_older = ctx.view.coordination.answered is not None or not ctx.view.service.sealed
    return ctx.knows_of_no_lease and (is_older or not ctx.engine.survives_a_crash)


def is_crashed(ctx: Context) -> bool:
    """The main process has exited and others remain. A start and a rejoin pass through this state, and so may an operator in a pause."""
    starting = ctx.in_flight(StartService) or ctx.in_flight(RejoinService)
    crashed = ctx.state is ServiceState.CRASHED and not starting and not (paused(ctx) and ctx.is_holder_by_record)
    return crashed and _may_fence_again(ctx)


def must_prove_down(ctx: Context) -> bool:
    return ctx.tenure is not None and ctx.state is ServiceState.DOWN and not ctx.fenced_since_crash and not paused(ctx)


def hung_limit_s(ctx: Context) -> float:
    """How long the service may fail to respond. A leader that is working, on a long script for example, gets as long as a standby."""
    ttl_s = ctx.group.terms.ttl_s
    patience_s = ctx.group.patience_s
    if ctx.tenure is None:
        return patience_s
    return max(ttl_s, patience_s) if ctx.view.service.is_busy else ttl_s


def is_hung(ctx: Context) -> bool:
    since = ctx.view.service.since
    hung = ctx.state is ServiceState.HUNG and since is not None and observer_elapsed_s(since, ctx.now) >= hung_limit_s(ctx)
    return hung and not paused(ctx) and not _may_be_saving_the_only_copy(ctx) and _may_fence_again(ctx)


def _may_fence_again(ctx: Context) -> bool:
    """After one that failed there is a pause, as long as the own lease covers what is left."""
    return not ctx.is_live or ctx.may_try(FenceService)


def cannot_be_ended(ctx: Context) -> bool:
    """The own service answers no more, and for longer than anybody should wait no fence ends it: its storage hangs.

    Only without this lease can another member lead; the other layers keep clients away from what is left here.
    """
    last = ctx.view.outcomes.get(FenceService.stored_as)
    since = ctx.view.service.since
    if ctx.state not in (ServiceState.HUNG, ServiceState.CRASHED) or last is None or last.ok or since is None or paused(ctx):
        return False
    return observer_elapsed_s(since, last.ended) >= ctx.group.terms.ttl_s + ctx.group.patience_s


def _may_be_saving_the_only_copy(ctx: Context) -> bool:
    """A service that loses with its end what it has not saved, answers nothing while it saves, and nobody is known to have the same data.

    While it is being stopped, whoever stops it knows how long it may take.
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
    if not ctx.is_live or ctx.record is None or paused(ctx):
        return False
    if ctx.state is ServiceState.STANDBY:
        fails = bool(safeguards.cannot_lead(ctx) or ctx.view.service.unwell)
    else:
        fails = _is_not_seen_to_lead(ctx) and safeguards.took_no_writes_for_too_long(ctx)
    return fails and bool(ctx.prospects.order)


def _is_not_seen_to_lead(ctx: Context) -> bool:
    """It is on its way and does not arrive; or nobody may ask it, and it did not take writes in this epoch before."""
    return ctx.state is ServiceState.STARTING or (ctx.state is ServiceState.UNKNOWN and not safeguards.has_led(ctx))


def is_unfenced(ctx: Context) -> bool:
    leads = ctx.tenure is not None and ctx.state is ServiceState.PRIMARY and not paused(ctx)
    return leads and bool(safeguards.missing_before_promotion(ctx))


def steps_down(ctx: Context) -> bool:
    return is_unfenced(ctx) and ctx.may_try(StopService)


def paused(ctx: Context) -> bool:
    return ctx.record is not None and ctx.record.paused


def switches_over(ctx: Context) -> bool:
    """Only when the lease can be given up afterwards: the lock is held and coordination is what it was."""
    leads = ctx.is_live and ctx.state is ServiceState.PRIMARY and not ctx.view.coordination.went_back
    wanted = leads and safeguards.switchover_target(ctx) is not None
    return wanted and not must_relock(ctx) and not commits_nothing(ctx) and ctx.may_try(StopService)


def steps_aside(ctx: Context) -> bool:
    """As for a switchover: only when the lease can be given up afterwards."""
    leads = ctx.is_live and ctx.state is ServiceState.PRIMARY and not paused(ctx) and not must_relock(ctx) and not commits_nothing(ctx)
    return leads and not ctx.view.coordination.went_back and bool(safeguards.defers(ctx)) and ctx.may_try(StopService)


def restarts_in_place(ctx: Context) -> bool:
    down = ctx.is_live and ctx.state is ServiceState.DOWN and ctx.fenced_since_crash and not paused(ctx)
    return down and not safeguards.gives_up(ctx) and not awaits_positions(ctx) and not vacate_may_commit(ctx) and ctx.may_try(StartService)


def awaits_positions(ctx: Context) -> bool:
    """A replica seems to exceed max_lag by a heartbeat from before the crash. Its next one may spare clients the wait for a reload."""
    since = ctx.view.service.since
    if ctx.engine.survives_a_crash or ctx.record is None or since is None or not safeguards.fails_over_on_crash(ctx):
        return False
    lagging = (name for name, objection in ctx.prospects.objections.items() if objection.kind is Kind.LAG)
    is_early = observer_elapsed_s(since, ctx.now) < POSITIONS_PERIODS * ctx.group.renew_s
    return is_early and any(ctx.view.members[name].receiving for name in lagging)


def steps_down_at_a_call(ctx: Context) -> bool:
    """Only when the lease can be given up afterwards; a service that nobody can ask is stopped, too: a quorum cannot use it."""
    usable = ctx.state in (ServiceState.PRIMARY, ServiceState.UNKNOWN)
    leads = usable and safeguards.yields(ctx) and not must_relock(ctx) and not commits_nothing(ctx)
    return leads and ctx.may_try(StopService)


def is_force_held(ctx: Context) -> bool:
    """A quorum calls the holder unusable, it moves on, and only the hold-down keeps it in its place."""
    return ctx.is_called and ctx.hold is not None and ctx.lease_silence_s < ctx.group.terms.ttl_s / 2


# ------------------------------------------------------------------ forced out


def must_prove_over(ctx: Context) -> bool:
    """The lease was taken over this node's head: whatever the service looks like, one fence since then proves it over."""
    since = ctx.memory.owed_since
    last = ctx.view.outcomes.get(FenceService.stored_as)
    fenced = since is not None and last is not None and last.ok and observer_elapsed_s(since, last.ended) >= 0
    return bool(ctx.own_receipt_due) and not fenced and (ctx.may_be_writable or ctx.may_try(FenceService))


def may_write_receipt(ctx: Context) -> bool:
    return bool(ctx.own_receipt_due) and ctx.is_proven_over and not ctx.view.coordination.lags and ctx.may_try(WriteReceipt)


def is_not_allowed_yet(ctx: Context) -> bool:
    """The own service takes writes although the own record still waits for a predecessor: it was never promoted for that."""
    tenure = ctx.tenure
    return tenure is not None and bool(tenure.record.debts) and ctx.state is ServiceState.PRIMARY


# ------------------------------------------------------------------ the veto

REMOTE_AFTER_PERIODS = 1.0
"""Renew periods that a veto lasts before the old primary is ended from another host: the next look may lift it."""
REMOTE_AGAIN_S = 10.0
"""How long after one that succeeded, when the veto still stands."""


def must_fence_remotely(ctx: Context) -> bool:
    """Only whoever would be next does it, and only while enough voters are known to have promised the old primary nothing."""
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
    stands_by = ctx.tenure is not None and ctx.state is ServiceState.STANDBY  # safeguards say it, too: most turns need not ask them all
    return stands_by and ctx.may_try(PromoteService) and not safeguards.forbids_promotion(ctx) and not safeguards.wants_pause(ctx)


def lacks_seal(ctx: Context) -> bool:
    """Before a pause ends, of a service that its operator has stopped, too."""
    unsealed = ctx.must_stand(FenceLayer.SEAL) and ctx.is_live and not ctx.view.service.sealed and ctx.may_try(SealService)
    return unsealed and not is_its_operators(ctx) and (ctx.state is ServiceState.PRIMARY or ctx.is_suspended)


def is_its_operators(ctx: Context) -> bool:
    """The own pause is in force, and nobody wants it to end: whoever restarts the service has the leader back, if it comes back whole."""
    wish = ctx.pause_intent
    resumes = wish is not None and wish.kind is IntentKind.RESUME and not safeguards.resume_refusal(ctx)
    return ctx.is_suspended and paused(ctx) and not resumes and ctx.engine.has_data and ctx.engine.survives_a_crash


def may_unseal(ctx: Context) -> bool:
    """Once the watchdog's clock stands still: it would end what an operator starts."""
    leads = is_its_operators(ctx) and ctx.state is ServiceState.PRIMARY and ctx.view.service.sealed
    return leads and ctx.is_disarmed and ctx.may_try(UnsealService)


def must_stop_receiving(ctx: Context) -> bool:
    if ctx.state is not ServiceState.STANDBY or not ctx.may_try(StopReceiving):
        return False
    if ctx.tenure is not None:
        service = ctx.view.service
        may_be_replaying = ctx.engine.survives_a_crash and ctx.loss is not None and service.stopped_for_epoch is None and not paused(ctx)
        return service.upstream is not None or service.receiving or may_be_replaying
    return ctx.engine.has_data and ctx.is_vacancy and ctx.record is not None and ctx.view.service.stopped_for_epoch != ctx.record.epoch


def may_be_overwritten(ctx: Context) -> bool:
    """The other site may be recovered without this replica's last writes. Redis would replace them as soon as it reaches its upstream."""
    if ctx.view.standby_site is None or ctx.record is None or not ctx.engine.has_data or ctx.engine.survives_a_crash:
        return False
    is_cut_off = ctx.state is ServiceState.STANDBY and ctx.tenure is None and not ctx.view.service.receiving
    return is_cut_off and not (ctx.is_site_active and sites.is_recent(ctx.view, ctx.view.coordination.answered, ctx.now))


def must_start_anew(ctx: Context) -> bool:
    """Before there is a lease, and in a pause, the service is its operator's."""
    is_standby = ctx.state in (ServiceState.STANDBY, ServiceState.STARTING)
    wants = is_standby and bool(ctx.view.service.must_restart) and ctx.may_try(StopService)
    return wants and ctx.record is not None and not paused(ctx) and not ctx.view.coordination.went_back


def may_start(ctx: Context) -> bool:
    down = ctx.is_member and ctx.state is ServiceState.DOWN and ctx.view.service.initialised and ctx.tenure is None
    free = not paused(ctx) and not ctx.view.coordination.went_back and not ctx.own_receipt_due
    return down and free and ctx.may_try(StartService)


def must_follow(ctx: Context) -> bool:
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
    """Whether a command for the service has to end first. Following a leader that is no more gives way: it may wait for long."""
    return any(flight.command.resource is Resource.SERVICE and not _is_in_vain(ctx, flight.command) for flight in ctx.view.in_flight)


def _is_in_vain(ctx: Context, command: Command) -> bool:
    return isinstance(command, FollowLeader) and (ctx.record is None or ctx.record.holder != command.leader or ctx.is_vacancy)


def _has_a_leader(ctx: Context) -> bool:
    """Another member leads, as far as anybody can trust what is read."""
    return ctx.is_led_by_other and ctx.is_member and not ctx.is_vacancy and not ctx.view.coordination.went_back


def receives_nothing(ctx: Context) -> bool:
    last = ctx.view.outcomes.get("FollowLeader")
    waited = last is None or observer_elapsed_s(last.ended, ctx.now) >= RECEIVER_PATIENCE_S
    leads = ctx.leader is not None and ctx.leader.state is ServiceState.PRIMARY
    deaf = ctx.memory.deaf_since
    is_deaf = not ctx.view.service.receiving and deaf is not None and observer_elapsed_s(deaf, ctx.now) >= DEAF_S
    return is_deaf and waited and leads


def must_rejoin(ctx: Context) -> bool:
    cannot_start = ctx.state is ServiceState.DOWN and (not ctx.view.service.initialised or keeps_failing_to_start(ctx.view))
    ready = ctx.state is ServiceState.STANDBY or cannot_start
    differs = _has_a_leader(ctx) and ready and ctx.rejoin in (Rejoin.REWIND, Rejoin.COPY)
    return differs and not paused(ctx) and ctx.may_try(RejoinService)


def sync_names_differ(ctx: Context) -> bool:
    led = ctx.is_live and ctx.record is not None and ctx.state is ServiceState.PRIMARY
    settled = led and not ctx.is_busy(Resource.SERVICE)  # a promotion sets its own names, and knows only at its end that they are in force
    return settled and records.wanted_names(ctx) is not None and ctx.may_try(SetSyncNames)


def may_give_word(ctx: Context) -> bool:
    service = ctx.view.service
    ready = (
        ctx.never_formed
        and not ctx.view.coordination.went_back
        and ctx.is_member
        and (ctx.state is ServiceState.STANDBY or (ctx.state is ServiceState.DOWN and not service.initialised))
    )
    word = ctx.view.words.get(ctx.view.node)
    position = service.position
    if word is not None and service.receiving and word.position is not None and position is not None and word.position <= position:
        position = word.position  # it only goes on: a word that changed all the time would let nobody form the group around its upstream
    now_true = (ctx.view.incarnation, position, service.system_identifier, service.replication_id, service.took_writes)
    said = word and (word.incarnation, word.position, word.system_identifier, word.replication_id, word.took_writes)
    stale = said != now_true
    return ready and stale and ctx.may_try(AgreeToForm)
