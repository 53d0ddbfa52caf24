import asyncio
import gzip
import json
import logging
import socket
from dataclasses import replace

import aiohttp
import pytest

from agent.reporting.status import StatusDocument
from agent.web import api
from agent.web.single_flight import CHUNK_BYTES
from tests.polling import eventually_async
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving


class CountingAgent(FakeAgent):
    """Counts how often the status document is built."""

    status_calls = 0

    def status(self) -> StatusDocument:
        self.status_calls += 1
        return super().status()


def agent_with_many_checks() -> CountingAgent:
    fake_agent = CountingAgent()
    fake_agent.document = replace(fake_agent.document, checks=fake_agent.document.checks * 5000)
    return fake_agent


@pytest.mark.parametrize("path", ["/metrics", "/api/v1/status", "/api/v1/checks", "/health"])
async def test_concurrent_requests_share_one_response(path: str) -> None:
    fake_agent = CountingAgent()
    async with serving(fake_agent) as port:
        responses = await asyncio.gather(*(http_request(port, path) for _ in range(50)))
    assert {response.body for response in responses} == {responses[0].body}
    assert fake_agent.status_calls < 25


async def test_metrics_are_cached_briefly_and_then_rendered_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "METRICS_CACHE_S", 0.2)
    fake_agent = CountingAgent()
    async with serving(fake_agent) as port:
        first = await http_request(port, "/metrics")
        fake_agent.document = replace(fake_agent.document, version="another")
        assert (await http_request(port, "/metrics")).body == first.body

        async def is_new() -> bool:
            return b'version="another"' in (await http_request(port, "/metrics")).body

        await eventually_async(is_new, 5, "the cached response expires")


async def test_status_is_never_served_from_a_cache() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        for version in ("one", "two", "three"):
            fake_agent.document = replace(fake_agent.document, version=version)
            assert json.loads((await http_request(port, "/api/v1/status")).body)["version"] == version


async def test_large_response_is_compressed_only_if_the_client_accepts_gzip() -> None:
    async with serving(agent_with_many_checks()) as port, aiohttp.ClientSession(auto_decompress=False, trust_env=False) as session:
        url = f"http://127.0.0.1:{port}/api/v1/checks"
        async with session.get(url, headers={"Accept-Encoding": "gzip"}) as response:
            compressed = await response.read()
            encoding = response.headers["Content-Encoding"]
        async with session.get(url, headers={"Accept-Encoding": "identity"}) as response:
            plain = await response.read()
            assert "Content-Encoding" not in response.headers
            assert response.headers["Cache-Control"] == "no-store"
        async with session.head(url, headers={"Accept-Encoding": "identity"}) as response:
            assert (response.status, int(response.headers["Content-Length"])) == (200, len(plain))
        async with session.get(f"http://127.0.0.1:{port}/livez") as response:  # the connection is still usable
            assert response.status == 200
    assert len(plain) > CHUNK_BYTES
    assert encoding == "gzip"
    assert gzip.decompress(compressed) == plain
    assert len(compressed) * 5 < len(plain)


async def test_concurrent_requests_all_get_the_same_error() -> None:
    async with serving(FakeAgent()) as port:
        responses = await asyncio.gather(*(http_request(port, "/health/traefik") for _ in range(5)))
    assert [response.status for response in responses] == [404] * 5


async def test_client_that_gives_up_on_a_long_response_is_not_logged_as_an_error(caplog: pytest.LogCaptureFixture) -> None:
    class AbandonedAgent(FakeAgent):
        def status(self) -> StatusDocument:
            client.close()
            return replace(super().status(), checks=self.document.checks * 1000)

    async with serving(AbandonedAgent()) as port:
        client = socket.create_connection(("127.0.0.1", port))
        client.sendall(b"GET /api/v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await eventually_async(lambda: client.fileno() < 0)
        assert (await http_request(port, "/api/v1/status")).status == 200
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []
