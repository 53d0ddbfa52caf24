"""The scheduler's view of a check in a worker. Separate from the pool, which the agent imports only after its groups have started."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Protocol

from agent.monitoring.probing import Outcome
from checks.base import AnyCheck, Level

PARALLEL = 32
"""Concurrent runs in one process. In a worker, health checks do not count."""


class Pool(Protocol):
    """What a handle needs from `pool.WorkerPool`."""

    async def run(self, check: WorkerCheck, timeout_s: float) -> Outcome: ...

    def release(self, check: WorkerCheck) -> None: ...


@dataclass(eq=False, slots=True)
class WorkerCheck:
    """The agent's handle of a check that runs in a worker."""

    pool: Pool
    name: str
    kind: str
    level: Level
    options: object
    """Compared on reload to detect a change."""
    factory: Callable[[], AnyCheck]
    """Constructs the check in the worker; must be picklable."""
    part: str = ""
    is_plugin: bool = False
    is_health: bool = False
    """True if a group's failover depends on the check. It then never queues behind other checks."""
    is_batched: bool = False
    """True if it may run up to a second late, together with others. Waking two processes costs more CPU time than most checks do."""

    async def run(self, timeout_s: float) -> Outcome:
        return await self.pool.run(self, timeout_s)

    async def close(self) -> None:
        self.pool.release(self)
