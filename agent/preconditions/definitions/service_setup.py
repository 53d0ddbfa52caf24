"""What a group of a plain service needs."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from functools import partial

from agent.configuration.address import host_and_port
from agent.configuration.engine_section import service_of
from agent.decision.severity import Severity
from agent.engines.service.processes import autostart_problem, read_unit_facts, unit_problem
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition, unknown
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


@precondition(Scope.MEMBER, Severity.INFO, consequence="", remedy="", only_in_check=True, in_check=Severity.CRITICAL)
def service_unit(context: Context) -> Iterator[Observation]:
    """The systemd unit of a service with `runs: leader` exists, and nothing but quorate starts it."""
    section = service_of(context.group, context.node)
    if section.unit is None or section.runs == "everywhere":
        return
    facts = read_unit_facts(section.unit)
    if not facts:
        yield unknown("", f"cannot verify {section.unit} because systemd is not responding")
        return
    for subject, problem in (("unit", unit_problem(section.unit, facts)), ("autostart", autostart_problem(section))):
        if problem:
            yield failed(subject, problem)
