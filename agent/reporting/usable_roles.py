"""Determines the roles in which a node's service can be used now, for /groups/{group}/leader, replica and sync. No I/O is done.

Load balancers route clients by it, so only a recent observation counts. `leader` requires both a service that accepts writes and a valid
lease. An overloaded primary keeps that role, because its clients have no other.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.election.quorum import FRESH_PERIODS
from agent.decision.view import ServiceState, View
from agent.reporting.group_status import lag_bytes, leadership, lease_remaining_s
from agent.toolkit.instant import Instant, observer_elapsed_s


@dataclass(frozen=True, slots=True)
class UsableRoles:
    """The usable roles.

    `lag_bytes`: data that a replica's readers cannot see yet, received or not; None if unknown. `sentence` describes the role, or why there
    is none.
    """

    leader: bool
    replica: bool
    sync: bool
    lag_bytes: int | None
    sentence: str


def usable_roles(view: View, now: Instant) -> UsableRoles:
    """Return the roles in which clients can use the local service at `now`."""
    service = view.service
    record = view.lease.record
    if service.polled_at is None or observer_elapsed_s(service.polled_at, now) > FRESH_PERIODS * view.group.renew_s:
        return _no_role("the service has not been checked recently")
    if service.state is ServiceState.PRIMARY or service.is_overloaded:
        if not lease_remaining_s(view, now):
            return _no_role("the service accepts writes, but this node has no valid lease")
        return UsableRoles(
            leader=True, replica=False, sync=False, lag_bytes=None, sentence="the service accepts writes under a valid lease"
        )
    if service.state is not ServiceState.STANDBY:
        return _no_role(f"the service is {service.state.value}")
    if (local_member := view.members.get(view.node)) is not None and local_member.diverged is not None:
        return _no_role("the service has diverged from the leader, and is kept read-only")
    leader = leadership(view, now)[0] or (None if record is None else record.holder)
    if leader is None or not view.is_source_of(leader, service.upstream) or not service.receiving:
        return _no_role("the service is a standby that is not streaming from the leader")
    if service.is_delayed:
        return _no_role("the service is a delayed standby (recovery_min_apply_delay is set)")
    if view.group.members[view.node].noloadbalance:
        return _no_role("the service is a standby that is configured with noloadbalance")
    sync = record is not None and view.node in (record.sync_set or ())
    unreceived_bytes = lag_bytes(view, view.node, leader)
    total_lag_bytes = None if unreceived_bytes is None else unreceived_bytes + (service.replay_lag_bytes or 0)
    kind = "synchronous standby" if sync else "standby"
    return UsableRoles(
        leader=False, replica=True, sync=sync, lag_bytes=total_lag_bytes, sentence=f"the service is a streaming {kind} of {leader}"
    )


def _no_role(sentence: str) -> UsableRoles:
    return UsableRoles(leader=False, replica=False, sync=False, lag_bytes=None, sentence=sentence)
