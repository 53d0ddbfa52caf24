"""The typed, provider-neutral state of a cloudspace (a Kubernetes cluster and its node pools in one region). Pure.

There are two sources: the cluster itself, which takes precedence, and its provider, if one is configured. Times use their clocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from pydantic import Field
from pydantic.dataclasses import dataclass as parsed

from checks.base import Facts, Status


class Phase(StrEnum):
    """The normalised state that a provider reports for a cloudspace."""

    SILENT = "silent"
    """The provider reports no state, so only the cluster counts."""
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
_FIRST_REPORT_S = 60.0
"""How long a new node may take to report its status for the first time."""
_LOST_BID_STATES = frozenset({"lost", "nowinningbid", "nowinningbids"})


def normalise_state(state: str) -> str:
    """Return a provider's state name in lower case and without separators."""
    return re.sub(r"[\s_-]", "", state).casefold()


@parsed(frozen=True)
class ProviderPool:
    """A node pool as its provider sees it."""

    name: str
    wanted: int | None = Field(default=None, ge=0)
    """The expected number of nodes. None means the number that it has, but at least `min`."""
    min: int | None = Field(default=None, ge=0)
    max: int | None = Field(default=None, ge=0)
    label: str = ""
    """The value of its nodes' label, if that is not its name."""
    won: int | None = Field(default=None, ge=0)
    """The number of servers that it was allocated, or None if the provider does not report it."""
    bid_status: str | None = None
    """The status of its bid as the provider spells it. It is empty while undecided, and None if the pool does not bid."""
    bid_usd_per_hour: str = ""
    server_class: str = ""
    created_wall_s: float | None = None
    is_on_demand: bool = False

    @property
    def is_lost(self) -> bool:
        """Whether the pool has lost the spot auction, because its bid was too low to win any server."""
        return normalise_state(self.bid_status or "") in _LOST_BID_STATES and not self.won

    @property
    def is_undecided(self) -> bool:
        """Whether the spot auction has not yet returned any result for the pool's bid."""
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
    """The time by the provider's clock. If it is None, the cluster's clock is used."""
    phase: str = ""
    """The state as the provider spells it."""
    reason: str = ""
    region: str = ""
    created_wall_s: float | None = None
    was_ready: bool = True
    """Whether it has ever been ready, which means that provisioning has finished."""
    pools: tuple[ProviderPool, ...] = ()
    leaving: tuple[Leaving, ...] = ()

    @property
    def state(self) -> Phase:
        """The provider's phase for the cluster, converted to a `Phase`.

        It is SUSPENDED if the provider's `reason` or the bid status of any pool shows that the subscription is suspended.
        """
        if _SUSPENDED in {normalise_state(self.reason), *(normalise_state(pool.bid_status or "") for pool in self.pools)}:
            return Phase.SUSPENDED
        return _PHASES.get(normalise_state(self.phase), Phase.UNFAMILIAR)


@dataclass(frozen=True, slots=True)
class Node:
    """A node as the cluster sees it."""

    name: str
    pool: str = ""
    """The value of the label that names its pool."""
    region: str = ""
    is_ready: bool = True
    reports: bool = True
    """Whether the node still reports its status. False if its Ready condition is Unknown."""
    since_wall_s: float | None = None
    """When its readiness last changed."""
    created_wall_s: float | None = None
    is_cordoned: bool = False
    leaves: bool = False
    """Whether a taint shows that its server is about to be reclaimed."""
    pressure: tuple[str, ...] = ()
    """Its active pressure conditions, such as MemoryPressure."""
    taints: tuple[str, ...] = ()
    """The keys of its taints."""
    blocking_taint: str = ""
    """A taint with which the system keeps pods off it. A user's own taints reserve a node for some pods, and do not count."""

    @property
    def accepts_pods(self) -> bool:
        """Whether checks, gates and balancing count the node."""
        return self.is_ready and not self.is_cordoned and not self.blocking_taint

    @property
    def was_ready(self) -> bool:
        """Whether the node has ever been ready.

        A node that is not ready now is assumed to have been ready if its Ready condition has changed since it registered.
        """
        if self.is_ready or self.since_wall_s is None or self.created_wall_s is None:
            return self.is_ready
        return abs(self.since_wall_s - self.created_wall_s) > _FIRST_REPORT_S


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
    """The worker nodes, without the control plane and the nodes that are still joining or being scaled down."""
    joining: int = 0
    """The number of nodes that are still joining."""
    unseen: Waiting = Waiting()
    """Pods that the default scheduler has not examined."""
    other_schedulers: Waiting = Waiting()
    """Pods that name another scheduler, which has not examined them. It may queue them, or not be installed."""
    unplaced: Waiting = Waiting()
    """Pods for which a scheduler finds no node."""
    region: str = ""
    """The region in the nodes' labels. Empty if they have none, or are not all in the same one."""
    starting: tuple[Node, ...] = ()
    """The joining nodes that are Ready, but still have a startup taint."""
    controller_silent_s: float | None = None
    """How long ago the controller manager renewed its Lease, if that has long expired."""


