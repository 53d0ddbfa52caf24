"""Detects a member whose data went back in time, for example because its volume was restored from a snapshot. Pure.

Holding the lease, or being in the sync set, shows what a member once had, not what it has now. So each renewal records the position up to
which commits may have been acknowledged: what the synchronous standby has flushed or, without one, what the primary has flushed. Every
eligible member had reached that position, and a crash cannot take it away. A member that is behind it has lost data.

The position is as old as the last renewal. Later writes are protected by a second test: the last primary must not be behind a live standby.
"""

from __future__ import annotations

from collections.abc import Container

from agent.decision.engine_contract import Engine, Loss
from agent.decision.lease import Acknowledged, LeaseRecord
from agent.decision.quorum import last_words
from agent.decision.view import MemberView, ServiceState, ServiceView, View
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.words import size_text


def advanced(record: LeaseRecord, service: ServiceView, engine: Engine) -> Acknowledged | None:
    """Return the acknowledged position that the leader's next renewal records."""
    position = service.position
    if service.state is not ServiceState.PRIMARY or position is None or not (engine.has_data and engine.survives_a_crash):
        return record.acknowledged
    awaited = {*(record.sync_set or ()), *service.sync_names}
    flushed = [min((r.flushed_lsn for r in service.replicas if r.name == name), default=0) for name in awaited]
    reached = min([position.lsn, *flushed])
    before = 0 if record.acknowledged is None else _retained_lsn(record.acknowledged, service)
    return Acknowledged(record.holder, position.timeline, max(before, reached) if engine.is_recoverable(reached) else before)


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


def shortfall(missing: int) -> str:
    return f"{size_text(missing)} of acknowledged WAL is missing"


def loss(view: View, record: LeaseRecord, candidates: Container[str], engine: Engine, now: Instant) -> Loss | None:
    """Return the data loss that forbids promoting the leader's standby, or None if there is none.

    Promoting outdated data would rewind the members that still have the acknowledged writes. `candidates` are the members that could be
    promoted instead. The result is final only once the standby has replayed all the WAL that it has.
    """
    service = view.service
    own = view.members[view.node]
    if record.acknowledged is None or service.state is not ServiceState.STANDBY or own.position is None:
        return None
    was_primary = record.acknowledged.node == view.node
    is_sync = record.sync_set is not None
    others = last_words(view, now)
    missing = missing_bytes(own, record)
    standbys = [member for member in others.values() if member is not None and member.state is ServiceState.STANDBY]
    rivals = [member for member in standbys if is_sync or member.name in candidates] if was_primary else []
    ahead = [member.name for member in rivals if _is_ahead(member, own, record, engine)]
    cause = engine.divergence(own, record)
    if not cause and missing > (0 if is_sync else view.group.max_lag_bytes):
        cause = shortfall(missing)
    if not cause and ahead:
        cause = f"{ahead[0]} has newer WAL"
    if cause:
        return Loss(f"the data is out of date, as after a restore from a snapshot ({cause})", may_pass=service.stopped_for_epoch is None)
    waited_s = 0.0 if service.since is None or service.seen is None else observer_elapsed_s(service.since, service.seen)
    if was_primary and missing and len(standbys) < len(others) and waited_s < view.group.restart_timeout_s:
        return Loss(f"{shortfall(missing)}; waiting for members that may have it", may_pass=True)
    return None


def _is_ahead(member: MemberView, own: MemberView, record: LeaseRecord, engine: Engine) -> bool:
    """Return whether `member` has recoverable WAL of the group's history that the local member lacks."""
    if member.position is None or own.position is None or member.position.timeline < own.position.timeline:
        return False
    return member.position.lsn > own.position.lsn and engine.is_recoverable(member.position.lsn) and not engine.divergence(member, record)
