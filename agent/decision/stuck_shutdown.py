"""Ends a shutdown of the local server that the agent is not carrying out. Pure.

A smart shutdown of Postgres refuses new clients for as long as an old one stays connected. Other shutdowns can wait for the archiver, a WAL
sender or a Redis replica. Once the server is down, the usual rules start it again or fail over.
"""

from __future__ import annotations

from agent.decision.command import FenceService, StopService
from agent.decision.context import Context
from agent.decision.election.quorum import unreachable_members
from agent.decision.lease import LeaseRecord
from agent.decision.resume import is_resuming
from agent.decision.view import IntentKind
from agent.toolkit.instant import observer_elapsed_s

GRACE_S = 3.0
"""How long a shutdown may take by itself. The rest of `quorum.patience` is left for the stop and a restart."""
CAUSE = f"a shutdown that quorate had not requested did not end within {GRACE_S:g} s"


def is_overdue(ctx: Context) -> bool:
    """Return whether the shutdown has lasted too long. It is the operator's in a pause, in a restore, and while the lease is unknown."""
    since = ctx.memory.stopping_since
    if since is None or observer_elapsed_s(since, ctx.now) < GRACE_S or ctx.view.service.pending_restore:
        return False
    return (ctx.record is not None or delays_the_bootstrap(ctx)) and not is_left_to_the_operator(ctx)


def delays_the_bootstrap(ctx: Context) -> bool:
    """Return whether the group has never had a lease, although all agents are there. Until then, the server is the operator's."""
    return ctx.needs_bootstrap and not unreachable_members(ctx.view, ctx.now)


def is_left_to_the_operator(ctx: Context) -> bool:
    """If the coordinator has lost data, a pause may be unknown."""
    return (ctx.record is not None and ctx.record.paused and not delays_a_resume(ctx)) or ctx.view.coordination.went_back


def delays_a_resume(ctx: Context) -> bool:
    """Return whether the paused leader must reacquire its lease for a resume, which it cannot do while its server shuts down."""
    return ctx.held_lease is None and ctx.is_holder_by_record and is_resuming(ctx)


def must_stop(ctx: Context) -> bool:
    return is_overdue(ctx) and not _needs_a_kill(ctx) and ctx.may_try(StopService)


def must_kill(ctx: Context) -> bool:
    return is_overdue(ctx) and _needs_a_kill(ctx) and ctx.may_try(FenceService)


def _needs_a_kill(ctx: Context) -> bool:
    """A Redis is never killed for this, because its stop fails only if it has the only copy of its data."""
    return ctx.engine.survives_a_crash and (may_expose_commits(ctx) or has_stop_failed(ctx))


def may_expose_commits(ctx: Context) -> bool:
    """Return whether a clean stop could show a client a commit that the next primary lacks.

    A fast shutdown ends the sessions one by one, and a commit that waits for a standby becomes visible when its session ends. If commits
    do not wait, only a clean stop shows how far the old sessions have written.
    """
    held_lease = ctx.held_lease
    return held_lease is not None and any(map(_has_a_complete_standby, (held_lease.record, *(a.record for a in held_lease.attempts))))


def _has_a_complete_standby(record: LeaseRecord) -> bool:
    return bool(record.sync_set) and record.protects_commits


def has_stop_failed(ctx: Context) -> bool:
    since = ctx.memory.stopping_since
    last_stop = ctx.view.outcomes.get(StopService.stored_as)
    return since is not None and last_stop is not None and not last_stop.ok and observer_elapsed_s(since, last_stop.ended_at) >= 0


def delays_restart_timeout(ctx: Context) -> bool:
    """Return whether `restart_timeout` has yet to begin, because the primary's old sessions may still commit.

    It would otherwise cut the stop short, and lose those commits in `async`.
    """
    return ctx.view.service.is_stopping and ctx.memory.unwritable_since is None and ctx.view.intent(IntentKind.SWITCHOVER) is None


def prefers_a_restart(ctx: Context, stop: StopService | None) -> bool:
    """Return whether `stop` has finished the shutdown of a primary whose last writes no standby is known to have."""
    return stop is not None and stop.cause == CAUSE and ctx.record is not None and not _has_a_complete_standby(ctx.record)
