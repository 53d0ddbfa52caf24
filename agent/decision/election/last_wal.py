"""Lets a new Postgres leader fetch the WAL that only another standby has. Pure.

After a crash in `sync`, a standby outside the sync set may be ahead of the one that is elected. It would need a rewind, and the new primary
would have no synchronous standby meanwhile. That WAL contains no acknowledged commit, so it is safe to promote with it or without it.
"""

from __future__ import annotations

from agent.decision.command import Command, FetchWal
from agent.decision.context import Context
from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import has_durable_data
from agent.decision.view import ServiceState


def fetch(ctx: Context) -> tuple[Command, ...]:
    """Build the command that fetches WAL from the standby that is furthest ahead. There is at most one attempt in each epoch.

    The last primary is never the source, because its data may have been restored to an earlier state, and continued from there.
    """
    assert ctx.held_lease is not None
    record = ctx.held_lease.record
    last = ctx.view.outcomes.get(FetchWal.stored_as)
    acknowledged = record.acknowledged
    local = ctx.view.service
    if record.sync_set is None or not has_durable_data(ctx.engine) or (last is not None and last.command.epoch == record.epoch):
        return ()
    if acknowledged is None or acknowledged.node == ctx.view.node or local.position is None or ctx.pending_override(record) is not None:
        return ()
    ahead = [
        (member.position.lsn, name)
        for name, member in ctx.view.members.items()
        if name in ctx.group.members and name != acknowledged.node and is_fresh(member, ctx.group.renew_s, ctx.now)
        if member.state is ServiceState.STANDBY and member.diverged is None and not ctx.engine.divergence(member, record)
        if member.position is not None and member.position.timeline == local.position.timeline == acknowledged.timeline
        if member.position.lsn > local.position.lsn and member.history[-1:] == local.history[-1:]
    ]
    if not ahead:
        return ()
    lsn, source = max(ahead)
    return (FetchWal(record.epoch, source, lsn),)
