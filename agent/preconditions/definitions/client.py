"""Whether the application works now, and would work on each candidate."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

from agent.configuration.engine_section import service_of
from agent.decision.preconditions import CLIENT_CONNECTION, CLIENT_ROUTE
from agent.decision.severity import Severity
from agent.preconditions.client.attempts import ClientAttempts, connections_of
from agent.preconditions.definition import Context, Observation, ResultName, Scope, failed, passed, precondition, unknown
from checks.base import Status

HEALTH_CHECKS = "health_checks"


def _standby_checks(context: Context) -> tuple[str, ...]:
    """The checks of a service that runs only on the leader mean nothing on the other members."""
    if context.group.engine != "service" or context.node not in context.group.members:
        return ()
    service = service_of(context.group, context.node)
    return service.health if service.runs == "everywhere" else ()


@precondition(
    Scope.VOTER,
    Severity.CRITICAL,
    consequence="its clients would get errors after a failover",
    remedy="Compare its certificate, access rules and installed packages with the leader's",
    applies=lambda context: context.once(connections_of) or _standby_checks(context),
    runs_while=lambda context: context.view is not None,
    rules_out_successor=True,
    needs_agent=True,
    every_s=5.0,
    names=(
        ResultName(
            CLIENT_CONNECTION,
            "The [application's connection](applications.md#test-the-connection) works on each candidate, if it works on the leader.",
            lambda context: ClientAttempts.of(context).has_candidates,
        ),
        ResultName(
            CLIENT_ROUTE, "The group's `client` reaches the primary through its route.", lambda context: context.group.application_client
        ),
        ResultName(
            HEALTH_CHECKS,
            "No check in a service's `health` fails on a standby, even in a way that is only an alert on the leader.",
            lambda context: context.is_standby and _standby_checks(context),
        ),
    ),
)
async def client_connection(context: Context) -> AsyncIterator[Observation]:
    """The application would work on each candidate."""
    for observation in _health(context):
        yield observation.named(HEALTH_CHECKS)
    for observation in await ClientAttempts.of(context).observe():
        yield observation


def _health(context: Context) -> Iterator[Observation]:
    assert context.agent is not None
    names = _standby_checks(context) if context.is_standby else ()
    states = context.agent.scheduler.states() if names else {}
    for name in names:
        state = states.get(name)
        if state is None or state.status is Status.UNKNOWN:
            yield unknown(name, f"the check {name} has no result on {context.node}")
        elif state.status is Status.UNHEALTHY:
            remedy = "Repair what the check reports, or remove it from `health`"
            yield failed(name, f"the check {name} fails on {context.node} ({state.sentence})", remedy=remedy)
        else:
            yield passed(name)
