"""Builds the commands of the rules. Each function takes a context in which its rule matches. Pure."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from agent.decision import conditions, records, safeguards
from agent.decision.command import (
    AskPromises,
    CastVote,
    Command,
    DropVips,
    FenceRemotely,
    FenceService,
    FinishIntent,
    FollowLeader,
    FormGroup,
    PromoteService,
    RejoinMode,
    RejoinService,
    RenewLease,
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
from agent.decision.divergence import may_have_extra_writes
from agent.decision.engine_contract import Rejoin
from agent.decision.intents import finished
from agent.decision.lease import RESERVED, CountedVote, LeaseRecord, Position, Promotion
from agent.decision.succession import first_sync_names
from agent.decision.view import ServiceState
from agent.decision.vips import occasion
from agent.decision.votes import own_vote
from agent.decision.wording import service_name
from agent.toolkit.instant import holder_elapsed_s


def nothing(_: Context) -> tuple[Command, ...]:
    return ()


def recreate(ctx: Context) -> tuple[Command, ...]:
    return (FormGroup(conditions.epoch(ctx), records.renewed_record(ctx), words=()),)


def form(ctx: Context) -> tuple[Command, ...]:
    words = tuple(CountedVote(w.node, w.index) for _, w in sorted(ctx.view.words.items()) if w.node in ctx.group.members)
    return (FormGroup(0, records.first_record(ctx), words),)


def vacate(ctx: Context) -> tuple[Command, ...]:
    return (VacateLease(conditions.epoch(ctx), records.vacated_record(ctx, safeguards.gives_up(ctx))),)


def renew(ctx: Context) -> tuple[Command, ...]:
    relock_over = ctx.view.lease.entry if conditions.must_relock(ctx) else None
    return (RenewLease(conditions.epoch(ctx), records.renewed_record(ctx), relock_over),)


def ask_promises(ctx: Context) -> tuple[Command, ...]:
    """Build a failsafe request that carries what no renewal can record now.

    That is the primary's position, and the standbys that its commits have waited for beyond sync_timeout.
    """
    wait = ctx.sync_wait
    awaits = wait.standbys if wait is not None and holder_elapsed_s(wait.until, ctx.now) >= 0 else ()
    wrote_to = ctx.view.service.position if ctx.state is ServiceState.PRIMARY else None
    return (AskPromises(conditions.epoch(ctx), wrote_to, awaits),)


def take(ctx: Context, cause: str, votes: tuple[CountedVote, ...]) -> tuple[Command, ...]:
    assert ctx.view.lease.entry is not None
    return (TakeLease(conditions.epoch(ctx), records.taken_record(ctx, cause), ctx.view.lease.entry, votes),)


def retake(ctx: Context) -> tuple[Command, ...]:
    return take(ctx, f"{ctx.view.node} reacquired its own lease, which no other member had taken", ())


def take_vacancy(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    if ctx.was_given_up:
        return take(ctx, _why_released(ctx.record, service_name(ctx.group.engine)), ())
    if ctx.is_forceable:
        return take(ctx, f"{len(ctx.calls)} voters reported {ctx.record.holder} as down, and it did not step down", ctx.calls)
    return take(ctx, f"the lease of {ctx.record.holder} expired, and {_voters(len(ctx.votes))} reported it as down", ctx.votes)


def _why_released(record: LeaseRecord, service: str) -> str:
    """Return the cause that the last leader recorded when it released the lease, as a message that names that leader."""
    holder = record.holder
    if record.fence_detail is not None:
        return f"quorate killed {service} on {holder}{record.fence_detail}"
    known = {safeguards.CRASHED: f"{service} crashed on {holder}", safeguards.SWITCHOVER: f"switchover from {holder}"}
    return known.get(record.cause, f"{holder} released the lease because {record.cause}")


def _voters(count: int) -> str:
    return "1 voter" if count == 1 else f"{count} voters"


def write_receipt(ctx: Context) -> tuple[Command, ...]:
    written = ctx.view.receipts.get(ctx.view.node)
    return (WriteReceipt(conditions.epoch(ctx), ctx.own_receipt_due, 0 if written is None else written.index),)


def fence_remotely(ctx: Context) -> tuple[Command, ...]:
    veto = ctx.vetoes[0]
    return (FenceRemotely(conditions.epoch(ctx), veto.node, veto.epoch),)


def fence(cause: str, *, hands_over: bool = False, position: Position | None = None) -> Callable[[Context], tuple[Command, ...]]:
    return lambda ctx: () if ctx.in_flight(FenceService) else (FenceService(conditions.epoch(ctx), cause, hands_over, position),)


def fence_hung(ctx: Context) -> tuple[Command, ...]:
    busy = "was busy and " if ctx.view.service.is_busy else ""
    cause = f"the service {busy}did not respond for {conditions.hung_limit_s(ctx):g} s"
    return fence(cause, hands_over=safeguards.fails_over_on_crash(ctx))(ctx)


def fence_for_another(ctx: Context) -> tuple[Command, ...]:
    cause = safeguards.cannot_lead(ctx) or safeguards.defers(ctx)
    hands_over = is_outdated(ctx)
    return fence(cause, hands_over=hands_over, position=ctx.view.service.position if hands_over else None)(ctx)


def is_outdated(ctx: Context) -> bool:
    """Return whether the local service has definitely lost data that another member has.

    A stopped server does not show how much data it has, so the fence command carries this result.
    """
    return ctx.loss is not None and not ctx.loss.may_pass


def stop(cause: str, *, hurry: bool = False) -> Callable[[Context], tuple[Command, ...]]:
    """Return a builder for a command that stops the service.

    The command carries the highest epoch seen, because a restored coordinator shows an old one that would make the command stale.
    """
    return lambda ctx: (StopService(max(conditions.epoch(ctx), ctx.view.highest_epoch), cause, hurry),)


def promote(ctx: Context) -> tuple[Command, ...]:
    """Build the command that promotes the service to its reserved timeline.

    The service picks the next timeline after all those in `known_promotions`, so the reserved one is left out of that list.
    """
    assert ctx.tenure is not None
    reserved = safeguards.reserved_timeline(ctx)
    known = tuple(p for p in ctx.tenure.record.promotions if p.timeline != reserved)
    if reserved is not None and ctx.tenure.record.overrides and all(p.timeline < reserved - 1 for p in known):
        known = (*known, Promotion(0, "", reserved - 1, 0, RESERVED))  # a recovered record may lack the promotions before it
    return (PromoteService(ctx.tenure.epoch, first_sync_names(ctx), known),)


def start(ctx: Context) -> tuple[Command, ...]:
    """Build the command that starts the service read-only.

    The start is isolated from the WAL archive if the data may have diverged, or if an operator chose this member for its restored data.
    Such a member must not replay archived WAL before it is promoted.
    """
    last = ctx.record.overrides[-1] if ctx.record is not None and ctx.record.overrides else None
    position = ctx.view.service.position
    is_chosen = last is not None and last.node == ctx.view.node and position is not None and position.timeline < last.timeline
    return (StartService(conditions.epoch(ctx), isolated=is_chosen or ctx.may_have_diverged),)


def disconnect(ctx: Context) -> tuple[Command, ...]:
    is_connected = ctx.view.service.upstream is not None or ctx.view.service.receiving
    return (StopReceiving(conditions.epoch(ctx)),) if is_connected and ctx.may_try(StopReceiving) else ()


def keep_diverged(ctx: Context) -> tuple[Command, ...]:
    """Build the commands that keep a diverged standby isolated.

    A server that was already running when it was found to have diverged may still have an upstream, and access to the WAL archive.
    """
    service = ctx.view.service
    last = ctx.view.outcomes.get(StartService.stored_as)
    if ctx.state is not ServiceState.STANDBY:
        return ()
    if service.upstream is not None or service.receiving:
        return disconnect(ctx)
    is_isolated = last is not None and cast("StartService", last.command).isolated
    return () if is_isolated else (StartService(conditions.epoch(ctx), isolated=True),)


def follow(ctx: Context) -> tuple[Command, ...]:
    assert ctx.record is not None
    return (FollowLeader(conditions.epoch(ctx), ctx.record.holder),)


def rejoin(ctx: Context) -> tuple[Command, ...]:
    """Build the command that rewinds the service or copies the leader's data.

    A failed rewind is followed by a copy. A failed copy is followed by a rewind, which needs no space for a second copy of the data.
    """
    assert ctx.record is not None
    last = ctx.view.outcomes.get(RejoinService.stored_as)
    rewound_in_vain = last is not None and not last.ok and cast("RejoinService", last.command).mode is RejoinMode.REWIND
    mode = RejoinMode.COPY if ctx.rejoin is Rejoin.COPY or rewound_in_vain else RejoinMode.REWIND
    keeps_files = not ctx.engine.survives_a_crash and ctx.leader is not None and may_have_extra_writes(ctx.view, ctx.leader)
    return (RejoinService(conditions.epoch(ctx), ctx.record.holder, mode, keeps_files=keeps_files),)


def set_sync_names(ctx: Context) -> tuple[Command, ...]:
    return (SetSyncNames(conditions.epoch(ctx), records.wanted_names(ctx) or ()),)


def vote(down: bool) -> Callable[[Context], tuple[Command, ...]]:
    def commands(ctx: Context) -> tuple[Command, ...]:
        vote = own_vote(ctx)
        seen = ctx.view.observation
        return (CastVote(conditions.epoch(ctx), down, 0 if vote is None else vote.index, "" if seen is None else seen.sentence),)

    return commands


def finish(ctx: Context) -> tuple[Command, ...]:
    ended = finished(ctx)
    assert ended is not None
    intent, outcome, sentence = ended
    return (FinishIntent(conditions.epoch(ctx), intent.identity, intent.index, outcome, sentence),)


def drop_vips(ctx: Context) -> tuple[Command, ...]:
    return () if ctx.in_flight(DropVips) else (DropVips(conditions.epoch(ctx)),)


def run_hooks(ctx: Context) -> tuple[Command, ...]:
    wanted = occasion(ctx)
    assert wanted is not None
    role, epoch = wanted
    return (RunHooks(epoch, role),)
