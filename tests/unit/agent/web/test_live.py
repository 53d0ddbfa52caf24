import asyncio
import json
from dataclasses import replace

import aiohttp
import pytest

from agent.web import live
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving


async def next_message(stream: aiohttp.ClientResponse) -> bytes:
    async with asyncio.timeout(10):
        return await stream.content.readuntil(b"\n\n")


async def test_live_stream_notifies_on_connect_and_on_change(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 600.0)
    monkeypatch.setattr(live, "POLL_INTERVAL_S", 0.01)
    fake_agent = FakeAgent()
    async with (
        serving(fake_agent) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://127.0.0.1:{port}/api/v1/live") as stream,
    ):
        assert stream.content_type == "text/event-stream"
        assert await next_message(stream) == b"data: look\n\n"
        fake_agent.document = replace(document(), groups=(replace(document().groups[0], paused=True),))
        assert await next_message(stream) == b"data: look\n\n"


async def test_live_stream_ends_after_its_maximum_duration(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MAX_STREAM_S", 0.1)
    async with (
        serving(FakeAgent()) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://127.0.0.1:{port}/api/v1/live") as stream,
    ):
        async with asyncio.timeout(10):
            assert (await stream.content.read()).startswith(b"data: look")


async def test_live_streams_are_limited_and_disconnecting_frees_a_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MAX_PAGES", 2)
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 0.05)
    async with serving(FakeAgent()) as port, aiohttp.ClientSession() as session:
        url = f"http://127.0.0.1:{port}/api/v1/live"
        pages = [await session.get(url) for _ in range(2)]
        refused = await http_request(port, "/api/v1/live")
        assert (refused.status, "limit is 2" in json.loads(refused.body)["error"]) == (503, True)
        pages[0].close()

        async def can_connect() -> bool:
            async with session.get(url) as response:
                return response.status == 200

        await eventually_async(can_connect, 10, "a new stream is accepted")
        pages[1].close()


async def test_polling_stops_when_no_live_stream_is_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 0.05)
    async with serving(FakeAgent()) as port, aiohttp.ClientSession() as session:
        (await session.get(f"http://127.0.0.1:{port}/api/v1/live")).close()
        await eventually_async(
            lambda: not [t for t in asyncio.all_tasks() if t.get_name() == "update the web UI"], 10, "the polling task ends"
        )
