"""Builds the commands of the rules. Each function takes a context in which its rule matches. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from agent.decision import conditions, records, safeguards, suspension
from agent.decision.command import (
    BootstrapGroup,
    CastVote,
    Command,
    FenceRemotely,
    FenceService,
    FinishIntent,
    FollowLeader,
    PromoteService,
    RejoinMode,
    RejoinService,
    RemoveVips,
    RenewLease,
    RequestPromises,
    RunHooks,
    SetSyncNames,
    StartService,
    StopReceiving,
    StopService,
    TakeLease,
    VacateLease,
    WriteReceipt,
)
from agent.decision.context import Context
from agent.decision.election import handover
from agent.decision.election.succession import initial_sync_names
from agent.decision.election.votes import local_vote
from agent.decision.engine_contract import RejoinStep
from agent.decision.lease import RESERVED_LSN, CountedVote, LeaseRecord, Position, Promotion
from agent.decision.operator.intents import next_finished_intent
from agent.decision.replication.divergence import EMPTY_POSITION, may_have_extra_writes
from agent.decision.routing.vips import pending_role_change
from agent.decision.view import ServiceState
from agent.decision.wording import service_name
from agent.toolkit.instant import holder_elapsed_s


def no_commands(_: Context) -> tuple[Command, ...]:
    return ()


def recreate_lease_key(ctx: Context) -> tuple[Command, ...]:
    return (BootstrapGroup(conditions.current_epoch(ctx), records.renewed_record(ctx), confirmations=()),)


def bootstrap(ctx: Context) -> tuple[Command, ...]:
    confirmations = tuple(
        CountedVote(confirmation.node, confirmation.index)
        for _, confirmation in sorted(ctx.view.confirmations.items())
        if confirmation.node in ctx.group.members
    )
    return (BootstrapGroup(0, records.first_record(ctx), confirmations),)


def release_lease(ctx: Context) -> tuple[Command, ...]:
    cause = safeguards.with_first_failure(ctx, safeguards.release_cause(ctx))
    return (VacateLease(conditions.current_epoch(ctx), records.released_record(ctx, cause)),)


def renew_lease(ctx: Context) -> tuple[Command, ...]:
    relock_entry = ctx.view.lease.entry if conditions.must_relock(ctx) else None
    return (RenewLease(conditions.current_epoch(ctx), records.renewed_record(ctx), relock_entry),)


def request_promises(ctx: Context) -> tuple[Command, ...]:
    """Build the command that requests failsafe acknowledgements from the voters.

    The request also carries what cannot be written to the lease while renewals fail: the primary's WAL position, the required position,
    and the standbys for which commits have waited longer than sync_timeout.
    """
    wrote_to = ctx.view.service.position if ctx.state is ServiceState.PRIMARY else None
    return (RequestPromises(conditions.current_epoch(ctx), wrote_to, _overdue_standbys(ctx), records.required_by_leader(ctx)),)


def _overdue_standbys(ctx: Context) -> tuple[str, ...]:
    if suspension.is_waiting(ctx):
        return suspension.standbys_out_of_reach(ctx)
    sync_wait = ctx.sync_wait
    return sync_wait.standbys if sync_wait is not None and holder_elapsed_s(sync_wait.until, ctx.now) >= 0 else ()


def take_lease(ctx: Context, cause: str, votes: tuple[CountedVote, ...]) -> tuple[Command, ...]:
    assert ctx.view.lease.entry is not None
    return (TakeLease(conditions.current_epoch(ctx), records.takeover_record(ctx, cause), ctx.view.lease.entry, votes),)


def reacquire_lease(ctx: Context) -> tuple[Command, ...]:
    return take_lease(ctx, f"{ctx.view.node} reacquired its own lease, which no other member had taken", ())


def take_free_lease(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    if ctx.was_released:
        return take_lease(ctx, _release_cause_text(ctx.record, service_name(ctx.group.engine)), ())
    if ctx.can_force_takeover:
        return take_lease(
            ctx,
            f"{len(ctx.votes_against_leader)} voters reported {ctx.record.holder} as down, and it did not step down",
            ctx.votes_against_leader,
        )
    return take_lease(
        ctx, f"the lease of {ctx.record.holder} expired, and {_voter_count_text(len(ctx.down_votes))} reported it as down", ctx.down_votes
    )


def _release_cause_text(record: LeaseRecord, service: str) -> str:
    """Return the cause that the last leader recorded when it released the lease, as a message that names that leader."""
    holder = record.holder
    if record.fence_detail is not None:
        return f"quorate killed {service} on {holder}{record.fence_detail}"
    texts_by_cause = {safeguards.CAUSE_CRASHED: f"{service} crashed on {holder}", safeguards.CAUSE_SWITCHOVER: f"switchover from {holder}"}
    return texts_by_cause.get(record.cause, f"{holder} released the lease because {record.cause}")


def _voter_count_text(count: int) -> str:
    return "1 voter" if count == 1 else f"{count} voters"


def write_receipt(ctx: Context) -> tuple[Command, ...]:
    stored_receipt = ctx.view.receipts.get(ctx.view.node)
    return (WriteReceipt(conditions.current_epoch(ctx), ctx.debts_to_confirm, 0 if stored_receipt is None else stored_receipt.index),)


def fence_remotely(ctx: Context) -> tuple[Command, ...]:
    veto = ctx.vetoes[0]
    return (FenceRemotely(conditions.current_epoch(ctx), veto.node, veto.epoch),)


def fence(cause: str, *, releases_lease: bool = False, position: Position | None = None) -> Callable[[Context], tuple[Command, ...]]:
    return lambda ctx: (
        () if ctx.in_flight(FenceService) else (FenceService(conditions.current_epoch(ctx), cause, releases_lease, position),)
    )


def fence_expired(ctx: Context) -> tuple[Command, ...]:
    was_suspended = ctx.view.fences.suspends_at(ctx.now)
    return fence(f"the lease expired, and {suspension.reason_to_kill(ctx)}" if was_suspended else "the lease expired")(ctx)


def fence_hung(ctx: Context) -> tuple[Command, ...]:
    busy = "was busy and " if ctx.view.service.is_busy else ""
    cause = f"the service {busy}did not respond for {conditions.hung_limit_s(ctx):g} s"
    return fence(cause, releases_lease=safeguards.fails_over_on_crash(ctx))(ctx)


def fence_to_release_lease(ctx: Context) -> tuple[Command, ...]:
    cause = safeguards.promotion_failure_cause(ctx) or safeguards.step_down_cause(ctx) or safeguards.inability_cause(ctx)
    releases_lease = has_outdated_data(ctx)
    return fence(cause, releases_lease=releases_lease, position=position_before_fence(ctx))(ctx)


def position_before_fence(ctx: Context) -> Position | None:
    """Return the position with which the other members are compared once the service is down, if the release depends on that."""
    has_complete_servers = ctx.record is not None and ctx.record.complete_servers is not None
    return ctx.view.service.position if has_complete_servers or has_outdated_data(ctx) else None


def has_outdated_data(ctx: Context) -> bool:
    """Return whether the local service has definitely lost data that another member has.

    The result is stored in the fence command, because a server no longer shows how much data it has once it is stopped.
    """
    return bool(ctx.outdated_data)


def stop(cause: str, *, immediate: bool = False, successor: str = "") -> Callable[[Context], tuple[Command, ...]]:
    """Return a builder for a command that stops the service.

    The command carries the highest epoch seen, because a restored coordinator shows an old one that would make the command stale.
    """

    def build(ctx: Context) -> tuple[Command, ...]:
        epoch = max(conditions.current_epoch(ctx), ctx.view.highest_epoch)
        is_routed_here = any(endpoint.epoch is not None for endpoint in ctx.view.endpoints)
        is_planned = not immediate and not ctx.view.service.unhealthy_reason
        return (StopService(epoch, cause, immediate, pauses_clients=is_routed_here and is_planned, successor=successor),)

    return build


def hand_over(ctx: Context, cause: str) -> tuple[Command, ...]:
    """Build the command for a planned step-down, which demotes the primary if the engine allows that."""
    return stop(cause, successor=safeguards.demotion_successor(ctx, cause))(ctx)


def stop_receiving(ctx: Context) -> tuple[Command, ...]:
    """Build the command that stops replication. The successor in a switchover first waits for the primary's last WAL."""
    awaits_stream_end = ctx.held_lease is None and not ctx.is_lease_free and handover.awaits_last_wal(ctx)
    return (StopReceiving(conditions.current_epoch(ctx), awaits_stream_end=awaits_stream_end),)


