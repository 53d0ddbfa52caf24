"""Tests of the docker check with a real Docker engine."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.docker import DockerCheck, DockerFacts, DockerOptions
from tests.polling import eventually_async
from tests.servers.docker import IMAGE, DockerServer

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def engine() -> Iterator[DockerServer]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with DockerServer(require_part("Docker")) as docker:
        docker.start()
        yield docker


def make(docker: DockerServer, level: Level = Level.LIVENESS, **options: str) -> DockerCheck:
    return DockerCheck(level, DockerOptions(container="job", host=docker.host, **options))


async def look(check: DockerCheck) -> Result:
    return await check.probe(10.0, RunLog())


async def test_one_that_runs_is_paused_ends_and_is_gone(engine: DockerServer) -> None:
    engine.create("job", "exec sleep 600")
    check = make(engine)
    assert (await look(check)).sentence == "job is created"
    engine.tell("start", "job")
    runs = await look(check)
    assert (runs.status, runs.sentence, runs.facts) == (Status.HEALTHY, "job is running", DockerFacts("running", "", 0, IMAGE))
    engine.tell("pause", "job")
    assert (await look(check)).is_alert_only
    engine.tell("unpause", "job")
    engine.tell("kill", "job")
    await eventually_async(lambda: engine.tell("inspect", "--format={{.State.Status}}", "job") == "exited", 20)
    ended = await look(check)
    assert (ended.status, ended.sentence) == (Status.UNHEALTHY, "job is exited (exit code 137)")
    engine.remove("job")
    assert (await look(check)).sentence == "container job does not exist"


async def test_its_own_health_check_counts(engine: DockerServer) -> None:
    engine.create("job", "exec sleep 600", "--health-cmd=exit 1", "--health-interval=100ms", "--health-retries=2")
    engine.tell("start", "job")
    await eventually_async(lambda: engine.tell("inspect", "--format={{.State.Health.Status}}", "job") == "unhealthy", 30)
    assert (await look(make(engine))).status is Status.HEALTHY, "it is alive"
    ready = await look(make(engine, Level.READINESS))
    assert (ready.status, ready.sentence) == (Status.UNHEALTHY, "job is running, but its Docker health check is failing")


async def test_one_that_is_started_anew_or_made_of_another_image(engine: DockerServer) -> None:
    engine.create("job", "sleep 1; exit 3", "--restart=always")
    engine.tell("start", "job")
    check = make(engine, Level.DEEP, image="shop:2")
    assert (await look(check)).sentence == f"job uses image {IMAGE} (expected: shop:2)"

    async def is_restless() -> bool:
        return "job restarted" in (await look(check)).sentence

    await eventually_async(is_restless, 30)


async def test_an_engine_that_is_gone_says_nothing_of_the_container() -> None:
    check = DockerCheck(Level.LIVENESS, DockerOptions(container="job", host="unix:///nowhere/docker.sock"))
    found = await look(check)
    assert (found.status, found.causes, found.is_alert_only) == (Status.UNHEALTHY, ("connection_refused",), True)
    assert "Docker" in found.sentence
