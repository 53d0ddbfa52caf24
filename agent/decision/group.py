"""The part of a failover group's configuration that the rules can see."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from agent.decision.command import HookRole
from agent.decision.lease import Terms
from agent.decision.once import once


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
    """The sites of a group. `of` has the site of each member and witness."""

    of: Mapping[str, str]
    sync_standby: SyncStandby = SyncStandby.SAME_SITE
    failover_delay_s: float = 0.0
    active: str | None = None
    """If each of two sites has its own coordinator, the site whose coordinator has the lease. None: all sites share one."""
    first: str | None = None
    """The site that is active until the group moves for the first time."""

    def nodes_in(self, site: str | None) -> tuple[str, ...]:
        return tuple(sorted(node for node, its_site in self.of.items() if its_site == site))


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
        """Whether it may be chosen as the synchronous standby, which is also the failover candidate."""
        return self.may_lead and not self.nosync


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
    """Whether a holder that cannot commit asks the voters for promises: wanted, and the agents can prove to each other who they are."""
    failsafe_absence: str = ""
    """Why it does not, for people."""

    hooks: frozenset[HookRole] = frozenset()
    """On which occasions the operator wants commands run."""
    forced_takeovers: int = 3
    """So many epochs may be ended by force within an hour; then none until an operator says so."""
    preempt_after_s: float | None = None
    """The lead goes back to a member of higher priority that could have had it for so long; None: whoever leads stays."""
    remote_fence: bool = False
    """Whether an old primary that goes on taking writes can be ended from another host."""
    holds_diverged: bool = False
    """Whether a member with writes that the leader lacks is always kept for the operator, instead of only after a forced promotion."""
    is_strict: bool = False
    """Whether commits always need a standby (`sync_timeout: never`). After `sync_timeout_s` a silent one is only ever replaced."""
    dns_ttl_s: float = 0.0
    """The longest TTL of the DNS records that follow the leader."""
    sites: Sites | None = None

    @once
    def shared(self) -> str:
        """The terms that leader and followers must agree on, in short. What only one side needs to know is not among them."""
        who = hashlib.blake2s(",".join(self.voters).encode(), digest_size=4).hexdigest()
        return f"{self.engine}/{self.durability.value}/{len(self.voters)} voters/{who}"

    @once
    def nodes(self) -> tuple[str, ...]:
        """The members and witnesses, sorted."""
        return tuple(sorted({*self.members, *self.witnesses}))

    @once
    def voters(self) -> tuple[str, ...]:
        """The nodes that vote, sorted. Those of a standby site do not."""
        return tuple(node for node in self.nodes if self.active_site in (None, self.site_of(node)))

    @property
    def active_site(self) -> str | None:
        """None unless each of two sites has its own coordinator."""
        return None if self.sites is None else self.sites.active

    def site_of(self, node: str) -> str | None:
        """None in a group without sites, in which all nodes therefore count as one site."""
        return None if self.sites is None else self.sites.of.get(node)

    def are_apart(self, node: str, other: str) -> bool:
        """Whether they are known to be in different sites."""
        return len({self.site_of(node), self.site_of(other)} - {None}) > 1

    def with_active_site(self, site: str | None) -> GroupSpec:
        """The group while its lease is in this site's coordinator."""
        if self.sites is None or site is None:
            return self
        members = {name: replace(each, is_in_standby_site=self.site_of(name) != site) for name, each in self.members.items()}
        return replace(self, members=members, sites=replace(self.sites, active=site, first=self.sites.first or site))
