"""Traffic splits as the API, the command line and the web UI show them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.policies.traffic import LastRollout

CONFIRM_TIMEOUT_S = 15.0
"""How long a rollout or an operator's change waits for every proxy to confirm the weights."""
SETTLE_S = 5.0
"""A change that gives traffic to another side is confirmed again after this time, because a proxy checks only sides with traffic."""


@dataclass(frozen=True, slots=True)
class SideStatus:
    """One side of a traffic split. `weight` is the desired percentage. None means unknown."""

    name: str
    weight: int | None
    is_healthy: bool | None
    sentence: str = ""
    """Why it is not healthy."""
    is_recovering: bool = False
    """With `balance`: it was unhealthy, and does not have its full share again yet."""
    last_rollout: LastRollout | None = None
    is_unreachable: bool = False
    """Its checks have alert-only failures, which page but move no traffic. `is_healthy` is then None."""


@dataclass(frozen=True, slots=True)
class ProxyStatus:
    """One node's proxy. `weights` were read back from it, and are empty if unknown."""

    node: str
    weights: Mapping[str, int]
    serial: int
    is_reporting: bool
    """If false, `weights` are the last that the node has reported."""
    problem: str = ""
    """Why it does not serve clients with the desired weights, or is not known to."""
    outage: str = ""
    """Why the proxy itself answers clients with an error."""


@dataclass(frozen=True, slots=True)
class TrafficStatus:
    """One traffic split."""

    name: str
    sides: tuple[SideStatus, ...]
    proxies: tuple[ProxyStatus, ...]
    serial: int = 0
    """Increases with each change by a rollout or an operator."""
    active: str | None = None
    """The side to which a rollback returns. None with `balance`."""
    idle: str | None = None
    """The side that gets no traffic and can be redeployed. None during a rollout, with `balance`, and if both get some."""
    is_balanced: bool = False
    is_overridden: bool = False
    """An operator's weights replace those of `balance`."""
    job: str = ""
    """The ID of the open rollout."""
    has_fallen_back: bool = False
    """This node has abandoned the last rollout, which has not undone its weights."""
    who: str = ""
    """The operator who has set the weights manually, if any."""
    why: str = ""
    problem: str = ""
    """Why the coordinator's weights cannot be used."""
    disk_problem: str = ""
    """Why this node cannot save the weights. They are applied nevertheless."""

    @property
    def weights(self) -> Mapping[str, int]:
        return {side.name: side.weight for side in self.sides if side.weight is not None}

    @property
    def outage(self) -> str:
        """Return why clients get errors: a proxy cannot serve them, or sends them to an unhealthy side. Empty if neither is known."""
        reasons = [f"{proxy.node}: {proxy.outage}" for proxy in self.proxies if proxy.outage]
        in_use = [proxy.weights for proxy in self.proxies if proxy.is_reporting and proxy.weights] or [self.weights]
        serving = [side for side in self.sides if any(weights.get(side.name) for weights in in_use)]
        failing = [side for side in serving if side.is_healthy is False or side.is_unreachable]
        reasons += [f"{side.name} has traffic and is unhealthy ({side.sentence})" for side in failing]
        return "; ".join(reasons)


@dataclass(frozen=True, slots=True)
class WeightsAccepted:
    """The response to an operator's change. It is in force on each proxy whose `serial` is at least this one."""

    serial: int
