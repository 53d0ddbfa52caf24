"""The part of a failover group's configuration that the rules can see."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import cached_property

from agent.decision.command import HookRole
from agent.decision.lease import Terms


class Durability(StrEnum):
    """The replication mode, which determines the standbys that a commit waits for."""

    ASYNC = "async"
    SYNC = "sync"
    QUORUM = "quorum"


class OnCrash(StrEnum):
    """The leader's reaction when only its service has crashed."""

    FAILOVER = "failover"
    RESTART = "restart"


class FenceLayer(StrEnum):
    """A fencing mechanism that enforces the lease without a running agent."""

    SEAL = "seal"
    KERNEL = "kernel"
    WATCHDOG = "watchdog"


class SyncStandby(StrEnum):
    """The site that is preferred for the synchronous standby, relative to the leader's."""

    SAME_SITE = "same_site"
    OTHER_SITE = "other_site"


@dataclass(frozen=True, slots=True)
class Sites:
    """The sites of a group. `of` maps each member and witness to its site."""

    of: Mapping[str, str]
    sync_standby: SyncStandby = SyncStandby.SAME_SITE
    failover_delay_s: float = 0.0
    active: str | None = None
    """If each of two sites has its own coordinator, the site whose coordinator has the lease. None if all sites share one."""
    first: str | None = None
    """The site that is active until the group moves for the first time."""

    def nodes_in(self, site: str | None) -> tuple[str, ...]:
        return tuple(sorted(node for node, node_site in self.of.items() if node_site == site))


@dataclass(frozen=True, slots=True)
class Candidacy:
    """The roles that a member may have. With priority 0 or `nofailover` it is never promoted."""

    priority: int = 100
    nofailover: bool = False
    nosync: bool = False
    noloadbalance: bool = False
    is_in_standby_site: bool = False

    @property
    def may_lead(self) -> bool:
        return self.priority > 0 and not self.nofailover and not self.is_in_standby_site

    @property
    def may_be_synchronous(self) -> bool:
        """Return whether this member may be chosen as the synchronous standby, which is also the failover candidate."""
        return self.may_lead and not self.nosync


def rules_out_sync(members: Iterable[Candidacy]) -> bool:
    """Return whether some leader has failover candidates, and all of them have `nosync`. In `sync`, it would have no failover."""
    candidates = [candidacy for candidacy in members if candidacy.may_lead]
    return len(candidates) > 1 and sum(candidacy.may_be_synchronous for candidacy in candidates) < 2


@dataclass(frozen=True)
class GroupSpec:
    """One failover group as configured on this node."""

    name: str
    engine: str
    members: Mapping[str, Candidacy]
    witnesses: tuple[str, ...]
    terms: Terms
    renew_s: float
    patience_s: float
    durability: Durability
    max_lag_bytes: int
    on_crash: OnCrash
    restart_timeout_s: float
    sync_timeout_s: float
    cooldown_s: float
    required_fences: frozenset[FenceLayer]
    failsafe: bool = False
    """Whether failsafe mode is available: it is enabled, and the agents can authenticate each other."""
    failsafe_absence: str = ""
    """Why failsafe mode is unavailable, as a message for operators."""

    hooks: frozenset[HookRole] = frozenset()
    """The role changes for which hooks are configured."""
    forced_takeovers: int = 3
    """The limit of forced takeovers within an hour. After that there are none until an operator resumes the group."""
    preempt_after_s: float | None = None
    """How long a member with a higher priority must have been eligible before the leader steps down for it. None disables preemption."""
    remote_fence: bool = False
    """Whether a former primary that still accepts writes can be fenced from another host."""
    holds_diverged: bool = False
    """Whether a member with writes that the leader lacks is always kept for the operator, instead of only after a forced promotion."""
    is_strict: bool = False
    """Whether commits always need a standby (`sync_timeout: never`). After `sync_timeout_s`, an unresponsive one can only be replaced."""
    dns_ttl_s: float = 0.0
    """The longest TTL of the DNS records that point to the leader."""
    sites: Sites | None = None
    keeps_confirmed_writes: bool = False
    """Whether `durability: sync` is written out for Redis. While replies are not held, a failover then keeps what WAIT has confirmed."""
    holds_lost_writes: bool = False
    """Whether a member with writes that the leader lacks is kept, unless the lease record proves that none of them was acknowledged."""

    @cached_property
    def shared_settings(self) -> str:
        """Return a summary of the settings that all members must agree on: the engine, the durability and the voters.

        The default of Redis counts as `async`. The lease record says whether replies are held, and every agent obeys that.
        """
        voters_digest = hashlib.blake2s(",".join(self.voters).encode(), digest_size=4).hexdigest()
        redis_durability = Durability.SYNC if self.keeps_confirmed_writes else Durability.ASYNC
        durability = redis_durability if self.engine == "redis" else self.durability
        return f"{self.engine}/{durability.value}/{len(self.voters)} voters/{voters_digest}"

    @cached_property
    def nodes(self) -> tuple[str, ...]:
        """The members and witnesses, sorted."""
        return tuple(sorted({*self.members, *self.witnesses}))

    @cached_property
    def voters(self) -> tuple[str, ...]:
        """The nodes that vote, sorted. Those of a standby site do not."""
        return tuple(node for node in self.nodes if self.active_site in (None, self.site_of(node)))

    @property
    def active_site(self) -> str | None:
        """Return the active site, or None unless each of two sites has its own coordinator."""
        return None if self.sites is None else self.sites.active

    def site_of(self, node: str) -> str | None:
        """Return the node's site, or None in a group without sites, in which all nodes therefore count as one site."""
        return None if self.sites is None else self.sites.of.get(node)

    def are_in_different_sites(self, node: str, other: str) -> bool:
        """Return whether the two nodes are known to be in different sites."""
        return len({self.site_of(node), self.site_of(other)} - {None}) > 1

    def with_active_site(self, site: str | None) -> GroupSpec:
        """Return the group's specification with `site` as the active site, whose coordinator stores the lease."""
        if self.sites is None or site is None:
            return self
        members = {name: replace(candidacy, is_in_standby_site=self.site_of(name) != site) for name, candidacy in self.members.items()}
        return replace(self, members=members, sites=replace(self.sites, active=site, first=self.sites.first or site))
