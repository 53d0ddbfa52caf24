"""What a promotion needs of its host, whatever the engine."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator

from actions.base import ActionError
from agent.configuration.engine_section import instance_of
from agent.configuration.remote_fence import fill_placeholders
from agent.configuration.sections.instances import Postgres, Redis
from agent.decision.election.quorum import is_fresh
from agent.decision.severity import Severity
from agent.decision.view import ServiceState
from agent.preconditions.definition import Context, Observation, Scope, failed, passed, precondition, unknown
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.text import reason_of, size_text

MIN_FREE_BYTES = 32 << 20
"""Two WAL segments. A promotion of Postgres copies the current one to the new timeline."""
DOCKER_TIMEOUT_S = 3.0


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="it could not be promoted, or would soon refuse writes",
    remedy="Free space, or mount the file system for writing",
    applies=lambda context: context.group.engine in ("postgres", "redis"),
    rules_out_successor=True,
)
def data_disk(context: Context) -> Iterator[Observation]:
    """The file systems of the data directory and of the WAL are writable, and have 32 MiB free."""
    instance = instance_of(context.group, context.node)
    assert isinstance(instance, Postgres | Redis)
    wal = instance.data_dir / "pg_wal"
    for directory in (instance.data_dir, *([wal] if os.path.islink(wal) else [])):  # noqa: PTH114 - unlike Path, it raises no PermissionError
        try:
            disk = os.statvfs(directory)
        except OSError as error:
            yield unknown(str(directory), f"cannot examine {directory} on {context.node}: {reason_of(error)}")
            continue
        if disk.f_flag & os.ST_RDONLY:
            yield failed(str(directory), f"{directory} on {context.node} is mounted read-only")
        elif disk.f_bavail * disk.f_frsize < MIN_FREE_BYTES:
            yield failed(str(directory), f"{directory} on {context.node} has less than {size_text(MIN_FREE_BYTES)} free")
        elif disk.f_files and not disk.f_favail:
            yield failed(str(directory), f"{directory} on {context.node} has no free inodes")
        else:
            yield passed(str(directory))


@precondition(
    Scope.MEMBER,
    Severity.WARNING,
    consequence="a former primary that its own fences have not stopped would block the failover",
    remedy="Correct remote_fence.docker, or this host's access to that Docker Engine",
    applies=lambda context: context.group.remote_fence and context.group.remote_fence.docker,
    every_s=60.0,
)
async def remote_fence(context: Context) -> AsyncIterator[Observation]:
    """The container of every other member can be found at its Docker Engine. A command or webhook cannot be tested without fencing."""
    assert context.group.remote_fence is not None
    docker = context.group.remote_fence.docker
    assert docker is not None
    module = await import_in_thread("actions.docker_engine")
    for name, container in docker.containers.items():
        if name == context.node:
            continue
        if not _is_running(context, name):
            yield unknown(name, f"the service on {name} is not known to be running")
            continue
        address = fill_placeholders(docker.engine, name, context.configuration.nodes[name].address, 0)
        try:
            found = await module.DockerEngine(address, DOCKER_TIMEOUT_S, docker.client_tls).inspect(container)
        except ActionError as error:
            yield failed(name, f"{context.node} could not fence {name} ({error})")
        else:
            yield passed(name) if found.container_id else failed(name, f"{context.node} finds no container {container} of {name}")


def _is_running(context: Context, name: str) -> bool:
    """Return whether the member's container should exist. Before the first start, every one is tried."""
    if (view := context.view) is None:
        return True
    member = view.members.get(name)
    running_states = (ServiceState.PRIMARY,) if context.group.engine == "service" else (ServiceState.PRIMARY, ServiceState.STANDBY)
    return member is not None and member.state in running_states and is_fresh(member, view.group.renew_s, context.clock.now())
