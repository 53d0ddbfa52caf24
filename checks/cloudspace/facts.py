"""The typed, provider-neutral state of a cloudspace (a Kubernetes cluster and its node pools in one region). Pure.

There are two sources: the cluster itself, which takes precedence, and its provider, if one is configured. Times use their clocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum

from pydantic import Field
from pydantic.dataclasses import dataclass as parsed

from checks.base import Facts, Status


class Phase(StrEnum):
    """The normalised state that a provider reports for a cloudspace."""

    SILENT = "silent"
    """It says nothing: the cluster alone counts."""
    READY = "ready"
    BUILDING = "building"
    UPGRADING = "upgrading"
    WITHOUT_SERVERS = "without servers"
    FAILED = "failed"
    SUSPENDED = "suspended"
    DELETING = "deleting"
    UNFAMILIAR = "unfamiliar"


_PHASES = {
    "": Phase.SILENT,
    "ready": Phase.READY,
    "provisioning": Phase.BUILDING,
    "building": Phase.BUILDING,
    "upgrading": Phase.UPGRADING,
    "nowinningbid": Phase.WITHOUT_SERVERS,
    "nowinningbids": Phase.WITHOUT_SERVERS,
    "error": Phase.FAILED,
    "suspended": Phase.SUSPENDED,
    "deleting": Phase.DELETING,
}
_SUSPENDED = "subscriptionsuspended"
_REGISTERS_S = 60.0
"""So long a node may take to say for the first time how it is."""
_LOST = frozenset({"lost", "nowinningbid", "nowinningbids"})


def plain(word: str) -> str:
    """A provider's word without what its spellings differ in."""
    return re.sub(r"[\s_-]", "", word).casefold()


@parsed(frozen=True)
class ProviderPool:
    """A node pool as its provider sees it."""

    name: str
    wanted: int | None = Field(default=None, ge=0)
    """How many nodes it should have now; None: those that it has, but at least `min`."""
    min: int | None = Field(default=None, ge=0)
    max: int | None = Field(default=None, ge=0)
    label: str = ""
    """The value of its nodes' label, if that is not its name."""
    won: int | None = Field(default=None, ge=0)
    """How many servers it was given; None: nobody says."""
    bid_status: str | None = None
    """How its bid went, in the provider's word; None: no servers are bid for. An empty one: it is not decided."""
    bid_usd_per_hour: str = ""
    server_class: str = ""
    created_wall_s: float | None = None
    is_on_demand: bool = False

    @property
    def is_lost(self) -> bool:
        """Whether its bid was too low for any server."""
        return plain(self.bid_status or "") in _LOST and not self.won

    @property
    def is_undecided(self) -> bool:
        """Whether its bid has no result at all yet."""
        return self.bid_status == "" and not self.won


@parsed(frozen=True)
class Leaving:
    """A node that the provider is about to reclaim, with the time if known."""

    node: str
    at_wall_s: float | None = None


@parsed(frozen=True)
class ProviderFacts:
    """A provider's report on one cloudspace."""

    now_wall_s: float | None = None
    """The time by its own clock; None: that of the cluster counts."""
    phase: str = ""
    """Its state in the provider's own word."""
    reason: str = ""
    region: str = ""
    created_wall_s: float | None = None
    was_ready: bool = True
    """Whether it has ever been ready: building it is over."""
    pools: tuple[ProviderPool, ...] = ()
    leaving: tuple[Leaving, ...] = ()

    @property
    def state(self) -> Phase:
        """What its word means; a reason or a bid may say that nobody pays for it any more."""
        if _SUSPENDED in {plain(self.reason), *(plain(pool.bid_status or "") for pool in self.pools)}:
            return Phase.SUSPENDED
        return _PHASES.get(plain(self.phase), Phase.UNFAMILIAR)


@dataclass(frozen=True, slots=True)
class Node:
    """A node as the cluster sees it."""

    name: str
    pool: str = ""
    """The value of the label that says its pool."""
    region: str = ""
    is_ready: bool = True
    reports: bool = True
    """Whether it says itself that it is not ready; else nobody hears of it."""
    since_wall_s: float | None = None
    """Since when it is ready, or is not."""
    created_wall_s: float | None = None
    is_cordoned: bool = False
    """It takes no new pods."""
    leaves: bool = False
    """A taint says that its server is about to be taken away."""
    pressure: tuple[str, ...] = ()
    """Of what it runs out, such as MemoryPressure."""
    taints: tuple[str, ...] = ()
    """Their keys."""

    @property
    def was_ready(self) -> bool:
        """Whether it ever was: one that never was has been as it is since it came."""
        if self.is_ready or self.since_wall_s is None or self.created_wall_s is None:
            return self.is_ready
        return abs(self.since_wall_s - self.created_wall_s) > _REGISTERS_S


