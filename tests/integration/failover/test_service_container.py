"""Tests of the service engine with a container in a real Docker Engine: what it learns from the kernel and what needs Docker."""

import asyncio
import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from actions.base import ActionError
from agent.configuration.sections.instances import Service as Section
from agent.decision.view import ServiceState, ServiceView
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.container import container_of
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import TargetKind
from agent.watchdog.protocol import Acknowledged, Done, Register
from agent.watchdog.targets import pids_of
from tests.guards import GUARD
from tests.plugins.left_out import does_not_apply
from tests.polling import WAIT_LIMIT_S, eventually, eventually_async
from tests.servers.docker import DockerServer
from tests.servers.freezing import freeze
from tests.servers.watchdog_process import WatchdogProcess

pytestmark = [pytest.mark.slow, pytest.mark.extended]

IGNORES_TERM = "trap '' TERM; sleep 60 & sleep 60"
"""A container command that ignores the stop signal and has a child process."""
EXITS_ON_TERM = "trap 'exit 0' TERM; sleep 60 & wait"

ServiceFactory = Callable[..., ServiceAdapter]


@pytest.fixture
def make_service(docker: DockerServer, tmp_path: Path) -> Iterator[ServiceFactory]:
    """Provide a factory for the adapter of the container `job`, created as a starting agent would."""

    def create(runs: str = "leader", **keys: object) -> ServiceAdapter:
        section = Section.model_validate({"runs": runs, "container": "job", "docker_host": docker.host, **keys})
        container = container_of(section, tmp_path / "g.cgroup", 0.5)
        assert container is not None
        return ServiceAdapter(section, container.target, tmp_path / "g.leads", SystemClock(), container)

    yield create
    docker.thaw()
    docker.remove("job")


async def read(service: ServiceAdapter) -> ServiceView:
    return await service.read(1.0)


async def has_state(service: ServiceAdapter, state: ServiceState) -> bool:
    return (await read(service)).state is state


async def is_unhealthy(service: ServiceAdapter, message: str) -> bool:
    return message in (await read(service)).unhealthy_reason


async def try_fence(service: ServiceAdapter) -> bool:
    """Fence the service and return whether that succeeded. Fencing fails while Docker is restarting the container."""
    try:
        await service.fence(GUARD)
    except ActionError:
        return False
    return True


def state_of(docker: DockerServer) -> str:
    return docker.cli("inspect", "--format={{.State.Status}} {{.State.ExitCode}}", "job")


async def test_container_is_stopped_by_its_signal_or_killed_after_the_timeout(docker: DockerServer, make_service: ServiceFactory) -> None:
    docker.create("job", EXITS_ON_TERM)
    service = make_service(stop_timeout="20s")
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    assert (await read(service)).state is ServiceState.PRIMARY
    assert (service.guarded_as, state_of(docker)) == (TargetKind.CGROUP, "running 0")
    await eventually_async(lambda: len(pids_of(service.target)) == 2, what="its trap is set")
    assert await service.stop(GUARD) == FIXED_POSITION
    assert state_of(docker) == "exited 0"
    docker.create("job", IGNORES_TERM)
    service = make_service(stop_timeout="500ms")
    await service.promote(None, (), GUARD)
    assert await service.stop(GUARD) is None, "the container had to be killed"
    assert pids_of(service.target) == ()


async def test_fence_kills_the_container_even_if_it_is_paused_or_docker_hangs(docker: DockerServer, make_service: ServiceFactory) -> None:
    docker.create("job", IGNORES_TERM)
    service = make_service()
    await service.start(GUARD)
    for condition in ("running", "paused", "daemon frozen"):
        await service.promote(None, (), GUARD)
        if condition == "paused":
            docker.cli("pause", "job")
            await eventually_async(lambda: is_unhealthy(service, "job is paused"))
        if condition == "daemon frozen":
            docker.freeze()
        started_s = time.monotonic()
        await service.fence(GUARD)
        assert time.monotonic() - started_s < WAIT_LIMIT_S, condition
        assert pids_of(service.target) == (), condition
        assert (await read(service)).state is ServiceState.DOWN


async def test_killed_container_counts_as_down_and_can_be_promoted_before_docker_notices_its_exit(
    docker: DockerServer, make_service: ServiceFactory
) -> None:
    if (containerd := docker.own_containerd) is None:
        does_not_apply("the engine uses this machine's containerd")
    docker.create("job", IGNORES_TERM)
    service = make_service()
    await service.promote(None, (), GUARD)
    first = Path(f"/proc/{docker.cli('inspect', '--format={{.State.Pid}}', 'job')}")
    freeze(containerd)
    try:
        await service.fence(GUARD)
        await eventually_async(lambda: not first.exists())
        assert state_of(docker) == "running 0"
        await service._container.refresh()  # type: ignore[union-attr]  # a normal poll would not wait for the reply
        observation = await read(service)
        assert (observation.state, observation.unhealthy_reason) == (ServiceState.DOWN, "")
        asyncio.get_running_loop().call_later(0.3, os.kill, containerd, signal.SIGCONT)
        await service.promote(None, (), GUARD)
    finally:
        os.kill(containerd, signal.SIGCONT)
    assert await has_state(service, ServiceState.PRIMARY)


