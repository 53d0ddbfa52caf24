"""Killing a container through the Docker Engine API, over a real Unix socket or TCP."""

from __future__ import annotations

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from aiohttp import web

from actions.base import ActionError, ActionTimeout
from actions.docker_engine import ContainerState, DockerEngine
from tests.unit.actions.web_servers import answering, never_respond, served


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


@pytest.mark.parametrize(("status", "text"), [(500, "engine is ill"), (409, "removal is in progress"), (302, "")])
async def test_error_response_to_a_kill_is_a_failure(status: int, text: str) -> None:
    async with served(answering(status, text)) as port:
        docker = DockerEngine(f"tcp://127.0.0.1:{port}", 20.0)
        with pytest.raises(ActionError, match=f"failed to kill db-1 .HTTP {status}"):
            await docker.kill("db-1")
        with pytest.raises(ActionError, match="state of container db-1"):
            await docker.inspect("db-1")


async def test_unreachable_or_hung_engine_is_reported() -> None:
    with pytest.raises(ActionError, match="is unreachable"):
        await DockerEngine("unix:///nowhere/docker.sock", 20.0).kill("db-1")
    async with served(never_respond) as port:
        with pytest.raises(ActionTimeout, match=r"did not respond within 0\.2 s"):
            await DockerEngine(f"tcp://127.0.0.1:{port}", 0.2).kill("db-1")