@dataclass(frozen=True, slots=True)
class Waiting:
    """Pods that have been unscheduled for longer than `pods_wait`."""

    count: int = 0
    longest_s: float = 0.0
    why: str = ""
    """The scheduler's message about the oldest pod, or the scheduler's name if it has left none."""
    oldest: str = ""
    """NAMESPACE/NAME."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """The result of one poll of the Kubernetes API."""

    now_wall_s: float
    nodes: tuple[Node, ...] = ()
    """Those that should take pods: not the control plane's, not those that still join, not those that are scaled away."""
    joining: int = 0
    """How many still join."""
    unseen: Waiting = Waiting()
    """Pods that the default scheduler has not examined."""
    other_schedulers: Waiting = Waiting()
    """Pods that name another scheduler, which has not examined them. It may queue them, or not be installed."""
    unplaced: Waiting = Waiting()
    """Pods for which a scheduler finds no node."""
    region: str = ""
    """Where its nodes say that they are; empty: nowhere, or not all in one."""


@dataclass(frozen=True, slots=True)
class Pool:
    """A node pool with its expected and ready node counts."""

    name: str
    wanted: int
    ready: int | None = None
    """None: the cluster could not be asked."""
    min: int | None = None
    max: int | None = None
    server_class: str = ""
    bid_usd_per_hour: str = ""

    @property
    def status(self) -> Status:
        """Healthy if all expected nodes are ready, or at least `min` and at least one."""
        if self.ready is None:
            return Status.UNKNOWN
        if self.ready >= self.wanted or (self.min is not None and self.ready >= max(self.min, 1)):
            return Status.HEALTHY
        return Status.DEGRADED if self.ready else Status.UNHEALTHY


@dataclass(frozen=True, slots=True)
class CloudspaceFacts(Facts):
    """The measurements of one run."""

    name: str
    region: str = ""
    api_answers: bool = False
    api_latency_s: float | None = None
    """How long the API server took for its first answer."""
    service_answers: bool | None = None
    """None: no address of a service is configured, or it could not be asked."""
    pools: tuple[Pool, ...] = ()
    cluster: Cluster | None = None
    """None: it could not be asked, or was not."""
    provider: ProviderFacts | None = None
    """None: it could not be asked, or none is configured."""
    access_ends_wall_s: float | None = None
    """When the credentials for the cluster end; None: nobody knows, or they renew themselves."""
    access: str = "the kubeconfig"
    """What has to be renewed then."""

    @property
    def parts(self) -> Mapping[str, Status]:
        """Each node pool by its name."""
        return {pool.name: pool.status for pool in self.pools}

    @property
    def available_nodes(self) -> int | None:
        """How many nodes take work now; None: the cluster could not be asked."""
        return None if self.cluster is None else sum(node.is_ready and not node.is_cordoned for node in self.cluster.nodes)

    @property
    def ready(self) -> int:
        """How many of the nodes that its pools want are ready."""
        return sum(min(pool.ready or 0, pool.wanted) for pool in self.pools)

    @property
    def wanted(self) -> int:
        """How many nodes its pools want."""
        return sum(pool.wanted for pool in self.pools)


REST = "nodes"
"""The name of a pool whose nodes no label names."""


def pools_of(provider: ProviderFacts | None, cluster: Cluster | None) -> tuple[Pool, ...]:
    """Every pool that anybody knows of: what its provider (or the configuration) wants, beside the nodes that the cluster shows."""
    nodes = cluster.nodes if cluster is not None else ()
    known = provider.pools if provider is not None else ()
    alone = len(known) == 1 and not any(node.pool for node in nodes)  # then there is nothing to tell apart
    pools = []
    for each in known:
        own = [node for node in nodes if alone or (each.label or each.name) == node.pool]
        wanted = max(len(own), each.min or 0) if each.wanted is None else each.wanted
        ready = None if cluster is None else _ready(own)
        pools.append(Pool(each.name, wanted, ready, each.min, each.max, each.server_class, each.bid_usd_per_hour))
    if alone:
        return tuple(pools)
    named = {each.label or each.name for each in known}
    others = dict.fromkeys(node.pool for node in nodes if node.pool not in named)
    for label in others:
        own = [node for node in nodes if node.pool == label]
        pools.append(Pool(label or REST, len(own), _ready(own)))
    return tuple(pools)


def _ready(nodes: Iterable[Node]) -> int:
    return sum(node.is_ready for node in nodes)
