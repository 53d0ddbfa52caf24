"""Whether a member of a Postgres group could archive WAL.

The backup check does the work (jobs/backups/check.py), because a repository may take minutes to respond.
"""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="its WAL would be missing from the backups, and would fill its disk",
    remedy="Run `quorate backup setup` there, and correct what it reports",
    applies=lambda context: context.group.backups,
    needs_agent=True,
    every_s=5.0,
)
async def wal_archive(context: Context) -> AsyncIterator[Observation]:
    """Each member is set up for archiving, and can write to every repository."""
    assert context.agent is not None
    problem = context.agent.backup_problem(context.group_name)
    if problem is None:
        yield unknown("", f"{context.node} needs a running Postgres for the test, and a repository that the leader has read")
    elif problem:
        yield failed("", f"{context.node} could not archive as the primary ({problem})")
