"""The connections between the members of a Postgres group."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from functools import partial

from actions.postgres.instance import Upstream
from agent.configuration.engine_section import postgres_of
from agent.decision.severity import Severity
from agent.engines.postgres.probe import login_failure, monitor_logins, standby_logins
from agent.engines.postgres.settings import instance_and_upstreams
from agent.preconditions.definition import Context, Observation, Scope, precondition
from agent.preconditions.reachability import Attempt, connection_failure, failures_now, observe_members


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="that member could not be followed or monitored as the primary",
    remedy="Check its listen_addresses, firewall and pg_hba.conf, and the passwords on both nodes",
    rules_out_successor=True,
    on_request=lambda context, member: failures_now(context, member, _attempts),
    in_check=Severity.CRITICAL,
)
async def postgres_logins(context: Context) -> AsyncIterator[Observation]:
    """Every node can connect to each candidate, and log in for monitoring, replication, rewind and slot synchronisation."""
    async for observation in observe_members(context, _attempts):
        yield observation


def _attempts(context: Context) -> Iterator[Attempt]:
    configuration = context.configuration
    members = context.group.members
    servers = {name: Upstream(name, configuration.nodes[name].address, postgres_of(context.group, name).port) for name in members}
    for name, server in servers.items():
        yield Attempt(name, "connection", partial(connection_failure, server.host, server.port), is_cheap=True)
    logins = [*monitor_logins(configuration, context.group_name)]
    if context.node in members:
        instance, _ = instance_and_upstreams(configuration, context.group_name, context.node)
        logins += standby_logins(instance, servers)
    for login in logins:
        yield Attempt(login.member, f"{login.purpose} login", partial(login_failure, login))
