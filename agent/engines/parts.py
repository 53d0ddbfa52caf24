"""Build the engine-specific components from the configuration: the local service and the probe of the leader's service.

An engine's client library is imported only if a group uses that engine.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass

from agent.configuration.model import Configuration
from agent.engines.contract import LeaderProbe, Service
lazy from agent.engines.postgres.adapter import postgres_service
lazy from agent.engines.postgres.leave import hand_back
lazy from agent.engines.postgres.probe import PostgresProbe
lazy from agent.engines.redis.builder import redis_service
lazy from agent.engines.redis.probe import RedisProbe
lazy from agent.engines.service.adapter import plain_service
lazy from agent.engines.service.probe import ServiceProbe


@dataclass(frozen=True, slots=True)
class EngineParts:
    """The components of an engine other than its rules, which are in engines/rules.py."""

    service: Callable[[Configuration, str, str], Service]
    """Builds the adapter of the instance that a node runs. It takes the configuration, the group and the node."""
    probe: Callable[[Configuration, str], LeaderProbe]
    """Builds the probe that tests a group's leader over the network."""
    hand_back: Callable[[Configuration, str, str], Coroutine[None, None, str]] | None = None
    """Returns a node's server to manual control, and describes the state that it is left in."""


def _postgres() -> EngineParts:
    return EngineParts(postgres_service, PostgresProbe, hand_back)


def _redis() -> EngineParts:
    return EngineParts(redis_service, RedisProbe)


def _service() -> EngineParts:
    return EngineParts(plain_service, ServiceProbe)


ENGINES: Mapping[str, Callable[[], EngineParts]] = {"postgres": _postgres, "redis": _redis, "service": _service}


def parts_of(configuration: Configuration, group: str) -> EngineParts:
    """Return the components of this group's engine."""
    return ENGINES[configuration.groups[group].engine]()
