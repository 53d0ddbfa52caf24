"""One Sentinel's typed view of one master. Supports Redis 5 and later. Pure.

Replies are flat lists of names and values. The master's address comes from `get-master-addr-by-name`, not from the `ip` of `sentinel
master`: towards the end of a failover, only the former reports the new master as soon as it has been promoted.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass

from agent.toolkit.hosts import with_port
from checks.base import Facts

STALE_LINK_FACTOR = 10
"""Sentinel never promotes a replica whose link has been down for this multiple of down-after-milliseconds."""
DOWN_FLAGS = frozenset({"s_down", "o_down", "disconnected"})
"""The flags of an instance that this Sentinel cannot reach."""


@dataclass(frozen=True, slots=True)
class InstanceFacts:
    """A Redis as this Sentinel sees it. `address` is HOST:PORT, an IPv6 host in brackets."""

    address: str
    is_down: bool
    is_linked: bool
    """Whether a replica's link to its master is up. True for a master."""
    priority: int
    """A replica's replica-priority. The lowest is promoted first, and 0 never."""
    offset_bytes: int
    heard_s: float
    """The time since its last valid reply to this Sentinel."""
    is_stale: bool = False
    """Its link has been down for so long that Sentinel would not choose it."""


@dataclass(frozen=True, slots=True)
class SentinelFacts(Facts):
    """A snapshot of one Sentinel's view."""

    master: str
    """The address that it sends clients to."""
    epoch: int
    """The config epoch of that master, which increases with each failover."""
    is_down: bool
    """Whether a quorum has agreed that the master is down (o_down)."""
    is_failing_over: bool
    is_tilted: bool
    """Whether it is in TILT mode after a clock jump. For 30 s it then only monitors, and takes no part in failovers."""
    others: int
    """The number of other Sentinels of this master that it knows of, including dead ones."""
    quorum: int
    """The number of Sentinels that must agree that the master is down."""
    refusal: str
    """The error from SENTINEL CKQUORUM if a failover could not be authorised. Otherwise empty."""
    instances: tuple[InstanceFacts, ...]
    """The master that it last monitored, followed by its replicas."""

    @property
    def sentinels(self) -> int:
        """The number of Sentinels that the queried Sentinel knows of, including itself."""
        return self.others + 1

    @property
    def eligible_replicas(self) -> int:
        """The number of replicas that Sentinel could promote."""
        return sum(item.priority > 0 and not item.is_stale and not item.is_down for item in self.instances[1:])


def parse_pairs(reply: object) -> dict[str, str]:
    """Convert a flat list of names and values into a dictionary. Raises ValueError if the reply is not such a list."""
    if not isinstance(reply, list) or len(reply) % 2 or not all(isinstance(item, str) for item in reply):
        raise ValueError("no list of names and values")
    return dict(zip(reply[::2], reply[1::2], strict=True))


def parse_facts(address: object, master: object, replicas: object, info: object, refusal: str) -> SentinelFacts:
    """Parse the replies to get-master-addr-by-name, master, replicas and INFO. Raises ValueError or KeyError if they are invalid."""
    if not isinstance(address, list) or len(address) != 2 or not isinstance(replicas, list) or not isinstance(info, str):
        raise ValueError("no answers of a Sentinel")
    fields = parse_pairs(master)
    flags = frozenset(fields["flags"].split(","))
    return SentinelFacts(
        master=with_port(*map(str, address)),
        epoch=int(fields["config-epoch"]),
        is_down="o_down" in flags,
        is_failing_over="failover_in_progress" in flags,
        is_tilted="sentinel_tilt:1" in info.splitlines(),
        others=int(fields["num-other-sentinels"]),
        quorum=int(fields["quorum"]),
        refusal=refusal,
        instances=(_instance(fields, math.inf), *(_instance(parse_pairs(item), _max_link_down_ms(fields)) for item in replicas)),
    )


def _max_link_down_ms(master: Mapping[str, str]) -> float:
    """Return how long a replica's link to the master may be down before Sentinel will no longer promote the replica.

    The limit includes the time for which the master itself has been down.
    """
    return STALE_LINK_FACTOR * int(master["down-after-milliseconds"]) + int(master.get("s-down-time", 0))


def _instance(fields: Mapping[str, str], max_link_down_ms: float) -> InstanceFacts:
    return InstanceFacts(
        address=with_port(fields["ip"], fields["port"]),
        is_down=bool(DOWN_FLAGS & frozenset(fields["flags"].split(","))),
        is_linked=fields.get("master-link-status", "ok") == "ok",
        priority=int(fields.get("slave-priority", 0)),
        offset_bytes=int(fields.get("slave-repl-offset", 0)),
        heard_s=int(fields["last-ok-ping-reply"]) / 1000,
        is_stale=int(fields.get("master-link-down-time", 0)) > max_link_down_ms,
    )
