"""What this node tells clients about a group's servers. Pure.

A member is named as the primary only while this node can confirm it. A partitioned node that kept naming itself would keep the
clients that ask it first away from the new primary.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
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


@dataclass(frozen=True)
class Layout:
    """The configured addresses of a group, by node."""

    servers: Mapping[str, Address]
    as_primary: Mapping[str, Address]
    """Where clients reach each member while it is the primary. With a VIP, they do not hang on a member's dead host."""
    other_agents: Mapping[str, Address]

    @cached_property
    def fixed_address(self) -> Address | None:
        """The address that is right whichever member leads, such as a VIP."""
        first_address, *other_addresses = set(self.as_primary.values())
        return None if other_addresses else first_address


@dataclass(frozen=True, slots=True)
class Topology:
    """A group at one moment. `replicas` says of each whether clients can read from it, and `sentinels` whether its agent is running."""

    primary: Address | None
    epoch: int
    replicas: Mapping[Address, bool]
    sentinels: Mapping[Address, bool]
    candidates: frozenset[Address] = frozenset()
    """The replicas whose settings allow a promotion."""
    down_after_s: float = 0.0
    """The age at which a heartbeat no longer counts."""
    fixed_address: Address | None = None
    """The address that is right whichever member leads, such as a VIP."""
    heard_s: Mapping[Address, float] = field(default_factory=dict, compare=False)
    """The age of each server's last heartbeat."""

    @property
    def running_agents(self) -> int:
        return 1 + sum(self.sentinels.values())

    @property
    def majority(self) -> int:
        return (len(self.sentinels) + 1) // 2 + 1

    @property
    def is_cut_off(self) -> bool:
        """Whether the other agents may know a primary that this one cannot confirm."""
        return self.primary is None and self.running_agents < self.majority


def topology_of(view: View, layout: Layout, now: Instant) -> Topology:
    leader, epoch = leadership(view, now)
    is_confirmed = leader in layout.as_primary and _is_primary(view, leader, now)
    replicas = {address: _is_replica(view, name, leader, now) for name, address in layout.servers.items() if name != leader}
    sentinels = {address: is_fresh(view.members.get(name), view.group.renew_s, now) for name, address in layout.other_agents.items()}
    primary = layout.as_primary[leader] if leader is not None and is_confirmed else None
    candidacies = view.group.members
    candidates = frozenset(
        address for name, address in layout.servers.items() if candidacies[name].priority > 0 and not candidacies[name].nofailover
    )
    heard_s = {
        (layout.as_primary if name == leader else layout.servers)[name]: observer_elapsed_s(member.heartbeat_at, now)
        for name, member in view.members.items()
        if name in layout.servers
    }
    down_after_s = FRESH_PERIODS * view.group.renew_s
    return Topology(primary, epoch or 0, replicas, sentinels, candidates, down_after_s, layout.fixed_address, heard_s)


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
