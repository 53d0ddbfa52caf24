"""Decides who may end a pause, and when that is refused. Pure."""

from __future__ import annotations

from agent.decision.context import Context
from agent.decision.election.quorum import is_fresh
from agent.decision.view import IntentKind, ServiceState


def is_resuming(ctx: Context) -> bool:
    """Return whether a resume is requested, and will not be refused."""
    return _is_requested(ctx) and not resume_refusal(ctx)


def is_resuming_as_paused_leader(ctx: Context) -> bool:
    """Return whether a resume is requested and this node is the paused leader.

    If it has lost track of its lease, it may reacquire it in spite of the pause, because no other node can end that pause.
    """
    return ctx.is_holder_by_record and _is_requested(ctx)


def _is_requested(ctx: Context) -> bool:
    request = ctx.pause_intent
    return request is not None and request.kind is IntentKind.RESUME


def resume_refusal(ctx: Context) -> str:
    """Return why ending the pause would undo an operator's restore, or an empty string if it would not."""
    record = ctx.record
    service = ctx.view.service
    if record is None or not record.paused:
        return ""
    for name, member in sorted(ctx.view.members.items()):
        if member.pending_restore and is_fresh(member, ctx.group.renew_s, ctx.now):
            return f"Resuming would undo the restore on {name}: {member.pending_restore}"
    if record.acknowledged is None or service.position is None or service.state is ServiceState.PRIMARY:
        return ""
    timeline = service.position.timeline
    if timeline <= record.acknowledged.timeline or any(promotion.timeline == timeline for promotion in record.promotions):
        return ""
    return (
        f"Resuming would discard the restored data on {ctx.view.node}: it is on timeline {timeline}, which the group has never used."
        f" To keep it, run `quorate recover {ctx.group.name} --to {ctx.view.node} --restored`"
    )
