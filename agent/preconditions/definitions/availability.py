"""What the record of availability needs."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition


@precondition(
    Scope.NODE,
    Severity.WARNING,
    consequence="recent outages are forgotten when the agent stops",
    remedy="Check the free space and the permissions of state_dir",
    needs_agent=True,
)
async def availability_history(context: Context) -> AsyncIterator[Observation]:
    """The agent can save the history of availability."""
    if context.agent is not None and (error := context.agent.history_error()):
        yield failed("", f"{context.node} cannot save its history ({error})")