async def test_hanging_or_unreachable_docker_does_not_mean_the_container_is_down(
    docker: DockerServer, make_service: ServiceFactory
) -> None:
    docker.create("job", IGNORES_TERM)
    leader = make_service()
    await leader.promote(None, (), GUARD)
    docker.freeze()
    started_s = time.monotonic()
    observation = await read(leader)
    assert (observation.state, observation.unhealthy_reason) == (ServiceState.PRIMARY, ""), "the container runs regardless of the daemon"
    assert time.monotonic() - started_s < WAIT_LIMIT_S, "the read does not wait for Docker"
    unaware = make_service(docker_host="unix:///nowhere/docker.sock")
    unaware._container._link.unlink()  # type: ignore[union-attr]  # simulate an agent that has never seen this container
    observation = await read(unaware)
    assert (observation.state, observation.unhealthy_reason) == (
        ServiceState.UNKNOWN,
        "Docker is unreachable: No such file or directory (unix:///nowhere/docker.sock)",
    )
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await unaware.start(GUARD)
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await unaware.fence(GUARD)
    docker.thaw()
    await eventually_async(lambda: has_state(make_service(), ServiceState.PRIMARY), what="a restarted agent finds the container")
    await leader.close()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--restart=always",), "docker update --restart=no job"),
        (("--restart=on-failure",), "restart policy on-failure"),
        (("--rm",), "created with --rm"),
        (None, "container job does not exist"),
    ],
)
async def test_container_that_cannot_be_fenced_reliably_is_not_eligible(
    docker: DockerServer, make_service: ServiceFactory, options: tuple[str, ...] | None, message: str
) -> None:
    if options is not None:
        docker.create("job", IGNORES_TERM, *options)
    service = make_service()
    with pytest.raises(ActionError, match=message):
        await service.start(GUARD)
    with pytest.raises(ActionError, match=message):
        await service.promote(None, (), GUARD)
    observation = await read(service)
    assert (observation.state, message in observation.unhealthy_reason) == (ServiceState.DOWN, True)


async def test_fenced_container_with_restart_always_stays_down(docker: DockerServer, make_service: ServiceFactory) -> None:
    docker.create("job", IGNORES_TERM, "--restart=always")
    docker.cli("start", "job")
    service = make_service()
    await eventually_async(lambda: has_state(service, ServiceState.PRIMARY), what="the manually started container is seen")
    await eventually_async(lambda: try_fence(service), 60.0, "a fence succeeds, retried as the agent would")
    assert state_of(docker).startswith("exited"), "Docker does not restart the container"
    assert pids_of(service.target) == ()


async def test_recreated_container_is_found_and_can_be_fenced(docker: DockerServer, make_service: ServiceFactory) -> None:
    docker.create("job", IGNORES_TERM)
    service = make_service()
    await service.promote(None, (), GUARD)
    docker.create("job", IGNORES_TERM)
    assert (await read(service)).state is ServiceState.DOWN
    docker.cli("start", "job")
    await eventually_async(lambda: has_state(service, ServiceState.PRIMARY))
    await service.fence(GUARD)
    assert pids_of(service.target) == ()
    await eventually_async(lambda: state_of(docker) == "exited 137")


async def test_container_that_runs_everywhere_is_started_and_survives_a_fence(docker: DockerServer, make_service: ServiceFactory) -> None:
    docker.create("job", IGNORES_TERM, "--restart=unless-stopped")
    service = make_service("everywhere")
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert state_of(docker) == "running 0"
    assert service.guarded_as is TargetKind.ADDRESSES


async def test_watchdog_kills_the_container_when_the_agent_is_dead_and_docker_hangs(
    docker: DockerServer, make_service: ServiceFactory, tmp_path: Path
) -> None:
    docker.create("job", IGNORES_TERM)
    service = make_service()
    await service.start(GUARD)
    with ExitStack() as stack:
        (tmp_path / "watchdog").mkdir(mode=0o700)
        watchdog = WatchdogProcess(tmp_path / "watchdog", stack)
        register = Register("g", str(service.data_dir), service.owner_uid, 0.5, (), service.guarded_as.value)
        assert isinstance(watchdog.ask(register), Done)
        assert isinstance(watchdog.arm(3.0), Acknowledged)
        await service.promote(None, (), GUARD)
        cgroup = service._target
        assert cgroup is not None
        eventually(lambda: len(pids_of(cgroup)) == 3, what="its shell has started both children")
        docker.freeze()
        eventually(lambda: pids_of(service.target) == (), what="the deadline passed")
        docker.thaw()
        with contextlib.suppress(subprocess.CalledProcessError):  # the container may be killed before Docker reports it as started
            docker.cli("start", "job")
        eventually(lambda: not state_of(docker).startswith("running"), what="the container is killed again without a valid deadline")
