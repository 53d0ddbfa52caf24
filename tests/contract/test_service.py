"""The contract of every engine's service (agent/engines/contract.py), tested on real processes. The decision core relies on it.

Every engine needs an entry in SERVICES, or the suite fails.
"""

from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

import pytest

from actions.base import ActionTooLate, Guard
from agent.configuration.model import EXTERNAL_FAILOVER_ENGINES
from agent.configuration.sections.instances import INSTANCES
from agent.configuration.sections.instances import Service as Section
from agent.decision.view import ServiceState
from agent.engines.contract import Service
from agent.engines.postgres.adapter import PostgresAdapter
from agent.engines.redis.adapter import RedisAdapter
from agent.engines.service.adapter import ServiceAdapter, target_of
from agent.engines.service.container import container_of
from agent.toolkit.clock import SystemClock
from agent.watchdog.targets import kill_target, pids_of
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.docker import DockerServer
from tests.servers.postgres import all_bin_dirs
from tests.servers.postgres_member import instance_of, new_server
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow

DockerFactory = Callable[[], DockerServer]
"""Starts a Docker server on demand, so that only the tests that need one start it."""
ServiceFactory = Callable[[Path, DockerFactory], AbstractContextManager[Service]]

VERSION = min(all_bin_dirs(), default="")


@contextmanager
def _postgres(_directory: Path, _docker: DockerFactory) -> Iterator[Service]:
    with new_server(VERSION) as server:
        yield PostgresAdapter(instance_of(server, "a"), {}, 2.0)


@contextmanager
def _redis(_directory: Path, _docker: DockerFactory) -> Iterator[Service]:
    with RedisMember(require_part("Redis"), "a") as member:
        yield RedisAdapter(member.instance, {}, {}, 2.0)


COMMANDS = {
    "start": ["/bin/sh", "-c", "cd {own}; sleep 60 >{own}/log 2>&1 & echo $! >{own}/pid"],
    "stop": ["/bin/sh", "-c", "kill $(cat {own}/pid)"],
}


def _generic_service(runs: str, **commands: list[str]) -> ServiceFactory:
    @contextmanager
    def make(directory: Path, _docker: DockerFactory) -> Iterator[Service]:
        (directory / "own").mkdir()
        expanded = {key: [arg.replace("{own}", str(directory / "own")) for arg in args] for key, args in commands.items()}
        section = Section.model_validate({"runs": runs, "directory": directory / "own", **expanded})
        target = target_of(section, 2.0)
        assert target is not None
        service = ServiceAdapter(section, target, directory / "mark", SystemClock())
        try:
            yield service
        finally:
            kill_target(target)
            for child in service._children:
                child.wait()

    return make


@contextmanager
def _container_service(directory: Path, docker: DockerFactory) -> Iterator[Service]:
    engine = docker()
    engine.create("one", "trap 'exit 0' TERM; sleep 60 & wait")
    section = Section.model_validate({"runs": "leader", "container": "one", "docker_host": engine.host})
    container = container_of(section, directory / "cgroup", 2.0)
    assert container is not None
    try:
        yield ServiceAdapter(section, container.target, directory / "mark", SystemClock(), container)
    finally:
        engine.remove("one")


SERVICES: Mapping[str, ServiceFactory] = {
    "postgres": _postgres,
    "redis": _redis,
    "service": _generic_service("leader", program=["/bin/sleep", "60"]),
    "service everywhere": _generic_service("everywhere", program=["/bin/sleep", "60"]),
    "service by commands": _generic_service("leader", **COMMANDS),
    "service in a container": _container_service,
}


@pytest.fixture(params=[pytest.param(name, marks=pytest.mark.extended if "container" in name else ()) for name in SERVICES])
async def service(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Service]:
    with ExitStack() as stack:
        adapter = stack.enter_context(SERVICES[request.param](tmp_path, lambda: request.getfixturevalue("docker")))
        yield adapter
        await adapter.close()


async def read_state(service: Service) -> ServiceState:
    """Return the service's state once it is known. An external program may take a moment to report it."""
    return await eventually_async(lambda: _known_state(service), 20, "the service's state is known")


async def _known_state(service: Service) -> ServiceState | None:
    observed = (await service.read(5.0)).state
    return None if observed is ServiceState.UNKNOWN else observed


def test_every_engine_is_in_this_suite() -> None:
    assert {name.split()[0] for name in SERVICES} == set(INSTANCES) - EXTERNAL_FAILOVER_ENGINES


async def test_service_goes_from_down_to_standby_to_primary(service: Service) -> None:
    assert await read_state(service) is ServiceState.DOWN
    for _ in range(2):
        await service.start(GUARD)
        assert await read_state(service) is ServiceState.STANDBY
    assert await service.stop_receiving(GUARD) == (await service.read(5.0)).position
    await service.promote(None, (), GUARD)
    assert await read_state(service) is ServiceState.PRIMARY


async def test_fence_stops_the_service_and_it_restarts_as_a_standby(service: Service) -> None:
    await service.start(GUARD)
    await service.promote(None, (), GUARD)
    for _ in range(2):
        await service.fence(GUARD)
        assert await read_state(service) is ServiceState.DOWN
    await service.start(GUARD)
    assert await read_state(service) is ServiceState.STANDBY, "a fenced service must restart as a standby"


async def test_clean_stop_returns_the_final_position(service: Service) -> None:
    await service.start(GUARD)
    await service.promote(None, (), GUARD)
    if isinstance(service, ServiceAdapter) and service._container is not None:
        await eventually_async(lambda: len(pids_of(service.target)) == 2, what="the shell's signal trap is set")
    assert await service.stop(GUARD) is not None
    assert await read_state(service) is ServiceState.DOWN


async def test_service_is_not_promoted_when_the_guard_refuses(service: Service) -> None:
    def permit() -> None:
        raise ActionTooLate("the lease ran out")

    await service.start(GUARD)
    with pytest.raises(ActionTooLate):
        await service.promote(None, (), Guard(permit, GUARD.step))
    assert await read_state(service) is not ServiceState.PRIMARY
