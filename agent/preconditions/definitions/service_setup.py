"""What a group of a plain service needs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from functools import partial

from agent.configuration.address import host_and_port
from agent.configuration.engine_section import service_of
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, precondition
from agent.preconditions.reachability import Attempt, connection_failure, observe_members


def _agent_connections(context: Context) -> Iterator[Attempt]:
    for name in context.group.members:
        if service_of(context.group, name).probe_port is None:
            connect = partial(connection_failure, *host_and_port(context.configuration.nodes[name].api))
            yield Attempt(name, "API connection", connect, is_cheap=True)


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="that member would be voted down as the leader",
    remedy="Check its `api` address and the firewall",
    applies=lambda context: any(_agent_connections(context)),
    rules_out_successor=True,
    needs_agent=True,
)
async def service_probe(context: Context) -> AsyncIterator[Observation]:
    """Every node can connect to the agent of each candidate whose service is probed through its agent."""
    async for observation in observe_members(context, _agent_connections):
        yield observation
