"""The rules of each engine by name, and the entry point that runs the decision core with them. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from agent.decision import decide as core
from agent.decision.decide import Decision
from agent.decision.engine_contract import Engine
from agent.decision.memory import Memory
from agent.decision.view import View
from agent.engines.postgres.rules import PostgresEngine
from agent.engines.redis.rules import RedisEngine
from agent.engines.service.rules import ServiceEngine
from agent.toolkit.instant import Instant

ENGINES: Mapping[str, Engine] = {"postgres": PostgresEngine(), "redis": RedisEngine(), "service": ServiceEngine()}


def decide(memory: Memory, view: View, now: Instant) -> Decision:
    """Make one decision for a group, with the rules of its engine."""
    return core.decide(memory, view, ENGINES[view.group.engine], now)
