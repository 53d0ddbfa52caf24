"""Extract what `ha` and the status document need from a check's facts. Any check type with facts of this shape is a cloudspace. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol, runtime_checkable

from agent.coordination.health_report import ReportedCloudspace, ReportedPool
from agent.reporting.status import CloudspaceStatus
from checks.base import Facts

COMPARED_SETTINGS: Mapping[str, str] = {
    "min_nodes": "min",
    "max_nodes": "max",
    "server class": "server_class",
    "bid": "bid_usd_per_hour",
}
"""The pool settings that should match between two interchangeable cloudspaces, each with the optional pool field that holds it."""


MAX_POOLS = 50
"""Limit for one cloudspace, because the agents publish the pools to each other."""


class NodePool(Protocol):
    """A node pool. It may also have the fields in COMPARED_SETTINGS."""

    name: str
    """The name at the provider."""


@runtime_checkable
class Cloudspace(Protocol):
    """The facts of a cluster. They may also have `available_nodes`, the number of schedulable ready nodes, or None if unknown."""

    name: str
    """The name at the provider."""
    region: str
    """The region that it runs in."""
    pools: Sequence[NodePool]
    """Its node pools, the main one first."""


def cloudspace_of(facts: Facts | None, *, is_fresh: bool) -> ReportedCloudspace | None:
    """Return the Kubernetes cluster that a check's facts describe, or None if they do not describe one.

    If the facts are stale, the result has the cluster's name, region and pools, but no node count.
    """
    if not hasattr(facts, "pools") or not isinstance(facts, Cloudspace):  # the second test is slow
        return None
    available = getattr(facts, "available_nodes", None) if is_fresh else None
    pools = tuple(ReportedPool(pool.name, _compared_settings(pool)) for pool in facts.pools[:MAX_POOLS])
    return ReportedCloudspace(facts.name, facts.region, available, pools)


def _compared_settings(pool: NodePool) -> dict[str, str]:
    values = {name: getattr(pool, field, None) for name, field in COMPARED_SETTINGS.items()}
    return {name: str(value) for name, value in values.items() if value not in (None, "")}


def cloudspace_status(last: Facts | None, newest: Facts | None) -> CloudspaceStatus | None:
    """Return a Kubernetes cluster's node counts and credential expiry, or None if the check does not monitor a cluster.

    `last` holds the facts of the check's last run, which may have produced none. `newest` holds the facts of the most recent run that
    produced any. Unknown values in the result are None.
    """
    if not hasattr(newest, "pools") or not isinstance(newest, Cloudspace):  # hasattr is a fast path: most checks have no pools
        return None
    return CloudspaceStatus(
        available_nodes=getattr(last, "available_nodes", None),
        nodes_below_min=_below_min(last.pools) if isinstance(last, Cloudspace) else None,
        access_ends_wall_s=getattr(newest, "access_ends_wall_s", None),
    )


def _below_min(pools: Iterable[NodePool]) -> int | None:
    """Return how many ready nodes the pools lack to reach their minimums, or None if a pool cannot be counted.

    A pool without min_nodes has a fixed size, which counts as its minimum.
    """
    shortfall = 0
    for pool in pools:
        ready = getattr(pool, "ready", None)
        minimum = getattr(pool, "min", None)
        minimum = getattr(pool, "wanted", None) if minimum is None else minimum
        if ready is None or minimum is None:
            return None
        shortfall += max(0, minimum - ready)
    return shortfall
