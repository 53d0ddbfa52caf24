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

_stable_lease_fields = attrgetter(
    *(field.name for field in fields(LeaseRecord) if field.name not in ("sequence", "nonce", "wrote_to", "acknowledged"))
)
"""The fields of a lease record that a renewal does not change."""

# ------------------------------------------------------------------ coordinator readings


def has_changes(previous: GroupReading | None, current: GroupReading, silence_s: float) -> bool:
    """Return whether a reading differs from the previous one by more than routine progress.

    Heartbeats, renewals and advancing positions do not count, because the decision core runs at least once a second anyway. A lease or
    heartbeat that advances after a gap of at least `silence_s` does count.
    """
    if previous is None or _votes_and_requests(previous) != _votes_and_requests(current):
        return True
    return _has_lease_changed(previous.lease, current.lease, silence_s) or _have_members_changed(
        previous.members, current.members, silence_s
    )


def is_renewal(previous: GroupReading | None, current: GroupReading | None) -> bool:
    """Return whether the lease was written between two readings. If they have no other changes, that write was a routine renewal."""
    return previous is not None and current is not None and previous.lease.entry != current.lease.entry


def _votes_and_requests(reading: GroupReading) -> tuple[object, ...]:
    return reading.votes, reading.confirmations, reading.intents, reading.receipts, reading.orders


def _has_lease_changed(previous: LeaseView, current: LeaseView, silence_s: float) -> bool:
    if (
        previous.record is None
        or current.record is None
        or previous.entry is None
        or current.entry is None
        or current.observed_lease is None
    ):
        return (previous.exists, previous.entry) != (current.exists, current.entry)
    if previous.entry.session != current.entry.session or current.entry.index < previous.entry.index:
        return True
    if previous.observed_lease is None or observer_elapsed_s(previous.observed_lease.since, current.observed_lease.since) >= silence_s:
        return True
    if previous.record is current.record:
        return False
    return _stable_lease_fields(previous.record) != _stable_lease_fields(current.record)


def _have_members_changed(previous: Mapping[str, MemberView], current: Mapping[str, MemberView], silence_s: float) -> bool:
    if previous.keys() != current.keys():
        return True
    for name, member in current.items():
        old = previous[name]
        if member is old:
            continue
        if observer_elapsed_s(old.heartbeat_at, member.heartbeat_at) >= silence_s or _timeline(old) != _timeline(member):
            return True
        if _stable_member_fields(member) != _stable_member_fields(old):
            return True
    return False


def _stable_member_fields(member: MemberView) -> tuple[object, ...]:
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
        member.replication_name,
        member.is_reloaded,
        member.logical_slots,
        member.has_duplicate_name,
        member.is_shutting_down,
        member.max_lag_bytes,
        member.consent,
        member.diverged,
        member.paused_epoch,
        member.vips,
        member.shared_settings,
        member.promised_epoch,
        member.preconditions,
        tuple((sighting.node, sighting.epoch) for sighting in member.sightings),
    )


def _timeline(member: MemberView) -> int | None:
    return None if member.position is None else member.position.timeline


# ------------------------------------------------------------------ the local service


def decision_inputs(service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a service observation that require a new decision when they change.

    An advancing position can wait for the next iteration. The time for which a standby has been unresponsive cannot.
    """
    timeline = None if service.position is None else service.position.timeline
    replicas = (
        tuple(replica_decision_inputs(replica, service) for replica in service.replicas) if service.state is ServiceState.PRIMARY else ()
    )
    return timeline, replicas, stable_service_fields(service)


def replica_decision_inputs(replica: Replica, service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a standby's state that affect its primary's decisions.

    They show whether it is connected, whether it responds, and whether it has the WAL up to where the sync setting took effect.
    """
    is_responding = replica.last_alive_at is not None and replica.last_alive_at == service.polled_at
    has_caught_up = service.sync_effective_lsn is not None and replica.flushed_lsn >= service.sync_effective_lsn
    return replica.name, replica.sender_pid, replica.streaming, replica.is_sync, has_caught_up, None if is_responding else service.polled_at


def stable_service_fields(service: ServiceView) -> tuple[object, ...]:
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
        service.impersonated,
        service.has_unprotected_commits,
        service.promoted_timelines,
        service.unhealthy_reason,
        service.restart_reason,
        service.is_busy,
        service.is_waiting_for_disk,
        service.pending_restore,
        service.is_delayed,
    )


def urgent_heartbeat_fields(service: ServiceView) -> tuple[object, ...]:
    """Return the fields whose change must be published immediately. An advancing position can wait for the next heartbeat."""
    return (
        service.state,
        service.stopped_for_epoch,
        service.upstream,
        service.receiving,
        service.history,
        service.system_identifier,
        service.position.timeline if service.position is not None else None,
        service.unhealthy_reason,
        service.write_refusal,
        service.pending_restore,
        service.is_delayed,
        service.replication_name,
    )
