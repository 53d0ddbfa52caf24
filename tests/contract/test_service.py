"""The contract of every engine's service (agent/engines/contract.py), tested on real processes. The decision core relies on it.

Every engine needs an entry in SERVICES, or the suite fails.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

import pytest

from actions.base import ActionTooLate, Guard
from agent.configuration.instances import INSTANCES
from agent.configuration.instances import Service as Section
from agent.configuration.model import EXTERNAL_FAILOVER_ENGINES
from agent.decision.view import ServiceState
from agent.engines.contract import Service
from agent.engines.postgres.adapter import PostgresAdapter
from agent.engines.redis.adapter import RedisAdapter
from agent.engines.service.adapter import ServiceAdapter, target_of
from agent.engines.service.container import container_of
from agent.toolkit.clock import SystemClock
from agent.watchdog.places import kill_target
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.docker import DockerServer
from tests.servers.postgres import all_bin_dirs
from tests.servers.postgres_member import instance_of, new_server
from tests.servers.redis_member import RedisMember

pytestmark = pytest.mark.slow

Docker = Callable[[], DockerServer]
"""Starts a Docker server on demand, so that only the tests that need one start it."""
Make = Callable[[Path, Docker], AbstractContextManager[Service]]

VERSION = min(all_bin_dirs(), default="")


@contextmanager
def _postgres(_folder: Path, _docker: Docker) -> Iterator[Service]:
    with new_server(VERSION) as server:
        yield PostgresAdapter(instance_of(server, "a"), {}, 2.0)


@contextmanager
def _redis(_folder: Path, _docker: Docker) -> Iterator[Service]:
    with RedisMember(require_part("Redis"), "a") as member:
        yield RedisAdapter(member.instance, {}, {}, 2.0)


COMMANDS = {
    "start": ["/bin/sh", "-c", "cd {own}; sleep 60 >{own}/log 2>&1 & echo $! >{own}/pid"],
    "stop": ["/bin/sh", "-c", "kill $(cat {own}/pid)"],
}


def _plain(runs: str, **how: list[str]) -> Make:
    @contextmanager
    def make(folder: Path, _docker: Docker) -> Iterator[Service]:
        (folder / "own").mkdir()
        said = {key: [word.replace("{own}", str(folder / "own")) for word in words] for key, words in how.items()}
        section = Section.model_validate({"runs": runs, "directory": folder / "own", **said})
        place = target_of(section, 2.0)
        assert place is not None
        service = ServiceAdapter(section, place, folder / "mark", SystemClock())
        try:
            yield service
        finally:
            kill_target(place)
            for child in service._children:
                child.wait()

    return make


@contextmanager
def _contained(folder: Path, docker: Docker) -> Iterator[Service]:
    engine = docker()
    engine.create("one", "trap 'exit 0' TERM; sleep 60 & wait")
    section = Section.model_validate({"runs": "leader", "container": "one", "docker_host": engine.host})
    container = container_of(section, folder / "cgroup", 2.0)
    assert container is not None
    try:
        yield ServiceAdapter(section, container.target, folder / "mark", SystemClock(), container)
    finally:
        engine.remove("one")


SERVICES: Mapping[str, Make] = {
    "postgres": _postgres,
    "redis": _redis,
    "service": _plain("leader", program=["/bin/sleep", "60"]),
    "service everywhere": _plain("everywhere", program=["/bin/sleep", "60"]),
    "service by commands": _plain("leader", **COMMANDS),
    "service in a container": _contained,
}


@pytest.fixture(params=SERVICES)
async def service(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Service]:
    with ExitStack() as stack:
        made = stack.enter_context(SERVICES[request.param](tmp_path, lambda: request.getfixturevalue("docker")))
        yield made
        await made.close()


async def state(service: Service) -> ServiceState:
    """Return the service's state once it is known. An external program may take a moment to report it."""
    return await eventually_async(lambda: _known(service), 20, "the service's state is known")


async def _known(service: Service) -> ServiceState | None:
    seen = (await service.read(5.0)).state
    return None if seen is ServiceState.UNKNOWN else seen


def test_each_engine_is_here() -> None:
    assert {name.split()[0] for name in SERVICES} == set(INSTANCES) - EXTERNAL_FAILOVER_ENGINES


async def test_it_is_down_stands_by_and_leads(service: Service) -> None:
    assert await state(service) is ServiceState.DOWN
    for _ in range(2):
        await service.start(GUARD)
        assert await state(service) is ServiceState.STANDBY
    assert await service.stop_receiving(GUARD) == (await service.read(5.0)).position
    await service.promote(None, (), GUARD)
    assert await state(service) is ServiceState.PRIMARY


async def test_it_is_fenced_whatever_it_does(service: Service) -> None:
    await service.start(GUARD)
    await service.promote(None, (), GUARD)
    for _ in range(2):
        await service.fence(GUARD)
        assert await state(service) is ServiceState.DOWN
    await service.start(GUARD)
    assert await state(service) is ServiceState.STANDBY, "a fenced service must restart as a standby"


async def test_stopped_cleanly_it_says_where_it_ended(service: Service) -> None:
    await service.start(GUARD)
    await service.promote(None, (), GUARD)
    if isinstance(service, ServiceAdapter) and service._container is not None:
        await eventually_async(lambda: len(service._pids()) == 2, what="the shell's signal trap is set")
    assert await service.stop(GUARD) is not None
    assert await state(service) is ServiceState.DOWN


async def test_without_permission_it_does_not_lead(service: Service) -> None:
    def permit() -> None:
        raise ActionTooLate("the lease ran out")

    await service.start(GUARD)
    with pytest.raises(ActionTooLate):
        await service.promote(None, (), Guard(permit, GUARD.step))
    assert await state(service) is not ServiceState.PRIMARY
