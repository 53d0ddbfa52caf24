"""Tests of the service engine with a container in a real Docker Engine: what it learns from the kernel and what needs Docker."""

from __future__ import annotations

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
from agent.configuration.instances import Service as Section
from agent.decision.view import ServiceState, ServiceView
from agent.engines.service.adapter import ServiceAdapter
from agent.engines.service.container import container_of
from agent.engines.service.rules import FIXED_POSITION
from agent.toolkit.clock import SystemClock
from agent.watchdog.deadline import TargetKind
from agent.watchdog.places import pids_of
from agent.watchdog.protocol import Acknowledged, Done, Register
from tests.guards import GUARD
from tests.plugins.left_out import does_not_apply
from tests.polling import PATIENCE_S, eventually, eventually_async
from tests.servers.docker import DockerServer
from tests.servers.freezing import freeze
from tests.servers.watchdog_process import Running

pytestmark = pytest.mark.slow

PATIENT = "trap '' TERM; sleep 60 & sleep 60"
"""A container command that ignores the stop signal and has a child process."""
POLITE = "trap 'exit 0' TERM; sleep 60 & wait"

Make = Callable[..., ServiceAdapter]


@pytest.fixture
def make(docker: DockerServer, tmp_path: Path) -> Iterator[Make]:
    """Provide a factory for the adapter of the container `job`, created as a starting agent would."""

    def new(runs: str = "leader", **keys: object) -> ServiceAdapter:
        section = Section.model_validate({"runs": runs, "container": "job", "docker_host": docker.host, **keys})
        container = container_of(section, tmp_path / "g.cgroup", 0.5)
        assert container is not None
        return ServiceAdapter(section, container.target, tmp_path / "g.leads", SystemClock(), container)

    yield new
    docker.thaw()
    docker.remove("job")


async def read(service: ServiceAdapter) -> ServiceView:
    return await service.read(1.0)


async def is_in(service: ServiceAdapter, state: ServiceState) -> bool:
    return (await read(service)).state is state


async def is_unwell(service: ServiceAdapter, said: str) -> bool:
    return said in (await read(service)).unhealthy_reason


async def is_fenced(service: ServiceAdapter) -> bool:
    """Fence the service and return whether that was confirmed. It fails if Docker is just restarting the container."""
    try:
        await service.fence(GUARD)
    except ActionError:
        return False
    return True


def state_of(docker: DockerServer) -> str:
    return docker.tell("inspect", "--format={{.State.Status}} {{.State.ExitCode}}", "job")


async def test_it_leads_is_stopped_by_its_signal_and_killed_after_its_grace(docker: DockerServer, make: Make) -> None:
    docker.create("job", POLITE)
    service = make(stop_timeout="20s")
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    assert (await read(service)).state is ServiceState.PRIMARY
    assert (service.guarded_as, state_of(docker)) == (TargetKind.CGROUP, "running 0")
    await eventually_async(lambda: len(service._pids()) == 2, what="its trap is set")
    assert await service.stop(GUARD) == FIXED_POSITION
    assert state_of(docker) == "exited 0"
    docker.create("job", PATIENT)
    service = make(stop_timeout="500ms")
    await service.promote(None, (), GUARD)
    assert await service.stop(GUARD) is None, "the container had to be killed"
    assert service.main_pid() is None


async def test_a_fence_kills_it_at_once_paused_or_not_and_without_docker(docker: DockerServer, make: Make) -> None:
    docker.create("job", PATIENT)
    service = make()
    await service.start(GUARD)
    for before in ("running", "paused", "daemon frozen"):
        await service.promote(None, (), GUARD)
        if before == "paused":
            docker.tell("pause", "job")
            await eventually_async(lambda: is_unwell(service, "job is paused"))
        if before == "daemon frozen":
            docker.freeze()
        began_s = time.monotonic()
        await service.fence(GUARD)
        assert time.monotonic() - began_s < PATIENCE_S, before
        assert service.main_pid() is None, before
        assert (await read(service)).state is ServiceState.DOWN


async def test_while_docker_has_not_heard_of_its_end_it_is_down_and_can_lead_again(docker: DockerServer, make: Make) -> None:
    if (containerd := docker.own_containerd) is None:
        does_not_apply("the engine uses this machine's containerd")
    docker.create("job", PATIENT)
    service = make()
    await service.promote(None, (), GUARD)
    first = Path(f"/proc/{docker.tell('inspect', '--format={{.State.Pid}}', 'job')}")
    freeze(containerd)
    try:
        await service.fence(GUARD)
        await eventually_async(lambda: not first.exists())
        assert state_of(docker) == "running 0"
        await service._container.refresh()  # type: ignore[union-attr]  # a normal poll would not wait for the reply
        seen = await read(service)
        assert (seen.state, seen.unhealthy_reason) == (ServiceState.DOWN, "")
        asyncio.get_running_loop().call_later(0.3, os.kill, containerd, signal.SIGCONT)
        await service.promote(None, (), GUARD)
    finally:
        os.kill(containerd, signal.SIGCONT)
    assert await is_in(service, ServiceState.PRIMARY)