def promote(ctx: Context) -> tuple[Command, ...]:
    """Build the command that promotes the service to its reserved timeline.

    The service picks the next timeline after all those in `known_promotions`, so the reserved one is left out of that list.
    """
    assert ctx.held_lease is not None
    reserved = safeguards.reserved_timeline(ctx)
    known_promotions = tuple(p for p in ctx.held_lease.record.promotions if p.timeline != reserved)
    is_after_a_gap = reserved is not None and reserved > (ctx.view.service.position or EMPTY_POSITION).timeline + 1
    may_lack_promotions = is_after_a_gap or bool(ctx.held_lease.record.overrides)
    if reserved is not None and may_lack_promotions and all(p.timeline < reserved - 1 for p in known_promotions):
        # A record that replaces a lost one lacks the promotions before it.
        known_promotions = (*known_promotions, Promotion(0, "", reserved - 1, 0, RESERVED_LSN))
    return (PromoteService(ctx.held_lease.epoch, initial_sync_names(ctx), known_promotions, records.may_start_alone(ctx)),)


def start(ctx: Context) -> tuple[Command, ...]:
    """Build the command that starts the service read-only.

    The start is isolated from the WAL archive if the data may have diverged, or if an operator chose this member for its restored data.
    Such a member must not replay archived WAL before it is promoted.
    """
    last_override = ctx.record.overrides[-1] if ctx.record is not None and ctx.record.overrides else None
    position = ctx.view.service.position
    is_chosen = (
        last_override is not None
        and last_override.node == ctx.view.node
        and position is not None
        and position.timeline < last_override.timeline
    )
    is_history_unknown = ctx.held_lease is None and ctx.view.coordination.went_back
    return (StartService(conditions.current_epoch(ctx), isolated=is_chosen or is_history_unknown or ctx.may_have_diverged),)


