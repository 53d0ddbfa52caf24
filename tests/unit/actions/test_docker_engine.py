"""Responses recorded from Docker Engine 20.10, and invalid ones.

tests/integration/failover/test_service_container.py uses a real engine.
"""

from __future__ import annotations

import json

import pytest

from actions.base import ActionError, ActionTimeout
from actions.docker_engine import Container, ContainerState, DockerEngine
from tests.servers.misbehaving import answering, hung

PAUSED = {
    "Id": "3018",
    "State": {"Status": "paused", "Running": True, "Paused": True, "Pid": 3960},
    "HostConfig": {"RestartPolicy": {"Name": "always", "MaximumRetryCount": 0}, "AutoRemove": True, "CgroupParent": "jobs.slice"},
}


def http(status: int, body: object) -> bytes:
    text = body if isinstance(body, str) else json.dumps(body)
    return f"HTTP/1.1 {status} Said\r\nContent-Length: {len(text)}\r\nConnection: close\r\n\r\n{text}".encode()


async def test_inspect_parses_an_existing_and_a_missing_container() -> None:
    async with answering(http(200, PAUSED)) as port:
        container = await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")
    assert container == Container(ContainerState.PAUSED, "3018", 3960, "always", is_auto_removed=True, cgroup_parent="jobs.slice")
    assert container.has_processes
    async with answering(http(404, {"message": "No such container: job"})) as port:
        assert (await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).inspect("job")).state is ContainerState.MISSING


@pytest.mark.parametrize("body", ["ill", [], {}, {"Id": "1", "State": {"Status": "dreaming"}}, {"Id": "1", "State": None}])
async def test_invalid_response_is_an_error(body: object) -> None:
    async with answering(http(200, body)) as port:
        with pytest.raises(ActionError, match=r"state of container job.*HTTP 200"):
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


async def test_every_request_to_a_hung_docker_engine_times_out() -> None:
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


@pytest.mark.parametrize("message", ["Container 3018 is not running", "can only kill running containers. 3018 is in state exited"])
async def test_killing_a_container_that_has_exited_succeeds(message: str) -> None:
    """The messages are Docker's and Podman's."""
    async with answering(http(409, {"message": message})) as port:
        assert await DockerEngine(f"tcp://127.0.0.1:{port}", 20.0).kill("job") == "job was not running"
