"""Settings in the configuration that are valid but risky."""

from __future__ import annotations

from collections.abc import Iterator

from agent.configuration.document import dotted_path
from agent.configuration.engine_section import postgres_of
from agent.configuration.postgres_settings import lacks_address, parameter_path, value_text
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition


@precondition(
    Scope.FILE,
    Severity.WARNING,
    consequence="no other node could connect to it after its next restart",
    remedy="Use `*`, or set it for each member",
)
def listen_addresses(context: Context) -> Iterator[Observation]:
    """A `listen_addresses` in `postgres.parameters` includes the member's address."""
    for name, group in context.configuration.groups.items():
        for node in group.members if group.engine == "postgres" else ():
            instance = postgres_of(group, node)
            address = context.configuration.nodes[node].address
            for key, value in instance.parameters.items():
                if key.lower() == "listen_addresses" and instance.published_port is None and lacks_address(value_text(value), address):
                    place = dotted_path(parameter_path(name, group, node, key))
                    yield failed(f"{name}/{node}", f"{place} lacks {address}, the address of {node}", group=name)