async def test_a_daemon_that_hangs_or_is_away_proves_nothing(docker: DockerServer, make: Make) -> None:
    docker.create("job", PATIENT)
    leader = make()
    await leader.promote(None, (), GUARD)
    docker.freeze()
    began_s = time.monotonic()
    seen = await read(leader)
    assert (seen.state, seen.unhealthy_reason) == (ServiceState.PRIMARY, ""), "the container runs regardless of the daemon"
    assert time.monotonic() - began_s < PATIENCE_S, "the read does not wait for Docker"
    stranger = make(docker_host="unix:///nowhere/docker.sock")
    stranger._container._link.unlink()  # type: ignore[union-attr]  # simulate an agent that has never seen this container
    seen = await read(stranger)
    assert (seen.state, seen.unhealthy_reason) == (ServiceState.UNKNOWN, "Docker is unreachable: No such file or directory")
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await stranger.start(GUARD)
    with pytest.raises(ActionError, match="Docker is unreachable"):
        await stranger.fence(GUARD)
    docker.thaw()
    await eventually_async(lambda: is_in(make(), ServiceState.PRIMARY), what="a restarted agent finds the container")
    await leader.close()


@pytest.mark.parametrize(
    ("options", "said"),
    [
        (("--restart=always",), "docker update --restart=no job"),
        (("--restart=on-failure",), "restart policy on-failure"),
        (("--rm",), "created with --rm"),
        (None, "container job does not exist"),
    ],
)
async def test_what_a_fence_would_not_end_for_good_never_stands_by(
    docker: DockerServer, make: Make, options: tuple[str, ...] | None, said: str
) -> None:
    if options is not None:
        docker.create("job", PATIENT, *options)
    service = make()
    with pytest.raises(ActionError, match=said):
        await service.start(GUARD)
    with pytest.raises(ActionError, match=said):
        await service.promote(None, (), GUARD)
    seen = await read(service)
    assert (seen.state, said in seen.unhealthy_reason) == (ServiceState.DOWN, True)


async def test_a_stray_that_docker_would_start_again_stays_down(docker: DockerServer, make: Make) -> None:
    docker.create("job", PATIENT, "--restart=always")
    docker.tell("start", "job")
    service = make()
    await eventually_async(lambda: is_in(service, ServiceState.PRIMARY), what="the manually started container is seen")
    await eventually_async(lambda: is_fenced(service), 60.0, "a fence succeeds, retried as the agent would")
    assert state_of(docker).startswith("exited"), "Docker does not restart the container"
    assert service.main_pid() is None


async def test_one_that_is_made_anew_is_found_and_guarded(docker: DockerServer, make: Make) -> None:
    docker.create("job", PATIENT)
    service = make()
    await service.promote(None, (), GUARD)
    docker.create("job", PATIENT)
    assert (await read(service)).state is ServiceState.DOWN
    docker.tell("start", "job")
    await eventually_async(lambda: is_in(service, ServiceState.PRIMARY))
    await service.fence(GUARD)
    assert service.main_pid() is None
    await eventually_async(lambda: state_of(docker) == "exited 137")


async def test_what_runs_everywhere_is_started_and_lives_on(docker: DockerServer, make: Make) -> None:
    docker.create("job", PATIENT, "--restart=unless-stopped")
    service = make("everywhere")
    await service.start(GUARD)
    assert (await read(service)).state is ServiceState.STANDBY
    await service.promote(None, (), GUARD)
    await service.fence(GUARD)
    assert state_of(docker) == "running 0"
    assert service.guarded_as is TargetKind.ADDRESSES


async def test_the_watchdog_ends_it_when_the_agent_is_dead_and_docker_hangs(docker: DockerServer, make: Make, tmp_path: Path) -> None:
    docker.create("job", PATIENT)
    service = make()
    await service.start(GUARD)
    with ExitStack() as stack:
        (tmp_path / "watchdog").mkdir(mode=0o700)
        watchdog = Running(tmp_path / "watchdog", stack)
        register = Register("g", str(service.data_dir), service.owner_uid, 0.5, (), service.guarded_as.value)
        assert isinstance(watchdog.ask(register), Done)
        assert isinstance(watchdog.arm(3.0), Acknowledged)
        await service.promote(None, (), GUARD)
        place = service._target
        assert place is not None
        eventually(lambda: len(pids_of(place)) == 3, what="its shell has started both children")
        docker.freeze()
        eventually(lambda: service.main_pid() is None, what="the deadline passed")
        docker.thaw()
        with contextlib.suppress(subprocess.CalledProcessError):  # the container may be killed before Docker reports it as started
            docker.tell("start", "job")
        eventually(lambda: not state_of(docker).startswith("running"), what="the container is killed again without a valid deadline")
