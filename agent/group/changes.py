"""Change detection: separates routine progress from changes that need a new decision or an immediate heartbeat. Pure.

The decision core runs at least once a second anyway, so heartbeats, renewals and advancing positions do not wake it. They would otherwise
cause three out of four runs.
"""

from __future__ import annotations

from collections.abc import Mapping
from operator import attrgetter

from agent.coordination.reading import GroupReading
from agent.decision.lease import LeaseRecord
from agent.decision.view import PUBLISHED_SERVICE_FIELDS, LeaseView, MemberView, Replica, ServiceState, ServiceView
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.values import field_names

VOLATILE_FIELDS = frozenset(
    {
        # These advance during routine work.
        *("polled_at", "heartbeat_at", "position", "leader_wrote_to", "highest_epoch", "highest_sequence", "epoch_state"),
        *("replicas", "sightings", "replay_lag_bytes", "last_write_wall_s", "storage", "rebuild", "downtime_s"),
        *("committed_lsn", "leader_required", "outage_start_wall_s"),
        # These are reports, which can differ at every poll.
        *("sentence", "findings", "error", "last_error", "write_refusal", "archive_gap"),
        *("inventory", "endpoints", "unknown_replicas", "addresses"),
    }
)
"""The fields of `ServiceView` and `MemberView` that can wait for the next decision and heartbeat. A change of any other field cannot."""
_RENEWED_FIELDS = frozenset({"sequence", "nonce", "wrote_to", "acknowledged", "required"})

_stable_lease_fields = attrgetter(*(name for name in field_names(LeaseRecord) if name not in _RENEWED_FIELDS))
_stable_member_fields = attrgetter(*(name for name in field_names(MemberView) if name not in VOLATILE_FIELDS))
_stable_service_fields = attrgetter(*(name for name in field_names(ServiceView) if name not in VOLATILE_FIELDS))
_stable_published_fields = attrgetter(*(name for name in PUBLISHED_SERVICE_FIELDS if name not in VOLATILE_FIELDS))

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
        if _stable_member_fields(member) != _stable_member_fields(old) or _sighted(member) != _sighted(old):
            return True
    return False


def _sighted(member: MemberView) -> list[tuple[str, int]]:
    return [(sighting.node, sighting.epoch) for sighting in member.sightings]


def _timeline(view: MemberView | ServiceView) -> int | None:
    return None if view.position is None else view.position.timeline


# ------------------------------------------------------------------ the local service


def decision_inputs(service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a service observation that require a new decision when they change.

    An advancing position can wait for the next iteration. The time for which a standby has been unresponsive cannot.
    """
    replicas = (
        tuple(replica_decision_inputs(replica, service) for replica in service.replicas) if service.state is ServiceState.PRIMARY else ()
    )
    return _timeline(service), replicas, _stable_service_fields(service)


def replica_decision_inputs(replica: Replica, service: ServiceView) -> tuple[object, ...]:
    """Return the parts of a standby's state that affect its primary's decisions.

    They show whether it is connected, whether it responds, and whether it has the WAL up to where the sync setting took effect.
    """
    is_responding = replica.last_alive_at is not None and replica.last_alive_at == service.polled_at
    has_caught_up = service.sync_effective_lsn is not None and replica.flushed_lsn >= service.sync_effective_lsn
    connection = replica.name, replica.sender_pid, replica.run_id
    return connection, replica.streaming, replica.is_sync, has_caught_up, None if is_responding else service.polled_at


def urgent_heartbeat_fields(service: ServiceView) -> tuple[object, ...]:
    """Return the fields whose change must be published immediately. An advancing position can wait for the next heartbeat."""
    return _timeline(service), service.unhealthy_reason, service.write_refusal, _stable_published_fields(service)
