from __future__ import annotations

import asyncio
import json

import aiohttp
import pytest

from agent.decision.event_kind import EventKind
from agent.reporting.events import MAX_LISTENERS
from agent.reporting.status import from_json
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.web import api
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.face import Face, Said, ask, serving


async def test_reads() -> None:
    async with serving(Face()) as port:
        assert from_json((await ask(port, "/api/v1/status")).body) == document()
        assert [g["name"] for g in json.loads((await ask(port, "/api/v1/groups")).body)] == ["pg-main"]
        assert json.loads((await ask(port, "/api/v1/groups/pg-main")).body)["leader"] == "pg1"
        assert [c["name"] for c in json.loads((await ask(port, "/api/v1/checks")).body)] == ["pg-alive", "gateway"]
        assert json.loads((await ask(port, "/api/v1/checks/pg-alive")).body)["log"] == ["asked", "answered"]
        assert (await ask(port, "/api/v1/checks/nope")).status == 404
        assert [e["epoch"] for e in json.loads((await ask(port, "/api/v1/history/pg-main")).body)] == [1, 2]
        assert json.loads((await ask(port, "/api/v1/explain/pg-main")).body)["group"] == "pg-main"


@pytest.mark.parametrize("path", ["groups/nope", "history/nope", "explain/nope", "intents/nope/a1"])
async def test_no_such_group(path: str) -> None:
    async with serving(Face()) as port:
        said = await ask(port, f"/api/v1/{path}")
    assert (said.status, json.loads(said.body)) == (404, {"error": "unknown group"})


async def test_nothing_decided_yet() -> None:
    async with serving(Face(explanation=None)) as port:
        said = await ask(port, "/api/v1/explain/pg-main")
    assert (said.status, json.loads(said.body)["error"]) == (503, "the group has not been evaluated yet")


async def test_metrics_are_for_prometheus() -> None:
    async with serving(Face()) as port:
        said = await ask(port, "/metrics")
        other = await ask(port, "/metrics", headers={"Accept": "application/openmetrics-text;version=1.0.0"})
    assert said.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    assert b'quorate_group_epoch{group="pg-main"} 3.0' in said.body
    assert other.body.endswith(b"# EOF\n")


# ------------------------------------------------------------------ operator requests


async def post(face: Face, body: object, content_type: str = "application/json") -> Said:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    async with serving(face) as port:
        return await ask(port, "/api/v1/intents", "POST", data=data, headers={"Content-Type": content_type})


async def test_an_intent_is_recorded_with_who_and_why() -> None:
    face = Face()
    wish = {"kind": "switchover", "group": "pg-main", "node": "pg2", "who": "anna@desk\n\x1b[31m", "why": "kernel\nupdate"}
    said = await post(face, wish)
    assert (said.status, json.loads(said.body)) == (202, {"identity": "a1", "group": "pg-main"})
    intent = face.intents["pg-main/a1"]
    assert (intent.kind, intent.node, intent.why) == ("switchover", "pg2", "kernel update")
    assert intent.who.startswith("anna@desk [31m (uid ")


async def test_an_intent_can_be_followed() -> None:
    face = Face()
    async with serving(face) as port:
        await ask(port, "/api/v1/intents", "POST", json={"kind": "pause", "group": "pg-main"})
        said = await ask(port, "/api/v1/intents/pg-main/a1")
        gone = await ask(port, "/api/v1/intents/pg-main/a9")
    assert (json.loads(said.body)["outcome"], json.loads(said.body)["sentence"]) == ("done", "pg2 leads")
    assert gone.status == 404


@pytest.mark.parametrize(
    ("body", "status", "sentence"),
    [
        ({"kind": "reboot", "group": "pg-main"}, 400, "kind: "),
        ({"kind": "pause"}, 400, "group: "),
        ({"kind": "pause", "group": "pg-main", "force": True}, 400, "force: unknown key"),
        ({"kind": "pause", "group": "nope"}, 404, "unknown group"),
        ({"kind": "pause", "group": "pg-main", "node": "pg2"}, 400, "only for a switchover"),
        ({"kind": "switchover", "group": "pg-main", "node": "pg9"}, 400, "expected a member"),
        ({"kind": "pause", "group": "pg-main", "why": "x" * 301}, 400, "why: "),
        (b"{", 400, "the body: expected a JSON object"),
        (b"\xff\xfe", 400, "the body: "),
        (b"x" * (65 << 10), 413, "64.0 KiB"),
    ],
)
async def test_wrong_intents(body: object, status: int, sentence: str) -> None:
    face = Face()
    said = await post(face, body)
    assert said.status == status
    assert sentence in json.loads(said.body)["error"]
    assert not face.intents


async def test_a_restart_says_who_and_why() -> None:
    face = Face()
    async with serving(face) as port:
        said = await ask(port, "/api/v1/groups/pg-main/restart", "POST", json={"who": "anna", "why": "a\nsetting"})
        nowhere = await ask(port, "/api/v1/groups/nope/restart", "POST", json={})
        face.error = CoordinationRefused("the service does not stand by")
        refused = await ask(port, "/api/v1/groups/pg-main/restart", "POST", json={})
    assert (said.status, nowhere.status, refused.status) == (202, 404, 409)
    (heard,) = face.heard
    assert heard.startswith("restart of pg-main by anna (")
    assert heard.endswith(": a setting")


@pytest.mark.parametrize("content_type", ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"])
async def test_a_form_of_another_sites_page_is_no_write(content_type: str) -> None:
    face = Face()
    assert (await post(face, {"kind": "pause", "group": "pg-main"}, content_type)).status == 415
    assert not face.intents


@pytest.mark.parametrize(
    ("error", "status"), [(CoordinationRefused("50 open intents already"), 409), (CoordinationError("the answer was lost"), 503)]
)
async def test_what_the_coordinator_says_is_passed_on(error: CoordinationError, status: int) -> None:
    said = await post(Face(error=error), {"kind": "pause", "group": "pg-main"})
    sentence = json.loads(said.body)["error"]
    assert (said.status, sentence.partition(".")[0]) == (status, str(error))
    assert ("may still have been recorded" in sentence) is (status == 503), "a retry would submit a second request"


async def test_a_coordinator_that_hangs_is_waited_for_so_long_only(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "COORDINATOR_TIMEOUT_S", 0.05)
    said = await post(Face(hangs=True), {"kind": "pause", "group": "pg-main"})
    assert said.status == 503
    assert json.loads(said.body)["error"].startswith("the coordinator timed out. The request may still have been recorded")


# ------------------------------------------------------------------ events


async def read_events(answer: aiohttp.ClientResponse, count: int) -> list[dict[str, str]]:
    """Read the next events of a stream, and return the fields of each."""
    events: list[dict[str, str]] = []
    async with asyncio.timeout(60):
        while len(events) < count:
            block = (await answer.content.readuntil(b"\n\n")).decode().strip()
            if not block.startswith(":"):
                events.append(dict(line.split(": ", 1) for line in block.splitlines()))  # type: ignore[misc]
    return events


async def test_events_as_they_happen_and_again_after_a_break() -> None:
    face = Face()
    for sentence in ("one", "two"):
        face.events.note(EventKind.LEASE_TAKEN, "pg-main", 3, sentence)
    async with serving(face) as port, aiohttp.ClientSession() as session:
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events") as stream:
            assert stream.content_type == "text/event-stream"
            before = await read_events(stream, 2)
            face.events.note(EventKind.SERVICE_FENCED, "pg-main", 3, "three\nlines")
            (now,) = await read_events(stream, 1)
        assert [json.loads(e["data"])["sentence"] for e in before] == ["one", "two"]
        assert (now["event"], json.loads(now["data"])["sentence"]) == ("service.fenced", "three\nlines")
        headers = {"Last-Event-ID": before[1]["id"]}
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events", headers=headers) as stream:
            assert (await read_events(stream, 1))[0]["id"] == now["id"]
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events", headers={"Last-Event-ID": "another-life:2"}) as stream:
            assert len(await read_events(stream, 3)) == 3, "an ID from another agent process replays all stored events"


async def test_a_listener_that_goes_makes_room(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "HEARTBEAT_S", 0.05)
    face = Face()
    async with serving(face) as port, aiohttp.ClientSession() as session:
        streams = [await session.get(f"http://127.0.0.1:{port}/api/v1/events") for _ in range(MAX_LISTENERS)]
        refused = await ask(port, "/api/v1/events")
        assert (refused.status, json.loads(refused.body)["error"]) == (503, "too many event listeners (the limit is 16)")
        for stream in streams:
            stream.close()
        await eventually_async(lambda: not face.events.listeners, 10, "the listeners are removed")


async def test_a_slow_listener_is_told_what_it_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.reporting.events.MAX_QUEUED", 3)
    face = Face()
    async with serving(face) as port, aiohttp.ClientSession() as session, session.get(f"http://127.0.0.1:{port}/api/v1/events") as stream:
        await eventually_async(lambda: bool(face.events.listeners), 5, "the listener is registered")
        (listener,) = face.events.listeners
        for number in range(10):
            face.events.note(EventKind.LEASE_TAKEN, "pg-main", 3, str(number))
        assert listener.dropped
        first, second = await read_events(stream, 2)
    assert (first["event"], json.loads(first["data"])["lost"]) == ("events.lost", listener.dropped)
    assert second["event"] == "lease.taken"


async def test_streams_end_when_the_agent_stops() -> None:
    async with aiohttp.ClientSession() as session:
        async with serving(Face()) as port:
            stream = await session.get(f"http://127.0.0.1:{port}/api/v1/events")
        async with asyncio.timeout(60):
            await stream.content.read()


# ------------------------------------------------------------------ events from Sentinel's scripts


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        ({"master": "mymaster", "sentence": "+odown\x1b[2J"}, 200, "cache"),
        ({"master": "other", "sentence": "+odown"}, 404, "master other"),
        ({"master": "mymaster"}, 400, "expected master and sentence"),
        ({"master": "mymaster", "sentence": "x" * 301}, 400, "expected master and sentence"),
    ],
)
async def test_a_sentinels_event_has_groups_look_again(body: dict[str, str], status: int, words: str) -> None:
    face = Face()
    async with serving(face) as port:
        said = await ask(port, "/api/v1/sentinel-event", "POST", data=json.dumps(body).encode())
    assert (said.status, words in said.body.decode()) == (status, True), said
    assert all(sentence.isprintable() for sentence in face.heard)


@pytest.mark.parametrize("identity", ["..%2F..%2Flease", "a1%0A", "%00", "a" * 33])
async def test_a_malformed_request_id_does_not_reach_the_coordinator(identity: str) -> None:
    async with serving(Face(error=CoordinationError("it was queried"))) as port:
        assert (await ask(port, f"/api/v1/intents/pg-main/{identity}")).status == 404
