"""Detects a Postgres that stays in recovery without accepting connections, and that a restart would bring up."""

from __future__ import annotations

from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import GroupHistory, restart_reason
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

STUCK_S = 5.0


class StuckStart:
    """Watches one instance. A start gets stuck when Postgres restarts itself, or was started before the agent knew the leader."""

    def __init__(self, instance: PostgresInstance, clock: Clock) -> None:
        self._instance = instance
        self._clock = clock
        self._checked: Instant | None = None
        self._reason = ""

    async def reason(self, service: ServiceView, group: GroupHistory) -> str:
        """Return why the server has to be restarted, or "". This reads the WAL at most once every STUCK_S."""
        now = self._clock.now()
        if service.state is not ServiceState.STARTING:
            self._checked = None
            self._reason = ""
        elif self._checked is None:
            self._checked = now
        elif observer_elapsed_s(self._checked, now) >= STUCK_S:
            self._reason = await restart_reason(self._instance, group)
            self._checked = now
        return self._reason
