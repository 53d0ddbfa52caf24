"""The Docker client against responses recorded from Docker Engine 20.10, invalid ones, and a fake Engine.

tests/integration/failover/test_service_container.py uses a real engine.
"""

import asyncio
import gzip
import hashlib
import json
import sys
import threading
import traceback
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
import trustme
from aiohttp import web

from actions.base import ActionError, ActionTimeout
from actions.docker_engine import DockerEngine
from agent.toolkit.clients import docker_client, docker_sdk
from agent.toolkit.clients.docker_client import MAX_THREADS, Container, ContainerState
from agent.toolkit.security.tls import server_context
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.misbehaving import answering, hung
from tests.unit.actions.web_servers import served

PAUSED = {
    "Id": "3018",
    "State": {"Status": "paused", "Running": True, "Paused": True, "Pid": 3960},
    "HostConfig": {"RestartPolicy": {"Name": "always", "MaximumRetryCount": 0}, "AutoRemove": True, "CgroupParent": "jobs.slice"},
}


def http(status: int, body: object, header: str = "Server: fake") -> bytes:
    content = body if isinstance(body, bytes) else (body if isinstance(body, str) else json.dumps(body)).encode()
    return f"HTTP/1.1 {status} Said\r\n{header}\r\nContent-Length: {len(content)}\r\nConnection: close\r\n\r\n".encode() + content


def docker_threads() -> int:
    stacks = map(traceback.walk_stack, sys._current_frames().values())
    return sum(any(frame.f_code.co_filename == docker_client.__file__ for frame, _ in stack) for stack in stacks)


class FakeEngine:
    """A minimal Docker Engine that knows which containers are running. It accepts only the paths of its own API version."""

    def __init__(self) -> None:
        self.version = "1.41"
        self.running = {"db-1": True, "db-2": False}
        self.requests: list[str] = []

    async def answer(self, request: web.Request) -> web.StreamResponse:
        if request.path == "/_ping":
            return web.Response(text="OK", headers={"Api-Version": self.version})
        self.requests.append(f"{request.method} {request.path}")
        _, version, _, name, operation = request.path.split("/")
        if version != f"v{self.version}":
            message = f"client version {version[1:]} is too new. Maximum supported API version is {self.version}"
            return web.json_response({"message": message}, status=400)
        if name not in self.running:
            return web.json_response({"message": f"No such container: {name}"}, status=404)
        if operation == "json":
            return web.json_response({"Id": "7f", "State": {"Status": "running" if self.running[name] else "exited"}})
        if not self.running[name]:
            return web.json_response({"message": f"cannot kill container: {name}: container 7f is not running"}, status=409)
        self.running[name] = False
        return web.Response(status=204)


async def test_inspect_parses_an_existing_and_a_missing_container() -> None:
    async with answering(http(200, PAUSED)) as port:
        container = await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")
    assert container == Container(ContainerState.PAUSED, "3018", 3960, "always", is_auto_removed=True, cgroup_parent="jobs.slice")
    assert container.has_processes
    async with answering(http(404, {"message": "No such container: job"})) as port:
        assert (await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")).state is ContainerState.MISSING


@pytest.mark.parametrize("config", ['{"auths": {"registry.example.test": {"auth": ""}}}', '{"auths": {"a": 1}}', '{"proxies": []}', "[]"])
async def test_kill_ignores_registry_settings_that_the_sdk_rejects(config: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "config.json").write_text(config)
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    async with answering(http(204, "")) as port:
        assert await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).kill("job") == "Docker killed job"


@pytest.mark.parametrize("body", ["ill", [], {}, {"Id": "1", "State": {"Status": "dreaming"}}, {"Id": "1", "State": None}])
async def test_invalid_response_is_an_error(body: object) -> None:
    async with answering(http(200, body)) as port:
        with pytest.raises(ActionError, match="state of container job: Docker sent an invalid response"):
            await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")
        with pytest.raises(ActionError, match="cgroup driver"):
            await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).has_systemd_cgroups()


async def test_error_includes_the_engines_message() -> None:
    async with answering(http(500, {"message": "cannot start a paused container, try unpause instead"})) as port:
        engine = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        with pytest.raises(ActionError, match=r"failed to start job .HTTP 500.: cannot start a paused container, try unpause instead"):
            await engine.start("job", 20.0)
        with pytest.raises(ActionError, match="failed to stop job"):
            await engine.stop("job", 1.0)
    async with answering(http(304, "")) as port:
        await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).start("job", 20.0)


async def test_every_request_to_a_hung_docker_engine_times_out_and_leaves_no_thread() -> None:
    async with hung() as port:
        engine = DockerEngine(f"tcp://127.0.0.1:{port}", 0.1)
        for request in (
            engine.inspect("job"),
            engine.has_systemd_cgroups(),
            engine.kill("job"),
            engine.start("job", 0.1),
            engine.stop("job", 0.1),
        ):
            with pytest.raises(ActionTimeout, match="Docker did not respond within"):
                await request
        await eventually_async(lambda: not docker_threads(), WAIT_LIMIT_S, "the threads end while the Engine still hangs")


