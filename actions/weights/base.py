"""What a proxy implements to take part in a traffic split. Every method has a deadline, and raises ActionError."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar

from pydantic import BaseModel, ConfigDict

from actions.base import ActionError
from actions.proxies.common import AtomicFile
from agent.toolkit.latencies import Latencies
from agent.toolkit.option_types import Duration

Weights = Mapping[str, int]
"""The percentage of each side."""
HEADER = "# Written by quorate. To change the weights, use: quorate traffic\n"


class WeightOptions(BaseModel):
    """The options common to all proxies."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)
    sides_key: ClassVar[str]
    """The option that has an entry for each side."""

    timeout: Duration = 5.0
    """Time allowed for each request to the proxy, and for it to apply a change."""

    @property
    def measures(self) -> frozenset[str]:
        """The measurements that `counters` can provide: errors, latency."""
        return frozenset()

    @property
    def may_be_sticky(self) -> bool:
        """Whether clients may stay on their side whatever the weights."""
        return False


@dataclass(frozen=True, slots=True)
class ProxyState:
    """The running proxy's state for a traffic split."""

    weights: Weights = field(default_factory=dict)
    """Empty if the proxy has no weights."""
    missing: Mapping[str, str] = field(default_factory=dict)
    """The reason for each side that cannot receive traffic."""
    down: Mapping[str, str] = field(default_factory=dict)
    """The reason for each side that fails the proxy's health check. It keeps its weight, because a side at 0 is no longer checked."""
    outage: str = ""
    """Why the proxy itself answers clients with an error."""
    open_requests: Mapping[str, int] = field(default_factory=dict)
    """The number of requests in progress on each side, if the proxy reports it."""


@dataclass(frozen=True, slots=True)
class Counters:
    """The counters of one side, as in `agent.policies.canary.Counts`. They may start again from 0 when the proxy is restarted."""

    requests: int = 0
    errors: int = 0
    slow: int = 0
    client_errors: int = 0
    unknown: int = 0
    by_weight: int = 0
    latencies: Latencies | None = None


@dataclass(frozen=True, slots=True)
class Reading:
    """The counters of both sides, and the failures that they do not include."""

    sides: Mapping[str, Counters]
    unobserved: tuple[str, ...]
    client_connections: int | None = None
    """The open connections on which a client may be waiting for a side, if the proxy reports them but not its open requests."""


class WeightedProxy[Options: WeightOptions](ABC):
    """One service, backend or upstream of the proxy on this host."""

    kind: ClassVar[str]
    options_model: ClassVar[type[BaseModel]]
    description: ClassVar[str]

    def __init__(self, options: Options) -> None:
        self._options = options

    @abstractmethod
    async def read(self) -> ProxyState:
        """Read the state of the running proxy."""

    @abstractmethod
    async def update(self, weights: Weights) -> None:
        """Return once the running proxy uses these weights. Idempotent. A side at 0 gets no new request, even from a sticky client."""

    @abstractmethod
    async def counters(self, slow_s: float | None) -> Reading:
        """Read the request counters. A request is slow if it took longer than `slow_s`."""


def percentages(shares: Mapping[str, int]) -> Weights:
    total = sum(shares.values())
    return {side: round(100 * share / total) for side, share in shares.items()} if total else {}


def server_weights(weights: Weights, servers: Mapping[str, tuple[str, ...]]) -> Mapping[str, int]:
    """Return the weight of each server, so that each side gets its share however many servers it has."""
    (first, first_servers), (second, second_servers) = servers.items()
    return {
        **dict.fromkeys(first_servers, weights[first] * len(second_servers)),
        **dict.fromkeys(second_servers, weights[second] * len(first_servers)),
    }


async def read_managed_file(file: AtomicFile) -> str:
    """Return the text of a file that quorate may replace. Raises ActionError if quorate did not write it."""
    text = await file.read()
    if text.strip() and not text.startswith(HEADER):
        raise ActionError(f"{file.path} was not written by quorate. Configure a dedicated file, which does not have to exist yet")
    return text
