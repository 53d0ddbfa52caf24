from __future__ import annotations

import asyncio
import gzip
import json
from dataclasses import replace

import aiohttp
import pytest

from agent.reporting.status import StatusDocument
from agent.web import api
from agent.web.single_flight import CHUNK_BYTES
from tests.polling import eventually_async
from tests.unit.agent.web.face import Face, ask, serving


class Counting(Face):
    """Counts how often the status document is built."""

    made = 0

    def status(self) -> StatusDocument:
        self.made += 1
        return super().status()


def long_face() -> Counting:
    face = Counting()
    face.document = replace(face.document, checks=face.document.checks * 5000)
    return face


@pytest.mark.parametrize("path", ["/metrics", "/api/v1/status", "/api/v1/checks", "/health"])
async def test_who_asks_at_the_same_moment_gets_the_same_answer(path: str) -> None:
    face = Counting()
    async with serving(face) as port:
        answers = await asyncio.gather(*(ask(port, path) for _ in range(50)))
    assert {answer.body for answer in answers} == {answers[0].body}
    assert face.made < 25


async def test_metrics_are_written_once_a_second_and_then_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "METRICS_CACHE_S", 0.2)
    face = Counting()
    async with serving(face) as port:
        first = await ask(port, "/metrics")
        face.document = replace(face.document, version="another")
        assert (await ask(port, "/metrics")).body == first.body

        async def is_new() -> bool:
            return b'version="another"' in (await ask(port, "/metrics")).body

        await eventually_async(is_new, 5, "the cached response expires")


async def test_a_status_is_as_of_now() -> None:
    face = Face()
    async with serving(face) as port:
        for version in ("one", "two", "three"):
            face.document = replace(face.document, version=version)
            assert json.loads((await ask(port, "/api/v1/status")).body)["version"] == version


async def test_a_long_answer_is_packed_for_those_who_understand_it_and_whole_for_all() -> None:
    async with serving(long_face()) as port, aiohttp.ClientSession(auto_decompress=False, trust_env=False) as session:
        url = f"http://127.0.0.1:{port}/api/v1/checks"
        async with session.get(url, headers={"Accept-Encoding": "gzip"}) as answer:
            packed = await answer.read()
            encoding = answer.headers["Content-Encoding"]
        async with session.get(url, headers={"Accept-Encoding": "identity"}) as answer:
            plain = await answer.read()
            assert "Content-Encoding" not in answer.headers
            assert answer.headers["Cache-Control"] == "no-store"
        async with session.head(url, headers={"Accept-Encoding": "identity"}) as answer:
            assert (answer.status, int(answer.headers["Content-Length"])) == (200, len(plain))
        async with session.get(f"http://127.0.0.1:{port}/livez") as answer:  # the connection is still usable
            assert answer.status == 200
    assert len(plain) > CHUNK_BYTES
    assert encoding == "gzip"
    assert gzip.decompress(packed) == plain
    assert len(packed) * 5 < len(plain)


async def test_a_refusal_is_everybodys() -> None:
    async with serving(Face()) as port:
        answers = await asyncio.gather(*(ask(port, "/health/traefik") for _ in range(5)))
    assert [answer.status for answer in answers] == [404] * 5
