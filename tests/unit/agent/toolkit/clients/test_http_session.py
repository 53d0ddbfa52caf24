import asyncio
import socket
import threading
from collections.abc import Awaitable, Callable

import pytest

from actions.base import ActionError
from actions.consul_client import ConsulRoutingClient
from actions.docker_engine import DockerEngine
from actions.proxies.options import ConsulConfig
from agent.toolkit.clients.http_session import open_session
from tests.polling import eventually_async
from tests.servers.misbehaving import answering


@pytest.mark.parametrize(
    "send_request",
    [
        lambda: ConsulRoutingClient(ConsulConfig.model_validate({"url": "http://consul.example.test:8500"}), 2.0).instances("db"),
        lambda: DockerEngine("tcp://docker.example.test:2375", 5.0).inspect("db"),
    ],
    ids=["consul", "docker"],
)
async def test_hanging_dns_lookups_do_not_exhaust_the_event_loops_thread_pool(
    monkeypatch: pytest.MonkeyPatch, send_request: Callable[[], Awaitable[object]]
) -> None:
    release = threading.Event()
    lookups_started = threading.Semaphore(0)

    def hang(*_: object, **__: object) -> None:
        lookups_started.release()
        release.wait()
        raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    hung = [asyncio.ensure_future(send_request()) for _ in range(40)]
    try:
        await eventually_async(lambda: lookups_started.acquire(blocking=False), 5, "the first name is looked up")
        async with asyncio.timeout(60):
            assert await asyncio.to_thread(lambda: "well") == "well"
    finally:
        release.set()
        assert all(isinstance(result, ActionError) for result in await asyncio.gather(*hung, return_exceptions=True))


async def test_all_addresses_of_a_name_are_tried(monkeypatch: pytest.MonkeyPatch) -> None:
    """`localhost` is often ::1 first, while the server listens only on 127.0.0.1."""
    async with answering(b"HTTP/1.1 204 No Content\r\n\r\n") as port, open_session() as session:
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [(0, 0, 0, "", (address, 0)) for address in ("::1", "127.0.0.1")])
        async with session.get(f"http://localhost:{port}/") as response:
            assert response.status == 204
