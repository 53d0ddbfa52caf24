from __future__ import annotations

import io
import json

import pytest

from agent.toolkit.errors import CoordinationError
from tests.unit.agent.web.face import Face, ask, serving

MESSAGE = {"version": "4", "alerts": [{"status": "firing", "labels": {"alertname": "ShopDown"}}]}


async def test_it_says_what_an_alert_calls_for() -> None:
    face = Face()
    async with serving(face) as port:
        said = await ask(port, "/api/v1/alerts", "POST", json=MESSAGE)
    assert said.status == 200
    assert json.loads(said.body) == {"called_for": [{"remediation": "shop-hangs", "node": "edge1"}], "ignored": ["DiskFull names no node"]}
    assert face.heard == ["ShopDown"]


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        (b"hello", 400, "in JSON"),
        (b" " * (1 << 20) + b"{}", 413, "max_alerts"),
    ],
)
async def test_what_is_no_message_is_refused_for_good(body: bytes, status: int, words: str) -> None:
    async with serving(Face()) as port:
        said = await ask(port, "/api/v1/alerts", "POST", data=io.BytesIO(body))
    assert (said.status, words in json.loads(said.body)["error"]) == (status, True)


async def test_a_long_message_is_heard_whole() -> None:
    face = Face()
    async with serving(face) as port:
        said = await ask(port, "/api/v1/alerts", "POST", json={"alerts": [{"labels": {"alertname": "A" * 400}}] * 1600})
    assert (said.status, len(face.heard)) == (200, 1600)


async def test_what_was_not_recorded_is_worth_another_try() -> None:
    async with serving(Face(error=CoordinationError("nobody answers"))) as port:
        said = await ask(port, "/api/v1/alerts", "POST", json=MESSAGE)
    assert (said.status, json.loads(said.body)["error"]) == (503, "nobody answers")


async def test_a_person_pauses_all_and_ends_the_pause() -> None:
    face = Face()
    async with serving(face) as port:
        for word, is_on in (("pause", True), ("resume", False)):
            said = await ask(port, f"/api/v1/remediations/{word}", "POST", json={"who": "anna", "why": "storage\x1b\r\nwork\x07"})
            assert (said.status, json.loads(said.body)) == (202, {"paused": is_on})
    assert [words.partition(" ")[0] for words in face.heard] == ["anna", "anna"]
    assert [words.rpartition(": ")[2] for words in face.heard] == ["storage work, True", "storage work, False"]


async def test_what_asks_is_shown_and_agreed_to_by_a_post_alone() -> None:
    face = Face()
    async with serving(face) as port:
        (run,) = json.loads((await ask(port, "/api/v1/remediations")).body)
        assert (run["identity"], run["state"]) == ("r1", "asks")
        assert (await ask(port, "/api/v1/remediations/r1/approve")).status == 405
        assert not face.heard
        assert (await ask(port, "/api/v1/remediations/r1/approve", "POST", json={"who": "anna"})).status == 202
    assert face.heard[0].startswith("anna (uid ")
