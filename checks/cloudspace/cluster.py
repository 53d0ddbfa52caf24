"""Polls a cluster for its nodes, its unscheduled pods and its controller manager's Lease. This needs only the get and list permissions."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass, field, replace
from datetime import datetime

from pydantic import Field, TypeAdapter
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.text import clean
from checks.cloudspace.api import ApiSession, RejectedError
from checks.cloudspace.api_objects import Metadata, ObjectList
from checks.cloudspace.credentials import ClusterAuth
from checks.cloudspace.facts import Cluster, Node, Waiting
from checks.http_client import parse_json, server_time_of
from checks.network import Failure, ProbeFailed, Progress, Reason, attempt

MAX_NODES = 10_000
"""Twice the size that Kubernetes supports."""
MAX_PODS = 2000
"""Further unscheduled pods are not examined."""
DEFAULT_SCHEDULER = "default-scheduler"
REGION_LABEL = "topology.kubernetes.io/region"
RECLAIM_TAINTS = frozenset(
    {
        "aws-node-termination-handler/spot-itn",
        "cloud.google.com/impending-node-termination",
        "remediator.kubernetes.azure.com/unschedulable",
    }
)
"""These mark a node whose server the provider is about to reclaim."""
_CONTROL_PLANE_TAINTS = frozenset({"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"})
_SCALE_DOWN_TAINTS = frozenset({"ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted", "karpenter.sh/disruption"})
_STARTUP_TAINT = re.compile(
    r"node\.(cloudprovider\.kubernetes\.io|cluster\.x-k8s\.io)/uninitialized|karpenter\.sh/unregistered|.+/agent-not-ready"
    r"|node\.kubernetes\.io/(not-ready|network-unavailable)|(startup|ignore)-taint\.cluster-autoscaler\.kubernetes\.io/.+"
)
"""A new node has these until the provider, the network or the storage driver has set it up."""
_FAILURE_TAINT = re.compile(
    r"node\.kubernetes\.io/(unreachable|out-of-service|disk-pressure|pid-pressure)|node\.cloudprovider\.kubernetes\.io/shutdown"
)
"""Memory pressure is not among them, because every pod with a resource request tolerates it."""
CONTROLLER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"
LEASE_GRACE_S = 30.0
"""The time after the Lease's expiry for another controller manager to take over, and for a difference between the clocks."""
_UNSCHEDULED = {"fieldSelector": "status.phase=Pending,spec.nodeName="}


@parsed(frozen=True)
class _Condition:
    type: str
    status: str
    reason: str = ""
    message: str = ""
    since: datetime | None = Field(default=None, alias="lastTransitionTime")


@parsed(frozen=True)
class _Taint:
    key: str
    effect: str = "NoSchedule"


@parsed(frozen=True)
class _NodeSpec:
    unschedulable: bool = False
    taints: tuple[_Taint, ...] = ()


@parsed(frozen=True)
class _Status:
    conditions: tuple[_Condition, ...] = ()


@parsed(frozen=True)
class _Node:
    metadata: Metadata
    spec: _NodeSpec = field(default_factory=_NodeSpec)
    status: _Status = field(default_factory=_Status)


@parsed(frozen=True)
class _PodSpec:
    scheduler: str = Field(default=DEFAULT_SCHEDULER, alias="schedulerName")


@parsed(frozen=True)
class _Pod:
    metadata: Metadata
    spec: _PodSpec = field(default_factory=_PodSpec)
    status: _Status = field(default_factory=_Status)


@parsed(frozen=True)
class _LeaseSpec:
    renewed: datetime = Field(alias="renewTime")
    duration_s: int = Field(alias="leaseDurationSeconds")


@parsed(frozen=True)
class _Lease:
    spec: _LeaseSpec


