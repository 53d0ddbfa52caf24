"""Tests how a container's cgroup is found, and a remote Docker engine.

tests/integration/failover/test_service_container.py uses real Docker.
"""

import os
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.docker_engine import DockerEngine
from agent.engines.service.container import ServiceContainer, cgroup_of_process, default_cgroup
from agent.engines.service.processes import MOUNTS, cgroup_root
from agent.toolkit.clients.docker_client import Container, ContainerState

CREATED = ContainerState.CREATED
RUNNING = ContainerState.RUNNING
CGROUP_ROOT = cgroup_root(MOUNTS)


@pytest.mark.parametrize(
    ("parent", "has_systemd", "cgroup"),
    [
        ("", False, "docker/7f"),
        ("/jobs/night", False, "jobs/night/7f"),
        ("", True, "system.slice/docker-7f.scope"),
        ("jobs-night.slice", True, "jobs.slice/jobs-night.slice/docker-7f.scope"),
    ],
)
def test_default_cgroup_depends_on_the_parent_and_the_cgroup_driver(parent: str, has_systemd: bool, cgroup: str) -> None:
    assert default_cgroup(Container(CREATED, "7f", cgroup_parent=parent), has_systemd=has_systemd) == CGROUP_ROOT / cgroup


@pytest.mark.parametrize(
    ("cgroup_file", "cgroup"),
    [
        ("1:cpu:/docker/7f\n0::/user.slice/docker-7f.scope\n", "user.slice/docker-7f.scope"),
        ("0::/system.slice/cron.service\n", None),
        ("0::/../docker/7f\n", None),
        ("1:cpu:/docker/7f\n", None),
    ],
)
def test_pid_belongs_to_the_container_only_if_its_cgroup_matches(tmp_path: Path, cgroup_file: str, cgroup: str | None) -> None:
    (tmp_path / "12").mkdir()
    (tmp_path / "12" / "cgroup").write_text(cgroup_file, encoding="ascii")
    assert cgroup_of_process(12, "7f", tmp_path) == (None if cgroup is None else CGROUP_ROOT / cgroup)
    assert cgroup_of_process(13, "7f", tmp_path) is None


class RemoteDockerEngine(DockerEngine):
    """A Docker engine on another host, whose PIDs have no meaning on this one."""

    def __init__(self) -> None:
        super().__init__("tcp://192.0.2.1:2375", 1.0)
        self.is_running = False

    async def inspect(self, name: str) -> Container:  # noqa: ARG002 - it has one
        """Return the state of the only container, whatever `name` is."""
        return Container(RUNNING, "7f", os.getpid()) if self.is_running else Container(CREATED, "7f")

    async def has_systemd_cgroups(self) -> bool:
        return False

    async def start(self, name: str, timeout_s: float) -> None:  # noqa: ARG002 - the same
        """Mark the only container as running."""
        self.is_running = True

    async def kill(self, name: str) -> str:  # noqa: ARG002 - the same
        """Mark the only container as stopped."""
        self.is_running = False
        return ""


async def test_singleton_container_that_the_watchdog_cannot_see_is_killed_and_refused(tmp_path: Path) -> None:
    engine = RemoteDockerEngine()
    container = ServiceContainer("job", engine, tmp_path / "link", 0.5, is_leader_only=True)
    container.target = container.target._replace(uid=os.geteuid())  # as if this user had CAP_KILL
    for _ in range(2):
        with pytest.raises(ActionError, match="processes are not visible"):
            await container.start(1.0)
        assert not engine.is_running
    engine.is_running = True
    await container.poll()
    assert container.is_running_invisibly, "a container that was started manually counts as running"
    await container.complete_kill()
    assert not engine.is_running
    runs_everywhere = ServiceContainer("job", engine, tmp_path / "other", 0.5, is_leader_only=False)
    await runs_everywhere.start(1.0)
    assert runs_everywhere.is_running_invisibly, "a service that runs everywhere is never killed"
    assert runs_everywhere.start_error == ""


async def test_active_container_is_not_unhealthy_when_docker_is_unreachable(tmp_path: Path) -> None:
    """Regression test: an agent that restarted during a Docker outage demoted its healthy service, and could not prove it had stopped."""
    container = ServiceContainer("job", RemoteDockerEngine(), tmp_path / "link", 0.5, is_leader_only=True)
    container._docker_error = "docker cannot be reached"
    assert (container.problem(is_active=True), container.problem(is_active=False)) == ("", "docker cannot be reached")


async def test_failure_to_write_the_link_raises_an_action_error(tmp_path: Path) -> None:
    container = ServiceContainer("job", RemoteDockerEngine(), tmp_path / "nowhere" / "link", 0.5, is_leader_only=True)
    with pytest.raises(ActionError, match="link: No such file"):
        await container.refresh()
    assert not container.is_known