@dataclass(frozen=True, slots=True)
class Pool:
    """A node pool with its expected and ready node counts."""

    name: str
    wanted: int
    ready: int | None = None
    """The number of nodes that accept pods, or None if the cluster could not be queried."""
    min: int | None = None
    max: int | None = None
    server_class: str = ""
    bid_usd_per_hour: str = ""

    @property
    def status(self) -> Status:
        """The pool's health, based on its number of ready nodes.

        It is healthy if all expected nodes are ready, or if `min` is set and at least that many (and at least one) are ready. Otherwise it
        is degraded, or unhealthy if no node is ready.
        """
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
    """The response time of the API server's first response."""
    service_answers: bool | None = None
    """Whether `service_url` is healthy, or None if it is not configured or could not be probed."""
    pools: tuple[Pool, ...] = ()
    cluster: Cluster | None = None
    """The cluster's state, or None if it was not or could not be queried."""
    provider: ProviderFacts | None = None
    """The provider's report, or None if none is configured or it could not be queried."""
    access_ends_wall_s: float | None = None
    """When the cluster's credentials expire, or None if that is unknown or they are renewed automatically."""
    access: str = "the kubeconfig"
    """What has to be renewed before then."""

    @property
    def parts(self) -> Mapping[str, Status]:
        """The status of each node pool, by name."""
        return {pool.name: pool.status for pool in self.pools}

    @property
    def available_nodes(self) -> int | None:
        """The number of nodes that accept pods now, or None if the cluster could not be queried."""
        return None if self.cluster is None else _count_ready(self.cluster.nodes)

    @property
    def ready(self) -> int:
        """The number of expected nodes that are ready."""
        return sum(min(pool.ready or 0, pool.wanted) for pool in self.pools)

    @property
    def wanted(self) -> int:
        """The number of nodes that the pools are expected to have."""
        return sum(pool.wanted for pool in self.pools)


DEFAULT_POOL = "nodes"
"""The name of the pool for nodes that have no pool label."""


def pools_of(provider: ProviderFacts | None, cluster: Cluster | None) -> tuple[Pool, ...]:
    """Return every pool that the provider, the configuration or a node label names, with its expected and ready node counts."""
    nodes = cluster.nodes if cluster is not None else ()
    provider_pools = provider.pools if provider is not None else ()
    is_only_pool = len(provider_pools) == 1 and not any(node.pool for node in nodes)  # all nodes then belong to that pool
    pools = []
    for pool in provider_pools:
        pool_nodes = [node for node in nodes if is_only_pool or (pool.label or pool.name) == node.pool]
        wanted = max(_count_expected(pool_nodes), pool.min or 0) if pool.wanted is None else pool.wanted
        ready = None if cluster is None else _count_ready(pool_nodes)
        pools.append(Pool(pool.name, wanted, ready, pool.min, pool.max, pool.server_class, pool.bid_usd_per_hour))
    if is_only_pool:
        return tuple(pools)
    known_labels = {pool.label or pool.name for pool in provider_pools}
    other_labels = dict.fromkeys(node.pool for node in nodes if node.pool not in known_labels)
    for label in other_labels:
        pool_nodes = [node for node in nodes if node.pool == label]
        pools.append(Pool(label or DEFAULT_POOL, _count_expected(pool_nodes), _count_ready(pool_nodes)))
    return tuple(pools)


def _count_expected(nodes: Sequence[Node]) -> int:
    """Cordoned nodes are not expected, because an upgrade cordons some. Most of a pool being cordoned is no ordinary upgrade."""
    uncordoned = sum(not node.is_cordoned for node in nodes)
    return uncordoned if 2 * uncordoned >= len(nodes) else len(nodes)


def _count_ready(nodes: Iterable[Node]) -> int:
    return sum(node.accepts_pods for node in nodes)
