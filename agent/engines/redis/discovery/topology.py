"""What this node tells clients about a group's servers. Pure.

The primary is named only while this node can confirm it. A partitioned node that kept naming itself would keep the clients that ask it
first away from the new primary.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple

from agent.decision.election.quorum import FRESH_PERIODS, is_fresh
from agent.decision.view import ServiceState, View
from agent.reporting.group_status import leadership
from agent.reporting.usable_roles import usable_roles
from agent.toolkit.instant import Instant, observer_elapsed_s


class Address(NamedTuple):
    """A host and port, as clients are told them."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Layout:
    """The configured addresses of a group, by node."""

    servers: Mapping[str, Address]
    as_primary: Mapping[str, Address]
    """Where clients reach each member while it is the primary. With a VIP, they do not hang on a member's dead host."""
    other_agents: Mapping[str, Address]


@dataclass(frozen=True, slots=True)
class Topology:
    """A group at one moment. `replicas` says of each whether clients can read from it, and `sentinels` whether its agent is running."""

    primary: Address | None
    epoch: int
    replicas: Mapping[Address, bool]
    sentinels: Mapping[Address, bool]


def topology_of(view: View, layout: Layout, now: Instant) -> Topology:
    leader, epoch = leadership(view, now)
    is_confirmed = leader in layout.as_primary and _is_primary(view, leader, now)
    replicas = {address: _is_replica(view, name, leader, now) for name, address in layout.servers.items() if name != leader}
    sentinels = {address: is_fresh(view.members.get(name), view.group.renew_s, now) for name, address in layout.other_agents.items()}
    return Topology(layout.as_primary[leader] if leader is not None and is_confirmed else None, epoch or 0, replicas, sentinels)


def _is_primary(view: View, leader: str | None, now: Instant) -> bool:
    """Return whether the leader's server is the primary. While the coordinator is down, only this node's own probe shows that."""
    if leader == view.node:
        return usable_roles(view, now).leader
    member = view.members.get(leader or "")
    if member is not None and is_fresh(member, view.group.renew_s, now):
        return member.state is ServiceState.PRIMARY
    probe = view.observation
    if probe is None or probe.node != leader:
        return False
    return probe.writable is True and observer_elapsed_s(probe.probed_at, now) <= FRESH_PERIODS * view.group.renew_s


def _is_replica(view: View, name: str, leader: str | None, now: Instant) -> bool:
    if name == view.node:
        return usable_roles(view, now).replica
    member = view.members.get(name)
    if member is None or not is_fresh(member, view.group.renew_s, now) or view.group.members[name].noloadbalance:
        return False
    return member.state is ServiceState.STANDBY and member.receiving and member.upstream == leader and member.diverged is None
