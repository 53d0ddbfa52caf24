"""Keeps a failover from losing a write that only one Redis replica has. Pure.

`WAIT 1` returns as soon as any replica has the write, and nothing records which. Only the final positions of all replicas show it. By
default an election waits for them for a limited time. If `durability: sync` is written out and replies are not held, it waits without a
limit.
"""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision.election.quorum import is_fresh
from agent.decision.engine_contract import Engine, Loss
from agent.decision.group import GroupSpec
from agent.decision.lease import LeaseRecord, LeaseState, Position
from agent.decision.replication.divergence import EMPTY_POSITION
from agent.decision.replication.held_replies import Doubt
from agent.decision.view import MemberView, ServiceState, View
from agent.toolkit.instant import Instant, observer_elapsed_s


def _applies(group: GroupSpec, record: LeaseRecord) -> bool:
    return group.keeps_confirmed_writes and not record.holds_replies


def awaited_replicas(view: View, order: tuple[str, ...]) -> list[str]:
    """Return the replicas that may have writes that this candidate lacks, and have yet to report their position or take their turn."""
    record = view.lease.record
    assert record is not None
    preferred = order[: order.index(view.node)]
    return [
        name
        for name, member in view.members.items()
        if name not in (view.node, record.holder) and _was_recently_a_replica(view, member)
        if member.stopped_for_epoch != record.epoch or (name in preferred and _position(member) > _position(view.members[view.node]))
    ]


def _was_recently_a_replica(view: View, member: MemberView) -> bool:
    """Return whether the member may have been streaming until shortly before the last write of the lease."""
    candidacy = view.group.members.get(member.name)
    observed_lease = view.lease.observed_lease
    if candidacy is None or candidacy.is_in_standby_site or observed_lease is None:
        return False
    has_no_stream = member.state in (ServiceState.DOWN, ServiceState.CRASHED) or member.is_copying or member.diverged is not None
    return not has_no_stream and observer_elapsed_s(member.heartbeat_at, observed_lease.since) <= view.group.terms.ttl_s


def missing_replicas(group: GroupSpec, record: LeaseRecord, primary: str, members: Mapping[str, MemberView], now: Instant) -> Doubt | None:
    """Return the doubt, in `sync`, if a member other than `primary` cannot tell which writes it has confirmed."""
    others = (name for name in sorted(group.members) if name != primary) if _applies(group, record) else ()
    missing = [
        name for name in others if not is_fresh(members.get(name), group.renew_s, now) or members[name].state is not ServiceState.STANDBY
    ]
    return (
        Doubt(f"{' or '.join(missing)} may have confirmed writes, and is not a reachable replica (durability: sync)") if missing else None
    )


def doubt_about(
    candidate: MemberView, group: GroupSpec, record: LeaseRecord, members: Mapping[str, MemberView], engine: Engine, now: Instant
) -> Doubt | None:
    """Return why the candidate may lack a confirmed write in `sync`, or None if it has them all."""
    position = _position(candidate)
    newest = record.newest_promotion
    if not _applies(group, record) or newest is None or _has_all_of_a_demoted_primary(position, record):
        return None
    if position.timeline < newest.timeline and position.lsn < newest.switch_lsn:
        return Doubt(f"it lacks writes that {newest.node} had before its promotion (durability: sync)")
    if missing := missing_replicas(group, record, newest.node, members, now):
        return missing
    return _doubt_from([members[name] for name in sorted(group.members) if name != newest.node], position, record, engine)


def must_report_again(name: str, upstream: str | None, group: GroupSpec, record: LeaseRecord) -> bool:
    """Return whether this replica must report its final position to a leader that has taken the lease by force, in `sync`.

    The former primary is still running after such an election. A replica that has not seen the takeover may follow it again meanwhile.
    """
    newest = record.newest_promotion
    if not _applies(group, record) or newest is None or newest.node == record.holder:
        return False
    is_forced = any(epoch >= newest.epoch for epoch in record.forced_epochs)
    return is_forced and name not in (newest.node, record.holder) and upstream != record.holder


def unchecked_loss(view: View, record: LeaseRecord, now: Instant) -> Loss | None:
    """Return a possible loss if the local Redis has restarted, and cannot be compared with every replica as `sync` requires."""
    was_elected = view.service.stopped_for_epoch is not None and record.lost_bytes == 0
    newest = record.newest_promotion
    has_led = newest is not None and newest.node == view.node
    if not has_led or was_elected or view.service.state is not ServiceState.STANDBY:
        return None
    doubt = missing_replicas(view.group, record, view.node, view.members, now)
    return None if doubt is None else Loss(f"Redis has restarted, and {doubt.sentence}", is_inconclusive=True)


def loss_since_election(view: View, record: LeaseRecord, engine: Engine, now: Instant) -> Loss | None:
    """Return why this leader may lack a write that a replica has confirmed since a forced takeover, or None if it has them all."""
    group = view.group
    upstreams = {name: member.upstream for name, member in view.members.items()}
    names = [name for name in sorted(group.members) if must_report_again(name, upstreams.get(name), group, record)]
    if not names or view.service.state is not ServiceState.STANDBY:
        return None
    if absent := [name for name in names if not is_fresh(view.members.get(name), group.renew_s, now)]:
        return Loss(f"waiting for the final position of {', '.join(absent)}", is_inconclusive=True)
    doubt = _doubt_from([view.members[name] for name in names], view.service.position or EMPTY_POSITION, record, engine)
    return None if doubt is None else Loss(doubt.sentence, is_inconclusive=doubt.is_brief)


def _doubt_from(replicas: list[MemberView], position: Position, record: LeaseRecord, engine: Engine) -> Doubt | None:
    if unreported := [replica.name for replica in replicas if replica.stopped_for_epoch != record.epoch]:
        return Doubt(f"waiting for the final position of {', '.join(unreported)}", is_brief=True)
    ahead = [m.name for m in replicas if _position(m) > position and m.diverged is None and not engine.divergence(m, record)]
    return Doubt(f"{ahead[0]} has later writes, which it may have confirmed (durability: sync)") if ahead else None


def _has_all_of_a_demoted_primary(position: Position, record: LeaseRecord) -> bool:
    end = record.final_position
    return record.state is LeaseState.VACATED and record.lost_bytes == 0 and end is not None and position >= end


def _position(member: MemberView) -> Position:
    return member.position or EMPTY_POSITION
