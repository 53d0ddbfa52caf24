"""Read-only requests to the Kubernetes API for nodes and unscheduled pods. They need only the get and list permissions.

Lists are paginated, so a large cluster needs no more memory than a small one. No client library is used: all modules of this check add 2 MB
to an agent, whereas lightkube alone adds 5 MB, kr8s 23 MB, and the official client 37 MB and 1.5 s of start-up time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TypeVar

from pydantic import Field, TypeAdapter
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.words import clean
from checks.cloudspace.credentials import ClusterAuth, Credentials
from checks.cloudspace.facts import Cluster, Node, Waiting
from checks.cloudspace.listed import Listed, Metadata
from checks.http_client import HttpResponse, HttpSession, parse_json, time_of
from checks.network import ProbeFailed, Progress, Reason

PAGE = 50
"""So many nodes or pods come in one answer."""
PAGES = 40
"""So many answers about each are read."""
REGION_LABEL = "topology.kubernetes.io/region"
LEAVING_TAINTS = frozenset(
    {
        "aws-node-termination-handler/spot-itn",
        "cloud.google.com/impending-node-termination",
        "kubernetes.azure.com/scheduled-event",
    }
)
"""What those put on a node who hear that its server is about to be taken away."""
_KEPT_TAINTS = frozenset({"node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"})
"""Of nodes that are kept for the control plane."""
_SCALED_AWAY_TAINTS = frozenset({"ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted", "karpenter.sh/disruption"})
"""Of nodes that are not wanted any more."""
ItemT = TypeVar("ItemT")
T = TypeVar("T")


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
class _Pod:
    metadata: Metadata
    status: _Status = field(default_factory=_Status)


_NODES = TypeAdapter(Listed[_Node])
_PODS = TypeAdapter(Listed[_Pod])


@dataclass(frozen=True, slots=True)
class Seen:
    """The result of one poll: the cluster state, the latency of the first response, and the expiry of credentials that are not renewed."""

    cluster: Cluster
    latency_s: float
    access_ends_wall_s: float | None
    access: str = "the kubeconfig"
    """What has to be renewed then."""


@dataclass(frozen=True, slots=True)
class Question:
    """The parameters of one poll."""

    pool_labels: tuple[str, ...] = ()
    """Labels of a node that name its pool; the first that it has counts."""
    pods_wait_s: float = 300.0
    """Pods without a node that are younger do not count."""
    nodes_join_s: float = 1800.0
    """Nor do nodes that were never ready and are younger."""
    only_alive: bool = False


class ClusterClient:
    """Polls one cluster. `name` identifies the cloudspace in messages."""

    def __init__(self, name: str, entrance: ClusterAuth) -> None:
        self._name = name
        self._entrance = entrance
        self._now_wall_s: float | None = None

    async def look(self, progress: Progress, question: Question) -> Seen:
        """One look. Raises ProbeFailed; the caller keeps the deadline."""
        try:
            return await self._look(progress, question)
        except _RefusedError:
            if not self._entrance.forget():
                raise
        return await self._look(progress, question)

    async def _look(self, progress: Progress, question: Question) -> Seen:
        async with self._entrance.open(progress, self._now_wall_s) as (session, key):
            if question.only_alive:
                answer = self._well(await session.get("/livez"), session, key, "read /livez")
                found: tuple[Cluster, float] = Cluster(time_of(answer, session.name)), answer.took_s
            else:
                found = await self._all(session, key, question)
        self._now_wall_s = found[0].now_wall_s
        return Seen(*found, key.ends(found[0].now_wall_s), key.source)

    async def _all(self, session: HttpSession, key: Credentials, question: Question) -> tuple[Cluster, float]:
        nodes, first = await self._listed(session, key, f"/api/v1/nodes?limit={PAGE}", _NODES, lambda one: _node(one, question.pool_labels))
        now_wall_s = time_of(first, session.name)
        path = f"/api/v1/pods?fieldSelector=status.phase%3DPending%2Cspec.nodeName%3D&limit={PAGE}"
        pods, _ = await self._listed(session, key, path, _PODS, lambda one: one)
        old = [pod for pod in pods if pod.metadata.deleted is None and _age_s(pod, now_wall_s) > question.pods_wait_s]
        unseen = _waiting((pod for pod in old if _scheduled(pod) is None), now_wall_s)
        unplaced = _waiting((pod for pod in old if (said := _scheduled(pod)) and said.reason == "Unschedulable"), now_wall_s)
        wanted = [node for node in nodes if (_KEPT_TAINTS | _SCALED_AWAY_TAINTS).isdisjoint(node.taints)]
        counted = tuple(node for node in wanted if not _joins(node, now_wall_s, question.nodes_join_s))
        regions = {node.region for node in wanted}
        region = regions.pop() if len(regions) == 1 else ""
        return Cluster(now_wall_s, counted, len(wanted) - len(counted), unseen, unplaced, region), first.took_s

    async def _listed(
        self, session: HttpSession, key: Credentials, path: str, adapter: TypeAdapter[Listed[ItemT]], keep: Callable[[ItemT], T]
    ) -> tuple[list[T], HttpResponse]:
        """What is kept of each item of all pages, and the first answer."""
        kept: list[T] = []
        first, following = None, ""
        for _ in range(PAGES):
            what = path.split("?", maxsplit=1)[0].rpartition("/")[2]
            answer = self._well(await session.get(f"{path}&continue={following}" if following else path), session, key, f"list {what}")
            first = first or answer
            page = parse_json(adapter, answer, session.name)
            kept += map(keep, page.items)
            following = page.metadata.following
            if not following:
                break
        assert first is not None
        return kept, first

    def _well(self, answer: HttpResponse, session: HttpSession, key: Credentials, right: str) -> HttpResponse:
        """The answer, if it is one. Raises ProbeFailed with what its code means."""
        if answer.code == 200:
            return answer
        if answer.code in {401, 403} and key.is_anonymous:
            raise ProbeFailed(Reason.LOGIN, f"no credentials for cluster {self._name}: {key.source} has no token and no certificate")
        if answer.code == 401:
            if key.ends_wall_s is not None and key.ends_wall_s <= time_of(answer, session.name):
                words = f"the credentials for cluster {self._name} have expired; renew {key.source}"
            else:
                words = f"cluster {self._name} rejected the credentials as invalid or revoked; renew {key.source}"
            raise _RefusedError(Reason.LOGIN, words)
        if answer.code == 403:
            raise ProbeFailed(
                Reason.LOGIN,
                f"the credentials for cluster {self._name} are not permitted to {right}; bind them to a role with that permission",
            )
        if answer.code == 400 and session.url.startswith("http:"):
            raise ProbeFailed(Reason.LOCAL, f"{session.name} requires TLS; use https:// in its URL")
        if answer.code == 404 or answer.code < 400:
            raise ProbeFailed(Reason.LOCAL, f"{session.name} is not a Kubernetes API server: it returned HTTP {answer.code}")
        raise ProbeFailed(Reason.FAILED, f"{session.name} returned HTTP {answer.code}")


class _RefusedError(ProbeFailed):
    """The credentials are not accepted; new ones may be."""


def _node(found: _Node, pool_labels: Sequence[str]) -> Node:
    conditions = {each.type: each for each in found.status.conditions}
    ready, taints = conditions.get("Ready"), tuple(taint.key for taint in found.spec.taints)
    return Node(
        name=found.metadata.name,
        pool=next((found.metadata.labels[label] for label in pool_labels if label in found.metadata.labels), ""),
        region=found.metadata.labels.get(REGION_LABEL, ""),
        is_ready=ready is not None and ready.status == "True" and found.metadata.deleted is None,
        reports=ready is None or ready.status != "Unknown",
        since_wall_s=ready.since.timestamp() if ready is not None and ready.since is not None else None,
        created_wall_s=found.metadata.created.timestamp() if found.metadata.created is not None else None,
        is_cordoned=found.spec.unschedulable,
        leaves=not LEAVING_TAINTS.isdisjoint(taints),
        pressure=tuple(sorted(name for name, each in conditions.items() if name.endswith("Pressure") and each.status == "True")),
        taints=taints,
    )


def _joins(node: Node, now_wall_s: float, joins_s: float) -> bool:
    return not node.was_ready and node.created_wall_s is not None and now_wall_s - node.created_wall_s <= joins_s


def _age_s(pod: _Pod, now_wall_s: float) -> float:
    return 0.0 if pod.metadata.created is None else now_wall_s - pod.metadata.created.timestamp()


def _scheduled(pod: _Pod) -> _Condition | None:
    """What the scheduler said of it; None: nothing yet."""
    return next((each for each in pod.status.conditions if each.type == "PodScheduled"), None)


def _waiting(pods: Iterable[_Pod] | Iterator[_Pod], now_wall_s: float) -> Waiting:
    listed = list(pods)
    if not listed:
        return Waiting()
    oldest = max(listed, key=lambda pod: _age_s(pod, now_wall_s))
    said = _scheduled(oldest)
    return Waiting(len(listed), _age_s(oldest, now_wall_s), clean(said.message, 160) if said else "")