@pytest.mark.parametrize("message", ["Container 3018 is not running", "can only kill running containers. 3018 is in state exited"])
async def test_killing_a_container_that_has_exited_succeeds(message: str) -> None:
    """The messages are Docker's and Podman's."""
    async with answering(http(409, {"message": message})) as port:
        assert await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).kill("job") == "job was not running"


@pytest.mark.parametrize("use_socket", [True, False])
async def test_killing_a_container_stops_it_and_is_idempotent(use_socket: bool) -> None:
    engine = FakeEngine()
    with TemporaryDirectory() as directory:
        socket = Path(directory) / "docker.sock"
        async with served(engine.answer, socket if use_socket else None) as port:
            docker = DockerEngine(f"unix://{socket}" if use_socket else f"tcp://127.0.0.1:{port}", 20.0)
            assert (await docker.inspect("db-1")).state is ContainerState.RUNNING
            assert await docker.kill("db-1") == "Docker killed db-1"
            assert await docker.kill("db-1") == "db-1 was not running"
            assert (await docker.inspect("db-1")).state is ContainerState.EXITED
    assert "POST /v1.41/containers/db-1/kill" in engine.requests


async def test_missing_container_counts_as_not_running() -> None:
    async with served(FakeEngine().answer) as port:
        docker = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        assert await docker.kill("gone") == "container gone does not exist"
        assert (await docker.inspect("gone")).state is ContainerState.MISSING


async def test_container_name_is_escaped_in_the_path() -> None:
    engine = FakeEngine()
    async with served(engine.answer) as port:
        await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).kill("a?b")
    assert engine.requests == ["POST /v1.41/containers/a?b/kill"]


async def test_client_adapts_when_the_engines_api_version_changes() -> None:
    engine = FakeEngine()
    async with served(engine.answer) as port:
        docker = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        assert (await docker.inspect("db-1")).state is ContainerState.RUNNING
        engine.version = "1.40"
        assert await docker.kill("db-1") == "Docker killed db-1"


@pytest.mark.parametrize(("status", "text"), [(500, "engine is ill"), (409, "removal is in progress"), (302, ""), (304, "")])
async def test_error_response_to_a_kill_is_a_failure(status: int, text: str) -> None:
    async with answering(http(status, text, "Location: /_ping")) as port:
        docker = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        with pytest.raises(ActionError, match=f"failed to kill db-1 .HTTP {status}"):
            await docker.kill("db-1")
        with pytest.raises(ActionError, match="state of container db-1"):
            await docker.inspect("db-1")


async def test_paths_have_no_version_if_a_proxy_forbids_the_ping() -> None:
    paths = []

    async def proxy(request: web.Request) -> web.StreamResponse:
        paths.append(request.path)
        return web.Response(status=403 if request.path == "/_ping" else 204)

    async with served(proxy) as port:
        assert await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).kill("db-1") == "Docker killed db-1"
    assert paths == ["/_ping", "/containers/db-1/kill"]


async def test_unreachable_engine_is_reported() -> None:
    with pytest.raises(ActionError, match="Docker is unreachable: No such file"):
        await DockerEngine("unix:///nowhere/docker.sock", 20.0).kill("db-1")


@pytest.mark.parametrize(
    ("response", "sentence"),
    [
        (http(200, " " * (5 << 20) + json.dumps(PAUSED)), "larger than the limit of 4 MiB"),
        (http(200, gzip.compress(json.dumps(PAUSED).encode()), "Content-Encoding: gzip"), "invalid response"),
        (b"", "did not send a complete HTTP response"),
    ],
    ids=["oversized", "compressed", "closed"],
)
async def test_oversized_compressed_or_missing_response_is_an_error(response: bytes, sentence: str) -> None:
    async with answering(response) as port:
        with pytest.raises(ActionError, match=sentence):
            await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")


@pytest.fixture
def hung_disk(monkeypatch: pytest.MonkeyPatch) -> Iterator[threading.Event]:
    """Yield an event that is set. While it is clear, the SDK blocks before it sends a request, as when it cannot read its files."""
    is_working = threading.Event()
    is_working.set()

    class SlowClient(docker_sdk.Client):
        def __init__(self, *arguments) -> None:
            is_working.wait(WAIT_LIMIT_S)
            super().__init__(*arguments)

    monkeypatch.setattr("agent.toolkit.clients.docker_client.Client", SlowClient)
    yield is_working
    is_working.set()


async def test_abandoned_starts_use_a_limited_number_of_threads_and_never_reach_the_engine(hung_disk: threading.Event) -> None:
    engine = FakeEngine()
    async with served(engine.answer) as port:
        docker = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        await docker.inspect("db-1")
        hung_disk.clear()
        starts = [asyncio.create_task(docker.start("db-1", WAIT_LIMIT_S)) for _ in range(2 * MAX_THREADS)]
        await eventually_async(lambda: sum(start.done() for start in starts) == MAX_THREADS, WAIT_LIMIT_S, "the others are refused")
        for start in starts:
            start.cancel()
        await asyncio.gather(*starts, return_exceptions=True)
        await eventually_async(lambda: docker_threads() == MAX_THREADS, WAIT_LIMIT_S, "only the blocked threads remain")
        hung_disk.set()
        await eventually_async(lambda: not docker_threads(), WAIT_LIMIT_S, "the threads end")
        assert await docker.kill("db-1") == "Docker killed db-1"
    assert engine.requests == ["GET /v1.41/containers/db-1/json", "POST /v1.41/containers/db-1/kill"]