def stop_replication(ctx: Context) -> tuple[Command, ...]:
    is_connected = ctx.view.service.upstream is not None or ctx.view.service.receiving
    return (StopReceiving(conditions.current_epoch(ctx)),) if is_connected and ctx.may_try(StopReceiving) else ()


def keep_diverged(ctx: Context) -> tuple[Command, ...]:
    """Build the commands that keep a diverged standby isolated.

    A server that was already running when it was found to have diverged may still have an upstream, and access to the WAL archive.
    """
    service = ctx.view.service
    last_start = ctx.view.outcomes.get(StartService.stored_as)
    if ctx.state is not ServiceState.STANDBY:
        return ()
    if service.upstream is not None or service.receiving:
        return stop_replication(ctx)
    is_isolated = last_start is not None and cast("StartService", last_start.command).isolated
    return () if is_isolated else (StartService(conditions.current_epoch(ctx), isolated=True),)


def follow(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    return (FollowLeader(conditions.current_epoch(ctx), ctx.record.holder),)


def rejoin(ctx: Context) -> tuple[Command, ...]:
    """Build the command that rewinds the service or copies the leader's data.

    A failed rewind is followed by a copy. A failed copy is followed by a rewind, which needs no space for a second copy of the data.
    """
    assert ctx.record is not None
    last_rejoin = ctx.view.outcomes.get(RejoinService.stored_as)
    has_rewind_failed = (
        last_rejoin is not None and not last_rejoin.ok and cast("RejoinService", last_rejoin.command).mode is RejoinMode.REWIND
    )
    mode = RejoinMode.COPY if ctx.rejoin_step is RejoinStep.COPY or has_rewind_failed else RejoinMode.REWIND
    keeps_files = not ctx.engine.survives_a_crash and ctx.leader is not None and may_have_extra_writes(ctx.view, ctx.leader)
    return (RejoinService(conditions.current_epoch(ctx), ctx.record.holder, mode, keeps_files=keeps_files),)


def set_sync_names(ctx: Context) -> tuple[Command, ...]:
    return (SetSyncNames(conditions.current_epoch(ctx), records.wanted_sync_names(ctx) or ()),)


def vote(down: bool) -> Callable[[Context], tuple[Command, ...]]:
    def commands(ctx: Context) -> tuple[Command, ...]:
        vote = local_vote(ctx)
        observation = ctx.view.observation
        return (
            CastVote(
                conditions.current_epoch(ctx), down, 0 if vote is None else vote.index, "" if observation is None else observation.sentence
            ),
        )

    return commands


def finish_intent(ctx: Context) -> tuple[Command, ...]:
    result = next_finished_intent(ctx)
    assert result is not None
    intent, outcome, sentence = result
    return (FinishIntent(conditions.current_epoch(ctx), intent.identity, intent.index, outcome, sentence),)


def remove_vips(ctx: Context) -> tuple[Command, ...]:
    return () if ctx.in_flight(RemoveVips) else (RemoveVips(conditions.current_epoch(ctx)),)


def run_hooks(ctx: Context) -> tuple[Command, ...]:
    role_change = pending_role_change(ctx)
    assert role_change is not None
    role, epoch = role_change
    return (RunHooks(epoch, role),)