_LEASE = TypeAdapter(_Lease)
_NODES = TypeAdapter(ObjectList[_Node])
_PODS = TypeAdapter(ObjectList[_Pod])


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The result of one poll: the cluster state, the latency of the first response, and the expiry of credentials that are not renewed."""

    cluster: Cluster
    latency_s: float
    access_ends_wall_s: float | None
    access: str
    """What has to be renewed before then."""


@dataclass(frozen=True, slots=True)
class PollSettings:
    """What a poll examines."""

    pool_labels: tuple[str, ...] = ()
    """The node labels that name a pool. The first one that a node has counts."""
    pods_wait_s: float = 300.0
    """Younger unscheduled pods are not counted."""
    nodes_join_s: float = 1800.0
    """Younger nodes that have never been ready, or still have a startup taint, are not counted."""
    liveness_only: bool = False
    liveness_first: bool = False


class ClusterClient:
    """Polls one cluster, one poll at a time. `name` identifies the cloudspace in messages."""

    def __init__(self, name: str, auth: ClusterAuth, settings: PollSettings) -> None:
        self._name = name
        self._auth = auth
        self._settings = settings
        self._now_wall_s: float | None = None
        self._api: ApiSession | None = None
        self.has_livez_answered = False
        """Whether the last poll has had an answer to /livez before it listed the nodes."""
        self.livez_failure: Failure | None = None

    @property
    def has_responded(self) -> bool:
        """Whether the API server served or throttled a request of the last poll."""
        return self._api is not None and (self._api.first_response is not None or self._api.was_throttled)

    async def poll(self, progress: Progress) -> Snapshot | Failure:
        """Poll the cluster within `progress.timeout_s`. A cluster that is too large to be listed in that time is not down."""
        self._api = None
        self.has_livez_answered = False
        target = self._auth.target
        timeout_s = progress.timeout_s
        result = await attempt(target, timeout_s, progress, self._poll_with_valid_credentials(progress))
        if isinstance(result, Failure) and result.reason is Reason.TIMEOUT and self.has_responded:
            return Failure(Reason.LOCAL, f"{target} responds, but the check did not finish within {timeout_s:g} s; raise `timeout`")
        return result

    async def _poll_with_valid_credentials(self, progress: Progress) -> Snapshot:
        try:
            return await self._poll(progress)
        except RejectedError:
            if not self._auth.discard_rejected():
                raise
        return await self._poll(progress)

    async def _poll(self, progress: Progress) -> Snapshot:
        async with self._auth.open(progress, self._now_wall_s) as (http, credentials):
            api = self._api = ApiSession(self._name, http, credentials)
            if self._settings.liveness_only:
                cluster = await _read_livez(api)
            else:
                if self._settings.liveness_first:
                    await self._test_liveness(api)
                cluster = await self._add_pods(api, await self._read_nodes(api))
                cluster = replace(cluster, controller_silent_s=await _controller_silent_s(api))
        assert api.first_response is not None
        self._now_wall_s = cluster.now_wall_s
        return Snapshot(cluster, api.first_response.took_s, credentials.expiry_to_report(cluster.now_wall_s), credentials.source)

    async def _test_liveness(self, api: ApiSession) -> None:
        """An account that may not read /livez may still list the nodes."""
        self.livez_failure = None
        try:
            await _read_livez(api)
        except ProbeFailed as error:
            if isinstance(error, RejectedError) or error.failure.reason is not Reason.LOGIN:
                raise
            self.livez_failure = error.failure
        self.has_livez_answered = True

    async def _read_nodes(self, api: ApiSession) -> Cluster:
        """List the nodes. They are not read from the server's cache, which would hide a failure of etcd."""
        nodes: list[Node] = []
        async with aclosing(api.items("nodes", _NODES, {})) as items:
            async for item in items:
                if len(nodes) == MAX_NODES:
                    raise ProbeFailed(Reason.LOCAL, f"cluster {self._name} has more than {MAX_NODES} nodes, which is the check's limit")
                nodes.append(_node(item, self._settings.pool_labels))
        assert api.first_response is not None
        now_wall_s = server_time_of(api.first_response, api.http.name)
        workers = [node for node in nodes if (_CONTROL_PLANE_TAINTS | _SCALE_DOWN_TAINTS).isdisjoint(node.taints)]
        joining = [node for node in workers if _is_joining(node, now_wall_s, self._settings.nodes_join_s)]
        names = {node.name for node in joining}
        counted = tuple(node for node in workers if node.name not in names)
        regions = {node.region for node in workers}
        return Cluster(
            now_wall_s,
            counted,
            len(joining),
            region=regions.pop() if len(regions) == 1 else "",
            starting=tuple(node for node in joining if node.is_ready),
        )

    async def _add_pods(self, api: ApiSession, cluster: Cluster) -> Cluster:
        """Add the unscheduled pods to `cluster`.

        They are read from the server's cache. Otherwise it would fetch every pod of the cluster from etcd to apply the selector.
        """
        pods: list[_Pod] = []
        async with aclosing(api.items("pods", _PODS, _UNSCHEDULED, from_cache=True)) as items:
            async for item in items:
                pods.append(item)
                if len(pods) == MAX_PODS:
                    break
        now_wall_s = cluster.now_wall_s
        overdue = [pod for pod in pods if pod.metadata.deleted is None and _age_s(pod, now_wall_s) > self._settings.pods_wait_s]
        ignored = [pod for pod in overdue if _scheduling(pod) is None]
        return replace(
            cluster,
            unseen=_waiting([pod for pod in ignored if pod.spec.scheduler == DEFAULT_SCHEDULER], now_wall_s),
            other_schedulers=_waiting([pod for pod in ignored if pod.spec.scheduler != DEFAULT_SCHEDULER], now_wall_s),
            unplaced=_waiting(
                [pod for pod in overdue if (condition := _scheduling(pod)) and condition.reason == "Unschedulable"], now_wall_s
            ),
        )


