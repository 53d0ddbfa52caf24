"""Tests of the docker check with a real Docker engine."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from checks.base import Level, Result, RunLog, Status
from checks.docker import DockerCheck, DockerFacts, DockerOptions, ServiceFacts
from checks.state_file import StateFile
from tests.integration.checks.test_default_level import outcome
from tests.polling import eventually_async
from tests.servers.docker import IMAGE, DockerServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]


@pytest.fixture(scope="module")
def engine() -> Iterator[DockerServer]:
    from tests.plugins.left_out import require_part  # noqa: PLC0415 (a plugin must not be imported before pytest loads it)

    with DockerServer(require_part("Docker")) as docker:
        docker.start()
        yield docker


def make_check(docker: DockerServer, level: Level = Level.LIVENESS, **options: str) -> DockerCheck:
    return DockerCheck(level, DockerOptions(container="job", host=docker.host, **options))


async def probe(check: DockerCheck) -> Result:
    return await check.probe(10.0, RunLog())


async def test_created_running_paused_exited_and_removed_containers_are_reported(engine: DockerServer) -> None:
    engine.create("job", "exec sleep 600")
    check = make_check(engine)
    assert (await probe(check)).sentence == "job is created"
    engine.cli("start", "job")
    running = await probe(check)
    assert (running.status, running.sentence, running.facts) == (Status.HEALTHY, "job is running", DockerFacts("running", "", 0, IMAGE))
    engine.cli("pause", "job")
    assert (await probe(check)).is_alert_only
    engine.cli("unpause", "job")
    engine.cli("kill", "job")
    await eventually_async(lambda: engine.cli("inspect", "--format={{.State.Status}}", "job") == "exited", 20)
    exited = await probe(check)
    assert (exited.status, exited.sentence) == (Status.UNHEALTHY, "job is exited (exit code 137)")
    engine.remove("job")
    assert (await probe(check)).sentence == "container job does not exist"


async def test_failing_docker_health_check_fails_readiness_only(engine: DockerServer) -> None:
    engine.create("job", "exec sleep 600", "--health-cmd=exit 1", "--health-interval=100ms", "--health-retries=2")
    engine.cli("start", "job")
    await eventually_async(lambda: engine.cli("inspect", "--format={{.State.Health.Status}}", "job") == "unhealthy", 30)
    assert (await probe(make_check(engine))).status is Status.HEALTHY, "it is alive"
    ready = await probe(make_check(engine, Level.READINESS))
    assert (ready.status, ready.sentence) == (Status.UNHEALTHY, "job is running, but its Docker health check is failing")


@pytest.mark.parametrize("target", [{"container": "job"}, {"compose_service": "shop/job"}])
@pytest.mark.parametrize(("interval", "health", "status"), [("100ms", "unhealthy", "unhealthy"), ("1h", "starting", "degraded")])
async def test_health_check_counts_without_level_but_causes_no_action(
    engine: DockerServer, target: dict[str, str], interval: str, health: str, status: str
) -> None:
    labels = [f"--label=com.docker.compose.{label}" for label in ("project=shop", "service=job", "oneoff=False")]
    engine.create("job", "exec sleep 600", "--health-cmd=exit 1", f"--health-interval={interval}", "--health-retries=2", *labels)
    engine.cli("start", "job")
    await eventually_async(lambda: engine.cli("inspect", "--format={{.State.Health.Status}}", "job") == health, 30)
    assert (await outcome(type="docker", host=engine.host, **target))[::2] == (status, "healthy")


async def test_restarts_and_an_unexpected_image_are_reported(engine: DockerServer) -> None:
    engine.create("job", "sleep 1; exit 3", "--restart=always")
    engine.cli("start", "job")
    check = make_check(engine, Level.DEEP, image="shop:2")
    assert (await probe(check)).sentence == f"job uses image {IMAGE} (expected: shop:2)"

    async def is_restart_reported() -> bool:
        return "job restarted" in (await probe(check)).sentence

    await eventually_async(is_restart_reported, 30)


async def test_unreachable_docker_engine_is_alert_only() -> None:
    check = DockerCheck(Level.LIVENESS, DockerOptions(container="job", host="unix:///nowhere/docker.sock"))
    result = await probe(check)
    assert (result.status, result.causes, result.is_alert_only) == (Status.UNHEALTHY, ("connection_refused",), True)
    assert "Docker" in result.sentence


async def test_replicas_of_a_compose_service_are_counted(engine: DockerServer) -> None:
    def start(name: str, project: str, *options: str, is_one_off: bool = False) -> None:
        labels = (f"project={project}", "service=web", f"oneoff={is_one_off}")
        engine.create(name, "exec sleep 600", *(f"--label=com.docker.compose.{label}" for label in labels), *options)
        engine.cli("start", name)

    async def state(level: Level = Level.LIVENESS, **options: int) -> tuple[object, ...]:
        result = await probe(DockerCheck(level, DockerOptions(compose_service="shop/web", host=engine.host, **options)))
        return result.status, result.causes, result.facts

    too_few = ("too_few_replicas",)
    start("other-web-1", "other")
    start("shop-web-run", "shop", is_one_off=True)
    assert await state() == (Status.UNHEALTHY, ("not_found",), None)
    start("shop-web-1", "shop")
    start("shop-web-2", "shop", "--health-cmd=exit 1")
    assert await state() == (Status.HEALTHY, (), ServiceFacts(2, 2))
    assert await state(replicas=3) == (Status.DEGRADED, too_few, ServiceFacts(2, 3))
    assert await state(Level.READINESS) == (Status.DEGRADED, too_few, ServiceFacts(1, 2))
    engine.cli("stop", "--signal=KILL", "shop-web-1", "shop-web-2")
    assert await state() == (Status.UNHEALTHY, too_few, ServiceFacts(0, 2))


async def test_only_an_early_exit_with_code_0_is_accepted(engine: DockerServer) -> None:
    labels = [f"--label=com.docker.compose.{label}" for label in ("project=shop", "service=base", "oneoff=False")]

    async def state(**options: str) -> tuple[Status, str]:
        result = await probe(DockerCheck(Level.READINESS, DockerOptions(compose_service="shop/base", host=engine.host, **options)))
        return result.status, result.sentence

    def run_to_its_end(script: str) -> None:
        engine.create("shop-base-1", script, *labels)
        engine.cli("start", "shop-base-1")
        engine.cli("wait", "shop-base-1")

    down = (Status.UNHEALTHY, "0 of 1 replicas of shop/base are ready")
    engine.create("shop-base-1", "exit 0", *labels)
    assert await state(may_exit_within="1h") == down, "it has never started"
    run_to_its_end("sleep 1")
    assert await state(may_exit_within="1h") == (Status.HEALTHY, "shop/base has exited with code 0")
    assert await state(may_exit_within="100ms") == down
    assert await state() == down
    run_to_its_end("exit 3")
    assert await state(may_exit_within="1h") == down


async def test_compose_service_in_a_crash_loop_is_unhealthy(engine: DockerServer, tmp_path: Path) -> None:
    labels = (f"--label=com.docker.compose.{label}" for label in ("project=shop", "service=worker", "oneoff=False"))
    engine.create("shop-worker-1", "sleep 1; exit 3", "--restart=always", *labels)
    engine.cli("start", "shop-worker-1")
    file = StateFile(tmp_path / "checks" / "worker.json")
    options = DockerOptions(compose_service="shop/worker", host=engine.host).with_state_file(file)
    first_check = DockerCheck(Level.READINESS, options)

    async def result_while_it_runs() -> Result | None:
        result = await probe(DockerCheck(Level.READINESS, options) if file.path.exists() else first_check)  # as after a restart
        return result if result.causes == ("crash_loop",) else None

    result = await eventually_async(result_while_it_runs)
    assert (result.status, result.is_alert_only, result.facts) == (Status.UNHEALTHY, True, ServiceFacts(1, 1))


async def test_swarm_service_without_tasks_is_unhealthy(engine: DockerServer) -> None:
    engine.cli("swarm", "init", "--advertise-addr=127.0.0.1", "--listen-addr=127.0.0.1")
    engine.cli("service", "create", "--detach", "--no-resolve-image", "--name=web", "--replicas=0", IMAGE, "sleep", "600")
    result = await probe(DockerCheck(Level.LIVENESS, DockerOptions(swarm_service="web", host=engine.host)))
    assert (result.status, result.causes, result.facts) == (Status.UNHEALTHY, ("too_few_replicas",), ServiceFacts(0, 0))


async def test_swarm_service_is_read_through_a_proxy_that_forbids_containers(engine: DockerServer) -> None:
    forbidden = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.readuntil(b"\r\n\r\n")
        if b"/containers/" in request:
            forbidden.append(request)
            writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
        else:
            response, upstream = await asyncio.open_unix_connection(engine.host.removeprefix("unix://"))
            upstream.write(request.replace(b"keep-alive", b"close"))
            writer.write(await response.read())
            upstream.close()
        writer.close()

    if engine.cli("info", "--format={{.Swarm.LocalNodeState}}") != "active":
        engine.cli("swarm", "init", "--advertise-addr=127.0.0.1", "--listen-addr=127.0.0.1")
    engine.cli("service", "create", "--detach", "--no-resolve-image", "--name=api", "--replicas=0", IMAGE, "sleep", "600")
    async with await asyncio.start_server(serve, "127.0.0.1", 0) as proxy:
        host = f"tcp://127.0.0.1:{proxy.sockets[0].getsockname()[1]}"
        result = await probe(DockerCheck(Level.LIVENESS, DockerOptions(swarm_service="api", host=host)))
    assert (result.facts, len(forbidden)) == (ServiceFacts(0, 0), 1)
