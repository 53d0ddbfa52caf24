"""Keeps an election from losing a write that only one Redis replica has. Pure.

`WAIT 1` returns as soon as any replica has the write, and nothing records which. Only the final positions of all replicas show it.
"""

from __future__ import annotations

from agent.decision.context import Context
from agent.decision.replication.divergence import EMPTY_POSITION
from agent.decision.view import MemberView, ServiceState
from agent.toolkit.instant import observer_elapsed_s


def awaited_replicas(ctx: Context) -> list[str]:
    """Return the replicas that may have writes that this candidate lacks, and have yet to report their position or take their turn."""
    assert ctx.record is not None
    order = ctx.ranking.order
    preferred = order[: order.index(ctx.view.node)]
    position = ctx.view.service.position or EMPTY_POSITION
    return [
        name
        for name, member in ctx.view.members.items()
        if name not in (ctx.view.node, ctx.record.holder) and _may_have_confirmed_writes(ctx, member)
        if member.stopped_for_epoch != ctx.record.epoch or (name in preferred and (member.position or EMPTY_POSITION) > position)
    ]


def _may_have_confirmed_writes(ctx: Context, member: MemberView) -> bool:
    """Return whether the member was a running replica until shortly before the last write of the lease, for all that is known."""
    candidacy = ctx.group.members.get(member.name)
    observed_lease = ctx.view.lease.observed_lease
    if candidacy is None or candidacy.is_in_standby_site or observed_lease is None:
        return False
    has_no_stream = member.state in (ServiceState.DOWN, ServiceState.CRASHED) or member.is_copying or member.diverged is not None
    return not has_no_stream and observer_elapsed_s(member.heartbeat_at, observed_lease.since) <= ctx.group.terms.ttl_s