async def _read_livez(api: ApiSession) -> Cluster:
    return Cluster(server_time_of(await api.get("/livez", "read /livez"), api.http.name))


async def _controller_silent_s(api: ApiSession) -> float | None:
    """A Lease that cannot be read proves nothing: managed clusters may hide it, and a single controller manager needs none."""
    try:
        response = await api.get(CONTROLLER_LEASE, "get leases")
        lease = parse_json(_LEASE, response, api.http.name).spec
        silent_s = server_time_of(response, api.http.name) - lease.renewed.timestamp()
    except ProbeFailed, OSError:
        return None
    return silent_s if silent_s > lease.duration_s + LEASE_GRACE_S else None


def _node(item: _Node, pool_labels: Sequence[str]) -> Node:
    conditions = {condition.type: condition for condition in item.status.conditions}
    ready = conditions.get("Ready")
    taints = tuple(taint.key for taint in item.spec.taints)
    enforced = (taint.key for taint in item.spec.taints if taint.effect != "PreferNoSchedule")
    return Node(
        name=item.metadata.name,
        pool=next((item.metadata.labels[label] for label in pool_labels if label in item.metadata.labels), ""),
        region=item.metadata.labels.get(REGION_LABEL, ""),
        is_ready=ready is not None and ready.status == "True" and item.metadata.deleted is None,
        reports=ready is None or ready.status != "Unknown",
        since_wall_s=ready.since.timestamp() if ready is not None and ready.since is not None else None,
        created_wall_s=item.metadata.created.timestamp() if item.metadata.created is not None else None,
        is_cordoned=item.spec.unschedulable,
        leaves=not RECLAIM_TAINTS.isdisjoint(taints),
        pressure=tuple(sorted(name for name, condition in conditions.items() if name.endswith("Pressure") and condition.status == "True")),
        taints=taints,
        blocking_taint=next((key for key in enforced if _STARTUP_TAINT.fullmatch(key) or _FAILURE_TAINT.fullmatch(key)), ""),
    )


def _is_joining(node: Node, now_wall_s: float, join_s: float) -> bool:
    is_starting = not node.was_ready or (node.is_ready and _STARTUP_TAINT.fullmatch(node.blocking_taint) is not None)
    return is_starting and node.created_wall_s is not None and now_wall_s - node.created_wall_s <= join_s


def _age_s(pod: _Pod, now_wall_s: float) -> float:
    return 0.0 if pod.metadata.created is None else now_wall_s - pod.metadata.created.timestamp()


def _scheduling(pod: _Pod) -> _Condition | None:
    """Return the pod's PodScheduled condition, or None if the scheduler has not examined it."""
    return next((condition for condition in pod.status.conditions if condition.type == "PodScheduled"), None)


def _waiting(pods: Sequence[_Pod], now_wall_s: float) -> Waiting:
    if not pods:
        return Waiting()
    oldest = max(pods, key=lambda pod: _age_s(pod, now_wall_s))
    verdict = _scheduling(oldest)
    reason = f"schedulerName: {oldest.spec.scheduler}" if verdict is None else verdict.message
    return Waiting(len(pods), _age_s(oldest, now_wall_s), clean(reason, 160), clean(f"{oldest.metadata.namespace}/{oldest.metadata.name}"))
