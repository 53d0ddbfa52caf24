"""The contract for external client routing: a DNS record, Consul service or proxy route that sends clients to the leader.

A route is neither a fence nor a guarantee: a client that follows a stale one reaches a host that does not accept writes. It therefore never
delays a failover, and an unreachable provider affects nothing else. Routing is level-triggered: the leader polls it and corrects whatever
points elsewhere.

To add a type, add one module to `proxies/`, or to `dns/` for a DNS provider, with its options and a class with these methods and an
example. It is found by its `kind`. Validating a configuration imports the types that it names, so these modules must not import a client
library at the top level; put that in a separate module or inside a function.
"""

from __future__ import annotations

import abc
from collections.abc import Collection
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, ClassVar, Protocol

from pydantic import BaseModel

from actions.base import ActionError, Guard

FLOATING_IP_PREFIX = "floating_ip "
"""Begins the name of every route that assigns a VIP. Other agents know it by that, because the heartbeat can gain no field for it."""

POLL_INTERVAL_S = 10.0


@dataclass(frozen=True, slots=True)
class Leader:
    """The leader that clients are to be routed to."""

    group: str
    epoch: int
    node: str
    address: str
    """The IP address or host name at which clients reach the node's service."""
    port: int | None = None
    """The service's port, or None if it has none."""
    site: str | None = None
    """The node's site, if the group has `sites`."""


@dataclass(frozen=True, slots=True)
class EndpointState:
    """A route as its clients see it. It is right if it is current and has no `problem`; one that is not right for 30 s degrades the group.

    | state      | fields                         | meaning                                         | `update` is called  |
    | ---------- | ------------------------------ | ----------------------------------------------- | ------------------- |
    | right      | `is_current`                   | clients are sent to the leader                  | no                  |
    | unverified | `is_current`, `warning`        | right as far as can be seen                     | no                  |
    | unusable   | `is_current`, `problem`        | written, but clients are not served             | no                  |
    | pending    | not `is_current`, `is_pending` | written, but it has not reached all clients yet | at most every 60 s  |
    | elsewhere  | not `is_current`               | not written, or written in part                 | after each read     |
    """

    is_current: bool
    """Whether every server that could be asked, and every record, points to the leader."""
    epoch: int | None = None
    """The epoch of the last update, if the system stores it."""
    sentence: str = ""
    """A message for the operator: where the route points, and which part of an update is incomplete."""
    warning: str = ""
    """With `is_current`: what could not be verified, and why. It is shown in the status, and never degrades the group."""
    problem: str = ""
    """With `is_current`: why clients are not served all the same. quorate cannot correct it."""
    is_pending: bool = False
    """Without `is_current`: the system has accepted the whole update, and `sentence` says where it has not arrived.

    The route is read again with a backoff, at least every 2 s for a minute, and then every 10 s.
    """


class Superseded(Exception):
    """A newer epoch has updated the route, so this leader must not change it. The text is a one-line message."""


class RateLimited(ActionError):
    """The provider is rate limiting requests and asks for a delay of `wait_s` seconds."""

    def __init__(self, sentence: str, wait_s: float) -> None:
        super().__init__(sentence)
        self.wait_s = wait_s


class AccessUnknown(Exception):
    """It cannot be told whether an update would be permitted. The text is a one-line message."""


class LeaderEndpoint[OptionsT: BaseModel](abc.ABC):
    """One route to the leader. `read_state` and `update` raise `ActionError`, without secrets, if the provider is unreachable or refuses.

    The constructor may raise ImportError if a required library is not installed.
    """

    kind: ClassVar[str]
    """The key in `follows_leader`, or the `provider` of a DNS entry."""
    options_model: ClassVar[type[BaseModel]]
    description: ClassVar[str] = ""
    """A short description of what it updates, for the manual."""
    example: ClassVar[str] = ""
    """A YAML example of a `follows_leader` entry with a comment on every option. It is copied into config/quorate.yaml."""
    poll_interval_s: ClassVar[float] = POLL_INTERVAL_S
    """How often the leader reads a route that is right."""
    watches_for_late_updates: ClassVar[bool] = False
    """Whether to read the route every 2 s, not every 10 s, in the first minute of an epoch.

    It is for a system without compare-and-set, in which a former leader's request can take effect after this leader's.
    """
    timeout_s: float = 0.0
    """How long a read or an update may take, if that is longer than usual."""

    def __init__(self, options: OptionsT) -> None:
        self._options = options

    @property
    @abc.abstractmethod
    def name(self) -> str:
        """The name in messages and metrics: the type and a unique identifier, such as `dns db.example.test`."""

    @abc.abstractmethod
    async def read_state(self, leader: Leader) -> EndpointState:
        """Read the route where clients see it, within 5 s. Changes nothing."""

    @abc.abstractmethod
    async def update(self, leader: Leader, guard: Guard) -> None:
        """Point the route to `leader`. Idempotent; completes a partial update.

        Call `guard.permit()` immediately before each write. If the system supports compare-and-set, the write carries the leader's epoch
        and raises `Superseded` if a newer epoch is stored there.
        """

    async def verify_access(self, candidate: Leader) -> None:  # noqa: ARG002 - for subclasses
        """Raise ActionError if this node could not point the route to `candidate`, which is itself, or AccessUnknown.

        It proves write access as far as the system allows, with one request to each server, and changes nothing. Every member calls it
        regularly, without a lease and without an epoch.
        """
        raise AccessUnknown("its type has no test")

    async def withdraw(self, former: Leader) -> None:  # noqa: B027 - optional
        """Make the route point to no node if it points to `former`, which is this node, because its service is starting as a standby.

        It is for a route with compare-and-set that does not close its connections when it moves. No lease is held. Raises ActionError.
        """

    async def close(self) -> None:  # noqa: B027 - optional
        """Close the connections that are kept between polls."""


AnyEndpoint = LeaderEndpoint[Any]


class PauseRegister(Protocol):
    """The record, shared by all members, of the databases that quorate has paused in each proxy. All methods raise CoordinationError.

    With `only_own`, the entries of other nodes are ignored.
    """

    async def add(self, proxy: str, databases: Collection[str]) -> None: ...
    async def read(self, proxy: str, *, only_own: bool = False) -> frozenset[str]: ...
    async def clear(self, proxy: str, *, only_own: bool = False) -> None: ...


class PausableEndpoint[OptionsT: BaseModel](LeaderEndpoint[OptionsT]):
    """A proxy that can make its clients wait while the primary is replaced. `update` ends a pause that any node has begun."""

    register: PauseRegister
    """Set before any other method is called."""

    @abc.abstractmethod
    async def pause(self) -> None:
        """Hold new transactions, and wait a limited time for the running ones. Raises ActionError if clients may see errors."""

    @abc.abstractmethod
    async def resume(self) -> None:
        """End a pause that this node has begun, if it is still in effect. Raises ActionError."""


class EndpointEventKind(StrEnum):
    """The kinds of events of a route."""

    UPDATED = "turned"
    """The route now points entirely to this node, for the first time in this epoch or after a correction."""
    DRIFTED = "drifted"
    """The route pointed to this node, and another client has changed it."""
    FAILED = "failed"
    """The route cannot be read or updated."""
    SUPERSEDED = "overtaken"
    """A newer epoch has updated the route."""
    CIRCUIT = "circuit"
    """The state of the provider's circuit breaker has changed."""


@dataclass(frozen=True, slots=True)
class EndpointEvent:
    """An event of the route `name` in `epoch`."""

    kind: EndpointEventKind
    name: str
    epoch: int
    sentence: str
