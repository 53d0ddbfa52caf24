"""Determines whether a change of the leader has lost writes, so that a switchover can report it. Pure."""

from __future__ import annotations

from agent.decision.context import Context
from agent.decision.lease import LeaseState
from agent.decision.replication import held_replies
from agent.decision.safeguards import completed_stop
from agent.decision.view import Intent, ServiceState
from agent.toolkit.text import size_text


def at_release(ctx: Context, heir: str | None) -> int | None:
    """Return `lost_bytes` for a release. Redis is demoted only once its successor has every write, even if it is then killed."""
    stop = completed_stop(ctx)
    return 0 if stop is not None and stop.successor and heir in (None, stop.successor) else None


def at_takeover(ctx: Context) -> int | None:
    """Return `lost_bytes` for the record with which this node takes the lease."""
    record = ctx.record
    assert record is not None
    if not ctx.engine.has_data or (record.protects_commits and ctx.view.node in (record.holder, *(record.sync_set or ()))):
        return 0
    is_compared = held_replies.has_complete_standby(ctx.group, record, ctx.view.members, ctx.now)
    is_elected = record.holds_replies and is_compared and not ctx.is_holder_by_record
    if is_elected and held_replies.doubt_about_local_data(ctx.view, record, ctx.engine, ctx.now) is None:
        return 0
    if record.state is LeaseState.VACATED and (record.heir, record.lost_bytes) == (ctx.view.node, 0):
        return 0
    former = ctx.view.members.get(record.holder)
    end = record.final_position
    if former is not None and former.state is ServiceState.STANDBY and former.stopped_for_epoch == record.epoch:
        end = end or (former.position if ctx.engine.survives_a_crash else None)
    known = end or record.wrote_to
    position = ctx.view.service.position
    if known is None or position is None or known.timeline != position.timeline:
        return None
    missing_bytes = max(0, known.lsn - position.lsn)
    return missing_bytes if missing_bytes or end is not None else None


def describe(ctx: Context, intent: Intent) -> str:
    """Return what has been lost since this switchover was requested, or an empty string if nothing has."""
    record = ctx.record
    assert record is not None
    if record.lost_bytes:
        return f"at least {size_text(record.lost_bytes)} of the former primary's last writes were lost"
    # The record describes only the last takeover.
    has_skipped_takeover = record.epoch > intent.epoch + 1 and not record.protects_commits and ctx.engine.has_data
    return "the former primary's last writes may have been lost" if record.lost_bytes is None or has_skipped_takeover else ""