def add_context(config_dir: Path, name: str, host: str, *, skip_verify: bool = False) -> None:
    directory = config_dir / "contexts" / "meta" / hashlib.sha256(name.encode()).hexdigest()
    directory.mkdir(parents=True)
    endpoint = {"Host": host, "SkipTLSVerify": skip_verify}
    (directory / "meta.json").write_text(json.dumps({"Name": name, "Metadata": {}, "Endpoints": {"docker": endpoint}}))


@pytest.mark.parametrize(
    ("host", "variables", "reached"),
    [
        ("{a}", {"DOCKER_HOST": "{b}", "DOCKER_CONTEXT": "b", "DOCKER_TLS_VERIFY": "1", "ALL_PROXY": "{b}"}, "a"),
        ("context://a", {"DOCKER_HOST": "{b}", "DOCKER_CONTEXT": "b"}, "a"),
        ("context://gone", {"DOCKER_HOST": "{b}"}, ""),
        ("env", {"DOCKER_HOST": "{a}", "DOCKER_CONTEXT": "b"}, "a"),
        ("env", {"DOCKER_CONTEXT": "a"}, "a"),
        ("env", {"DOCKER_CONTEXT": "gone"}, ""),
        ("env", {}, "b"),
    ],
)
async def test_only_the_selected_engine_is_reached(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, host: str, variables: dict[str, str], reached: str
) -> None:
    """The current context is b."""
    engines = {"a": FakeEngine(), "b": FakeEngine()}
    async with served(engines["a"].answer) as port_a, served(engines["b"].answer) as port_b:
        hosts = {"a": f"tcp://127.0.0.1:{port_a}", "b": f"tcp://127.0.0.1:{port_b}"}
        (tmp_path / "config.json").write_text('{"currentContext": "b"}')
        for name, address in hosts.items():
            add_context(tmp_path, name, address)
        unset = dict.fromkeys(("DOCKER_HOST", "DOCKER_CONTEXT", "DOCKER_TLS_VERIFY", "DOCKER_CERT_PATH"), "")
        for name, value in {**unset, "DOCKER_CONFIG": str(tmp_path), **variables}.items():
            monkeypatch.setenv(name, value.format(**hosts))
        docker = DockerEngine(host.format(**hosts), 20.0)
        if reached:
            assert await docker.kill("db-1") == "Docker killed db-1"
        else:
            with pytest.raises(ActionError, match="the context gone was not found"):
                await docker.kill("db-1")
    assert "".join(name for name, engine in engines.items() if engine.requests) == reached


async def test_engine_of_the_environment_or_a_context_is_verified_and_given_a_certificate(monkeypatch, tmp_path) -> None:
    ca = trustme.CA()
    issued = ca.issue_cert("127.0.0.1")
    for name, pem in (("ca", ca.cert_pem), ("cert", issued.cert_chain_pems[0]), ("key", issued.private_key_pem)):
        pem.write_to_path(tmp_path / f"{name}.pem")
    runner = web.ServerRunner(web.Server(FakeEngine().answer))
    await runner.setup()
    context = server_context(tmp_path / "cert.pem", tmp_path / "key.pem", tmp_path / "ca.pem")
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    monkeypatch.setenv("DOCKER_TLS_VERIFY", "1")
    monkeypatch.setenv("DOCKER_CERT_PATH", str(tmp_path))
    try:
        monkeypatch.setenv("DOCKER_HOST", f"tcp://localhost:{runner.addresses[0][1]}")
        with pytest.raises(ActionError, match="certificate of Docker failed verification: Hostname mismatch"):
            await DockerEngine("env", 20.0).kill("db-1")
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{runner.addresses[0][1]}")
        assert await DockerEngine("env", 20.0).kill("db-1") == "Docker killed db-1"

        (tmp_path / "config.json").write_text("{}")
        monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
        for name in ("verified", "unverified"):  # a client certificate, but no CA
            add_context(tmp_path, name, f"tcp://127.0.0.1:{runner.addresses[0][1]}", skip_verify=name == "unverified")
            directory = tmp_path / "contexts" / "tls" / hashlib.sha256(name.encode()).hexdigest() / "docker"
            directory.mkdir(parents=True)
            for file in ("cert.pem", "key.pem"):
                (directory / file).write_bytes((tmp_path / file).read_bytes())
        assert await DockerEngine("context://unverified", 20.0).kill("db-1") == "db-1 was not running"
        with pytest.raises(ActionError, match="certificate of Docker failed verification"):
            await DockerEngine("context://verified", 20.0).kill("db-1")
    finally:
        await runner.cleanup()
