"""The default provider, which makes no requests: pools come from a node label, and their sizes from the configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Literal, Self

from pydantic import Field, model_validator

from checks.base import CheckOptions
from checks.cloudspace.facts import ProviderFacts, ProviderPool
from checks.cloudspace.provider import Provider, ProviderOptions
from checks.network import Progress


class PoolOptions(CheckOptions):
    """The expected size of a node pool."""

    nodes: int | None = Field(default=None, ge=0)
    """The number of nodes in a fixed-size pool."""
    min: int | None = Field(default=None, ge=0)
    """The minimum number of nodes in an autoscaled pool."""
    max: int | None = Field(default=None, ge=0)
    """The maximum number of nodes in an autoscaled pool."""

    @model_validator(mode="after")
    def _validate_combination(self) -> Self:
        if self.nodes is not None and (self.min is not None or self.max is not None):
            raise ValueError("expected nodes, or min and max, not both")
        if self.min is not None and self.max is not None and self.min > self.max:
            raise ValueError("expected min to be at most max")
        return self


class KubernetesOptions(ProviderOptions):
    """Any Kubernetes cluster. Only the cluster's own API is queried."""

    pool_labels: ClassVar[tuple[str, ...]] = (
        "cloud.google.com/gke-nodepool",
        "eks.amazonaws.com/nodegroup",
        "kubernetes.azure.com/agentpool",
        "doks.digitalocean.com/node-pool",
        "karpenter.sh/nodepool",
        "node.cluster.x-k8s.io/pool",  # Cluster API does not set it, but copies it from a machine template to the nodes
    )

    type: Literal["kubernetes"] = "kubernetes"
    pool_label: str | None = None
    """The node label that names the node's pool. Defaults to the labels that the major providers use."""
    pools: Mapping[str, PoolOptions] = {}
    """The expected pool sizes, by name. For other pools, the expected size is the number of registered nodes."""

    @property
    def labels(self) -> tuple[str, ...]:
        return self.pool_labels if self.pool_label is None else (self.pool_label,)

    def connect(self, cloudspace: str) -> Provider:
        return _StaticProvider(cloudspace, self.pools)


class _StaticProvider(Provider):
    """Reports the pools from the configuration."""

    def __init__(self, cloudspace: str, pools: Mapping[str, PoolOptions]) -> None:
        self.target = cloudspace
        self._facts = ProviderFacts(pools=tuple(ProviderPool(name, pool.nodes, pool.min, pool.max) for name, pool in pools.items()))

    async def query(self, progress: Progress) -> ProviderFacts:  # noqa: ARG002 (there is nothing to wait for)
        return self._facts
