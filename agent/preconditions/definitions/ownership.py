"""Whether a node's groups belong to its own installation. A running agent says so itself, in the status of each group."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.decision.severity import Severity
from agent.node.ownership import foreign_groups
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition


@precondition(
    Scope.NODE,
    Severity.INFO,
    consequence="",
    remedy="",
    applies=lambda context: context.configuration.coordination.cluster and context.configuration.groups_with_a_lease,
    only_in_check=True,
    in_check=Severity.CRITICAL,
)
async def group_owner(context: Context) -> AsyncIterator[Observation]:
    """No other installation has a group of the same name under the same coordinator prefix."""
    for group, refusal in (await foreign_groups(context.configuration, context.node, context.clock)).items():
        yield failed(group, refusal)
