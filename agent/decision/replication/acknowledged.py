"""Detects a member whose data went back in time, for example because its volume was restored from a snapshot. Pure.

Holding the lease, or being in the sync set, shows what a member once had, not what it has now. So each renewal records the position up to
which commits may have been acknowledged: what the synchronous standby has flushed or, without one, what the primary has flushed. Every
eligible member had reached that position, and a crash cannot take it away. A member that is behind it has lost data.

A restart makes the commits that were still waiting visible to clients. So a leader that keeps its sync set records the end of its own WAL
before it is promoted again, and throughout a pause, in which an operator may restart it. A standby is eligible again once it has that WAL.

The position is as old as the last renewal or, in `async`, as the last failsafe request. Later writes are protected by a second test: the
last primary must not be behind a live standby.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import replace

from agent.decision.election.quorum import is_fresh, last_heartbeats
from agent.decision.engine_contract import Engine, Loss, has_durable_data
from agent.decision.lease import Acknowledged, LeaseRecord, Position
from agent.decision.replication import required
from agent.decision.view import MemberView, ServiceState, ServiceView, View
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.text import size_text


def next_position(record: LeaseRecord, service: ServiceView, engine: Engine) -> Acknowledged | None:
    """Return the acknowledged position that the leader's next renewal records."""
    position = service.position
    if service.state is not ServiceState.PRIMARY or position is None or not has_durable_data(engine):
        return record.acknowledged
    sync_standbys = () if record.paused else {*(record.sync_set or ()), *service.sync_names}
    flushed_lsns = [min((r.flushed_lsn for r in service.replicas if r.name == name), default=0) for name in sync_standbys]
    flushed_everywhere_lsn = min([position.lsn, *flushed_lsns])
    previous_lsn = 0 if record.acknowledged is None else _retained_lsn(record.acknowledged, service)
    return Acknowledged(
        record.holder,
        position.timeline,
        max(previous_lsn, flushed_everywhere_lsn) if engine.is_recoverable(flushed_everywhere_lsn) else previous_lsn,
    )


def failsafe_positions(members: Mapping[str, MemberView], renew_s: float, now: Instant) -> list[Position]:
    """Return the positions that the leader has sent to the reachable voters since its last renewal."""
    return [member.leader_wrote_to for member in members.values() if member.leader_wrote_to is not None and is_fresh(member, renew_s, now)]


def with_failsafe_writes(record: LeaseRecord, reported: list[Position], engine: Engine) -> LeaseRecord:
    """Return the record with the acknowledged position that a renewal would have stored in `async`, instead of a failsafe request."""
    previous = record.acknowledged
    if previous is None or record.sync_set is not None:
        return record
    lsns = [position.lsn for position in reported if position.timeline == previous.timeline and engine.is_recoverable(position.lsn)]
    return replace(record, acknowledged=replace(previous, lsn=max([previous.lsn, *lsns])))


def before_promotion(record: LeaseRecord, service: ServiceView) -> Acknowledged | None:
    """Return the acknowledged position, raised to everything that clients can read once this standby is promoted."""
    position = service.position
    previous = record.acknowledged
    if position is None or (previous is not None and previous.lsn >= position.lsn):
        return previous
    return Acknowledged(record.holder if previous is None else previous.node, position.timeline, position.lsn)


def has_unprotected_commits(record: LeaseRecord, service: ServiceView) -> bool:
    """Return whether the sync set may lack acknowledged commits. After the settings are corrected, it has to catch up first."""
    if service.state is not ServiceState.PRIMARY:
        return record.has_unprotected_commits
    has_caught_up = record.wrote_to is None or all(
        any(replica.name == name and replica.flushed_lsn >= record.wrote_to.lsn for replica in service.replicas)
        for name in record.sync_set or ()
    )
    return service.has_unprotected_commits or (record.has_unprotected_commits and not has_caught_up)


def lost_bytes(acknowledged: Acknowledged, primary: ServiceView) -> int:
    """Return how many bytes of the acknowledged WAL are missing from a running primary's history."""
    return acknowledged.lsn - _retained_lsn(acknowledged, primary)


def _retained_lsn(acknowledged: Acknowledged, primary: ServiceView) -> int:
    """Return the highest LSN, up to the acknowledged position, that is part of this primary's history.

    It is below the acknowledged position after an asynchronous failover, or after an operator started older data as the primary.
    """
    assert primary.position is not None
    if primary.position.timeline == acknowledged.timeline:
        return min(acknowledged.lsn, primary.position.lsn)
    forks = [branch for branch in primary.history if branch.timeline <= acknowledged.timeline]
    return min(acknowledged.lsn, forks[-1].switch_lsn if forks else 0)


def missing_bytes(member: MemberView, record: LeaseRecord) -> int:
    """Return how many bytes a member is behind the acknowledged position, or 0 if it is not behind."""
    if record.acknowledged is None or member.position is None:
        return 0
    return max(0, record.acknowledged.lsn - member.position.lsn)


def missing_wal_text(missing: int) -> str:
    return f"{size_text(missing)} of acknowledged WAL is missing"


def data_loss(view: View, record: LeaseRecord, candidates: Container[str], engine: Engine, now: Instant) -> Loss | None:
    """Return the data loss that forbids promoting the leader's standby, or None if there is none.

    Promoting outdated data would rewind the members that still have the acknowledged writes. `candidates` are the members that could be
    promoted instead. The result is final only once the standby has replayed all the WAL that it has.
    """
    service = view.service
    local_member = view.members[view.node]
    if record.acknowledged is None or service.state is not ServiceState.STANDBY or local_member.position is None:
        return None
    was_primary = record.acknowledged.node == view.node
    is_sync = record.sync_set is not None
    others = last_heartbeats(view, now)
    missing_wal_bytes = missing_bytes(local_member, record)
    standbys = [member for member in others.values() if member is not None and member.state is ServiceState.STANDBY]
    comparable_standbys = [member for member in standbys if is_sync or member.name in candidates] if was_primary else []
    standbys_ahead = [member.name for member in comparable_standbys if _is_ahead(member, local_member, record, engine)]
    cause = engine.divergence(local_member, record)
    if not cause and missing_wal_bytes > (0 if is_sync else view.group.max_lag_bytes):
        cause = missing_wal_text(missing_wal_bytes)
    if not cause and not record.protects_commits and lacks_required(local_member, record):
        cause = f"it {required.objection_text(record)}"
    if not cause and standbys_ahead:
        cause = f"{standbys_ahead[0]} has newer WAL"
    if cause:
        return Loss(
            f"the data is out of date, as after a restore from a snapshot ({cause})", is_inconclusive=service.stopped_for_epoch is None
        )
    waited_s = 0.0 if service.since is None or service.polled_at is None else observer_elapsed_s(service.since, service.polled_at)
    if was_primary and missing_wal_bytes and len(standbys) < len(others) and waited_s < view.group.restart_timeout_s:
        return Loss(f"{missing_wal_text(missing_wal_bytes)}; waiting for members that may have it", is_inconclusive=True)
    return None


def lacks_required(member: MemberView, record: LeaseRecord) -> bool:
    return member.position is not None and record.required is not None and member.position.lsn < record.required.lsn


def _is_ahead(member: MemberView, local_member: MemberView, record: LeaseRecord, engine: Engine) -> bool:
    """Return whether `member` has recoverable WAL of the group's history that the local member lacks."""
    if member.position is None or local_member.position is None or member.position.timeline < local_member.position.timeline:
        return False
    return (
        member.position.lsn > local_member.position.lsn
        and engine.is_recoverable(member.position.lsn)
        and not engine.divergence(member, record)
    )
