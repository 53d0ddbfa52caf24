"""Notices a Postgres that stays in recovery without accepting connections, and that another start would bring up."""

from __future__ import annotations

from actions.postgres.instance import PostgresInstance
from actions.postgres.lifecycle import GroupHistory, why_restart
from agent.decision.view import ServiceState, ServiceView
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

STUCK_S = 5.0


class StuckStart:
    """Watches one instance. It happens when Postgres restarts itself, or when the agent started it before it knew the leader."""

    def __init__(self, instance: PostgresInstance, clock: Clock) -> None:
        self._instance = instance
        self._clock = clock
        self._checked: Instant | None = None
        self._reason = ""

    async def reason(self, service: ServiceView, group: GroupHistory) -> str:
        """Why the server has to be restarted; empty if it need not be. Reads the WAL at most every STUCK_S."""
        now = self._clock.now()
        if service.state is not ServiceState.STARTING:
            self._checked = None
            self._reason = ""
        elif self._checked is None:
            self._checked = now
        elif observer_elapsed_s(self._checked, now) >= STUCK_S:
            self._checked, self._reason = now, await why_restart(self._instance, group)
        return self._reason
