"""Whether a standby of a plain service would serve clients, according to the group's own checks."""

from __future__ import annotations

from collections.abc import AsyncIterator

from agent.configuration.engine_section import service_of
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, unknown
from checks.base import Status


def _standby_checks(context: Context) -> tuple[str, ...]:
    """The checks of a service that runs only on the leader mean nothing on the other members."""
    service = service_of(context.group, context.node)
    return service.health if service.runs == "everywhere" else ()


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="its clients would get errors after a failover",
    remedy="Repair what the check reports, or remove it from `health`",
    applies=_standby_checks,
    runs_while=lambda context: context.is_standby,
    rules_out_successor=True,
    needs_agent=True,
    every_s=5.0,
)
async def health_checks(context: Context) -> AsyncIterator[Observation]:
    """No check in a service's `health` fails on a standby, even in a way that is only an alert on the leader."""
    assert context.agent is not None
    states = context.agent.scheduler.states()
    for name in _standby_checks(context):
        state = states.get(name)
        if state is None or state.status is Status.UNKNOWN:
            yield unknown(name, f"the check {name} has no result on {context.node}")
        elif state.status is Status.UNHEALTHY:
            yield failed(name, f"the check {name} fails on {context.node} ({state.sentence})")
        else:
            yield passed(name)
