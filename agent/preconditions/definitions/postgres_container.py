"""Whether Docker keeps a member's Postgres and its agent together."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from agent.configuration.engine_section import postgres_of
from agent.decision.severity import Severity
from agent.preconditions.definition import Context, Observation, Scope, failed, precondition

SIDECAR_BIN_DIR = Path("/opt/quorate/database")
"""The programs with which a sidecar runs commands in the database's container."""


def _is_docker_sidecar(context: Context) -> bool:
    """Kubernetes does not count, because a pod keeps its containers together."""
    return (
        context.agent is not None
        and context.in_container
        and not context.agent.environment.get("KUBERNETES_SERVICE_HOST")
        and postgres_of(context.group, context.node).bin_dir == SIDECAR_BIN_DIR
    )


@precondition(
    Scope.MEMBER,
    Severity.INFO,
    consequence="a restart of Docker can leave the database down",
    remedy="Run Postgres and its agent in one container (docs/compose.md#members)",
    applies=_is_docker_sidecar,
    needs_agent=True,
    confirm_s=0.0,
)
def single_container(context: Context) -> Iterator[Observation]:
    """In Docker, Postgres and its agent run in one container."""
    yield failed("", f"{context.node} is two containers")
