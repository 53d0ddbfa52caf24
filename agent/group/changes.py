"""Change detection: separates routine progress from changes that need a new decision or an immediate heartbeat. Pure.

The decision core runs at least once a second anyway, so heartbeats, renewals and advancing positions do not wake it. They would otherwise
cause three out of four runs.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import fields
from operator import attrgetter

from agent.coordination.reading import GroupReading
from agent.decision.lease import LeaseRecord
from agent.decision.view import LeaseView, MemberView, Replica, ServiceState, ServiceView
from agent.toolkit.instant import observer_elapsed_s

_terms = attrgetter(*(field.name for field in fields(LeaseRecord) if field.name not in ("sequence", "nonce", "wrote_to", "acknowledged")))
"""The fields of a lease record that a renewal does not change."""

# ------------------------------------------------------------------ coordinator readings


def tells_news(before: GroupReading | None, now: GroupReading, silence_s: float) -> bool:
    """Return whether a reading differs from the previous one by more than routine progress.

    Heartbeats, renewals and advancing positions do not count, because the decision core runs at least once a second anyway. A lease or
    heartbeat that advances after a gap of at least `silence_s` does count.
    """
    if before is None or _said(before) != _said(now):
        return True
    return _lease_news(before.lease, now.lease, silence_s) or _member_news(before.members, now.members, silence_s)


def _said(reading: GroupReading) -> tuple[object, ...]:
    return reading.votes, reading.words, reading.intents, reading.receipts, reading.orders


def _lease_news(before: LeaseView, now: LeaseView, silence_s: float) -> bool:
    if before.record is None or now.record is None or before.entry is None or now.entry is None or now.sight is None:
        return (before.exists, before.entry) != (now.exists, now.entry)
    if before.entry.session != now.entry.session or now.entry.index < before.entry.index:
        return True
    if before.sight is None or observer_elapsed_s(before.sight.since, now.sight.since) >= silence_s:
        return True
    if before.record is now.record:
        return False
    return _terms(before.record) != _terms(now.record)


def _member_news(before: Mapping[str, MemberView], now: Mapping[str, MemberView], silence_s: float) -> bool:
    if before.keys() != now.keys():
        return True
    for name, member in now.items():
        old = before[name]
        if member is old:
            continue
        if observer_elapsed_s(old.moved, member.moved) >= silence_s or _timeline(old) != _timeline(member):
            return True
        if _standing(member) != _standing(old):
            return True
    return False


def _standing(member: MemberView) -> tuple[object, ...]:
    """Return the fields of a member that do not change during routine progress."""
    return (
        member.incarnation,
        member.state,
        member.history,
        member.stopped_for_epoch,
        member.upstream,
        member.receiving,
        member.system_identifier,
        member.problem,
        member.streams_as,
        member.is_reloaded,
        member.is_double,
        member.is_shutting_down,
        member.max_lag_bytes,
        member.consent,
        member.diverged,
        member.paused_epoch,
        member.routes,
        member.shared,
        member.promised_epoch,
        tuple((witness.node, witness.epoch) for witness in member.witnessed),
    )


def _timeline(member: MemberView) -> int | None:
    return None if member.position is None else member.position.timeline


# ------------------------------------------------------------------ the local service


def what_matters(service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a service observation that require a new decision when they change.

    An advancing position can wait for the next iteration. The time for which a standby has been unresponsive cannot.
    """
    timeline = None if service.position is None else service.position.timeline
    replicas = tuple(replica_news(r, service) for r in service.replicas) if service.state is ServiceState.PRIMARY else ()
    return timeline, replicas, standing_facts(service)


def replica_news(replica: Replica, service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a standby's state that affect its primary's decisions.

    They show whether it is connected, whether it responds, and whether it has the WAL up to where the sync setting took effect.
    """
    answers = replica.heard is not None and replica.heard == service.seen
    has_it = service.sync_effective_lsn is not None and replica.flushed_lsn >= service.sync_effective_lsn
    return replica.name, replica.sender, replica.streaming, replica.is_sync, has_it, None if answers else service.seen


def standing_facts(service: ServiceView) -> tuple[object, ...]:
    """Return the fields of a service that do not change during routine progress."""
    return (
        service.state,
        service.since,
        service.initialised,
        service.history,
        service.system_identifier,
        service.upstream,
        service.receiving,
        service.stopped_for_epoch,
        service.sealed,
        service.sync_names,
        service.sync_effective_lsn,
        service.own_timelines,
        service.unwell,
        service.must_restart,
        service.is_busy,
        service.pending_restore,
        service.replays_late,
    )


def is_told_at_once(service: ServiceView) -> tuple[object, ...]:
    """Return the fields whose change must be published immediately. An advancing position can wait for the next heartbeat."""
    return (
        service.state,
        service.stopped_for_epoch,
        service.upstream,
        service.receiving,
        service.history,
        service.system_identifier,
        service.position.timeline if service.position is not None else None,
        service.unwell,
        service.refuses_writes,
        service.pending_restore,
        service.replays_late,
        service.streams_as,
    )
