from __future__ import annotations

import asyncio
import json
from dataclasses import replace

import aiohttp
import pytest

from agent.web import live
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.face import Face, ask, serving


async def told(stream: aiohttp.ClientResponse) -> bytes:
    async with asyncio.timeout(10):
        return await stream.content.readuntil(b"\n\n")


async def test_a_page_hears_at_once_and_when_something_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 600.0)
    monkeypatch.setattr(live, "POLL_INTERVAL_S", 0.01)
    face = Face()
    async with serving(face) as port, aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/api/v1/live") as stream:
        assert stream.content_type == "text/event-stream"
        assert await told(stream) == b"data: look\n\n"
        face.document = replace(document(), groups=(replace(document().groups[0], paused=True),))
        assert await told(stream) == b"data: look\n\n"


async def test_nobody_listens_for_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MAX_STREAM_S", 0.1)
    async with serving(Face()) as port, aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/api/v1/live") as stream:
        async with asyncio.timeout(10):
            assert (await stream.content.read()).startswith(b"data: look")


async def test_only_so_many_pages_listen_and_one_that_goes_makes_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "MAX_PAGES", 2)
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 0.05)
    async with serving(Face()) as port, aiohttp.ClientSession() as session:
        url = f"http://127.0.0.1:{port}/api/v1/live"
        pages = [await session.get(url) for _ in range(2)]
        refused = await ask(port, "/api/v1/live")
        assert (refused.status, "limit is 2" in json.loads(refused.body)["error"]) == (503, True)
        pages[0].close()

        async def has_room() -> bool:
            async with session.get(url) as again:
                return again.status == 200

        await eventually_async(has_room, 10, "a new stream is accepted")
        pages[1].close()


async def test_while_nobody_listens_nobody_looks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "KEEPALIVE_INTERVAL_S", 0.05)
    async with serving(Face()) as port, aiohttp.ClientSession() as session:
        (await session.get(f"http://127.0.0.1:{port}/api/v1/live")).close()
        await eventually_async(
            lambda: not [t for t in asyncio.all_tasks() if t.get_name() == "look for pages"], 10, "the polling task ends"
        )
