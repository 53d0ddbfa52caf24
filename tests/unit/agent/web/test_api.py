import asyncio
import json

import aiohttp
import pytest

from agent.decision.event_kind import EventKind
from agent.reporting.events import MAX_LISTENERS
from agent.reporting.status import from_json
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.web import api
from agent.web.single_flight import CHUNK_BYTES
from tests.polling import eventually_async
from tests.unit.agent.reporting.samples import document
from tests.unit.agent.web.fake_agent import FakeAgent, HttpResponse, http_request, serving


async def test_read_endpoints_return_the_agents_state() -> None:
    async with serving(FakeAgent()) as port:
        assert from_json((await http_request(port, "/api/v1/status")).body) == document()
        assert [g["name"] for g in json.loads((await http_request(port, "/api/v1/groups")).body)] == ["pg-main"]
        assert json.loads((await http_request(port, "/api/v1/groups/pg-main")).body)["leader"] == "pg1"
        assert [c["name"] for c in json.loads((await http_request(port, "/api/v1/checks")).body)] == ["pg-alive", "gateway"]
        assert json.loads((await http_request(port, "/api/v1/checks/pg-alive")).body)["log"] == ["asked", "answered"]
        assert (await http_request(port, "/api/v1/checks/nope")).status == 404
        assert [e["epoch"] for e in json.loads((await http_request(port, "/api/v1/history/pg-main")).body)] == [1, 2]
        assert json.loads((await http_request(port, "/api/v1/explain/pg-main")).body)["group"] == "pg-main"


@pytest.mark.parametrize("path", ["groups/nope", "history/nope", "explain/nope", "intents/nope/a1"])
async def test_unknown_group_is_404(path: str) -> None:
    async with serving(FakeAgent()) as port:
        response = await http_request(port, f"/api/v1/{path}")
    assert (response.status, json.loads(response.body)) == (404, {"error": "unknown group"})


async def test_explain_is_503_before_the_first_decision() -> None:
    async with serving(FakeAgent(explanation=None)) as port:
        response = await http_request(port, "/api/v1/explain/pg-main")
    assert (response.status, json.loads(response.body)["error"]) == (503, "the group has not been evaluated yet")


async def test_metrics_are_served_in_prometheus_and_openmetrics_format() -> None:
    async with serving(FakeAgent()) as port:
        response = await http_request(port, "/metrics")
        other = await http_request(port, "/metrics", headers={"Accept": "application/openmetrics-text;version=1.0.0"})
        refused = {"Accept": "application/openmetrics-text;version=1.0.0;q=0,*/*", "Accept-Encoding": "gzip;q=0.0, br"}
        plain = await http_request(port, "/metrics", headers=refused)
    assert (plain.headers["Content-Type"], plain.headers.get("Content-Encoding")) == (response.headers["Content-Type"], None)
    assert response.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    assert b'quorate_group_epoch{group="pg-main"} 3.0' in response.body
    assert other.headers["Content-Type"].startswith("application/openmetrics-text; version=1.0.0")
    assert other.body.endswith(b"# EOF\n")
    assert len(response.body) < CHUNK_BYTES
    assert response.headers["Content-Encoding"] == "gzip"


# ------------------------------------------------------------------ operator requests


async def post(fake_agent: FakeAgent, body: object, content_type: str = "application/json") -> HttpResponse:
    data = body if isinstance(body, bytes) else json.dumps(body).encode()
    async with serving(fake_agent) as port:
        return await http_request(port, "/api/v1/intents", "POST", data=data, headers={"Content-Type": content_type})


async def test_operator_request_is_recorded_with_its_author_and_reason() -> None:
    fake_agent = FakeAgent()
    body = {"kind": "switchover", "group": "pg-main", "node": "pg2", "who": "anna@desk\n\x1b[31m", "why": "kernel\nupdate"}
    response = await post(fake_agent, body)
    assert (response.status, json.loads(response.body)) == (202, {"identity": "a1", "group": "pg-main"})
    intent = fake_agent.intents["pg-main/a1"]
    assert (intent.kind, intent.node, intent.why) == ("switchover", "pg2", "kernel update")
    assert intent.who.startswith("anna@desk [31m (uid ")


async def test_operator_request_can_be_read_by_its_id() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        await http_request(port, "/api/v1/intents", "POST", json={"kind": "pause", "group": "pg-main"})
        response = await http_request(port, "/api/v1/intents/pg-main/a1")
        missing = await http_request(port, "/api/v1/intents/pg-main/a9")
    assert (json.loads(response.body)["outcome"], json.loads(response.body)["sentence"]) == ("done", "pg2 leads")
    assert missing.status == 404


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
async def test_invalid_operator_request_is_rejected(body: object, status: int, sentence: str) -> None:
    fake_agent = FakeAgent()
    response = await post(fake_agent, body)
    assert response.status == status
    assert sentence in json.loads(response.body)["error"]
    assert not fake_agent.intents


async def test_restart_request_carries_its_author_and_reason() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        response = await http_request(port, "/api/v1/groups/pg-main/restart", "POST", json={"who": "anna", "why": "a\nsetting"})
        unknown_group = await http_request(port, "/api/v1/groups/nope/restart", "POST", json={})
        fake_agent.error = CoordinationRefused("the service does not stand by")
        refused = await http_request(port, "/api/v1/groups/pg-main/restart", "POST", json={})
    assert (response.status, unknown_group.status, refused.status) == (202, 404, 409)
    (call,) = fake_agent.calls
    assert call.startswith("restart of pg-main by anna (")
    assert call.endswith(": a setting")


@pytest.mark.parametrize("content_type", ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data"])
async def test_cross_site_form_post_is_rejected(content_type: str) -> None:
    fake_agent = FakeAgent()
    assert (await post(fake_agent, {"kind": "pause", "group": "pg-main"}, content_type)).status == 415
    assert not fake_agent.intents


@pytest.mark.parametrize(
    ("error", "status"), [(CoordinationRefused("50 open intents already"), 409), (CoordinationError("the answer was lost"), 503)]
)
async def test_coordinator_error_is_passed_on_to_the_client(error: CoordinationError, status: int) -> None:
    response = await post(FakeAgent(error=error), {"kind": "pause", "group": "pg-main"})
    sentence = json.loads(response.body)["error"]
    assert (response.status, sentence.partition(".")[0]) == (status, str(error))
    assert ("may still have been recorded" in sentence) is (status == 503), "a retry would submit a second request"


async def test_hanging_coordinator_times_out_with_503(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "COORDINATOR_TIMEOUT_S", 0.05)
    response = await post(FakeAgent(hangs=True), {"kind": "pause", "group": "pg-main"})
    assert response.status == 503
    assert json.loads(response.body)["error"].startswith("the coordinator timed out. The request may still have been recorded")


# ------------------------------------------------------------------ events


async def read_events(stream: aiohttp.ClientResponse, count: int) -> list[dict[str, str]]:
    """Read the next events of a stream, and return the fields of each."""
    events: list[dict[str, str]] = []
    async with asyncio.timeout(60):
        while len(events) < count:
            block = (await stream.content.readuntil(b"\n\n")).decode().strip()
            if not block.startswith(":"):
                events.append(dict(line.split(": ", 1) for line in block.splitlines()))  # type: ignore[misc]
    return events


async def test_events_are_streamed_live_and_resumed_after_a_reconnect() -> None:
    fake_agent = FakeAgent()
    for sentence in ("one", "two"):
        fake_agent.events.note(EventKind.LEASE_TAKEN, "pg-main", 3, sentence)
    async with serving(fake_agent) as port, aiohttp.ClientSession() as session:
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events") as stream:
            assert stream.content_type == "text/event-stream"
            before = await read_events(stream, 2)
            fake_agent.events.note(EventKind.SERVICE_FENCED, "pg-main", 3, "three\nlines")
            (latest,) = await read_events(stream, 1)
        assert [json.loads(e["data"])["sentence"] for e in before] == ["one", "two"]
        assert (latest["event"], json.loads(latest["data"])["sentence"]) == ("service.fenced", "three\nlines")
        headers = {"Last-Event-ID": before[1]["id"]}
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events", headers=headers) as stream:
            assert (await read_events(stream, 1))[0]["id"] == latest["id"]
        async with session.get(f"http://127.0.0.1:{port}/api/v1/events", headers={"Last-Event-ID": "another-life:2"}) as stream:
            assert len(await read_events(stream, 3)) == 3, "an ID from another agent process replays all stored events"


async def test_event_listeners_are_limited_and_disconnecting_frees_a_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api, "HEARTBEAT_S", 0.05)
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port, aiohttp.ClientSession() as session:
        streams = [await session.get(f"http://127.0.0.1:{port}/api/v1/events") for _ in range(MAX_LISTENERS)]
        refused = await http_request(port, "/api/v1/events")
        assert (refused.status, json.loads(refused.body)["error"]) == (503, "too many event listeners (the limit is 16)")
        for stream in streams:
            stream.close()
        await eventually_async(lambda: not fake_agent.events.listeners, 10, "the listeners are removed")


async def test_slow_listener_is_notified_of_lost_events(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.reporting.events.MAX_QUEUED", 3)
    fake_agent = FakeAgent()
    async with (
        serving(fake_agent) as port,
        aiohttp.ClientSession() as session,
        session.get(f"http://127.0.0.1:{port}/api/v1/events") as stream,
    ):
        await eventually_async(lambda: bool(fake_agent.events.listeners), 5, "the listener is registered")
        (listener,) = fake_agent.events.listeners
        for number in range(10):
            fake_agent.events.note(EventKind.LEASE_TAKEN, "pg-main", 3, str(number))
        assert listener.dropped
        first, second = await read_events(stream, 2)
    assert (first["event"], json.loads(first["data"])["lost"]) == ("events.lost", listener.dropped)
    assert second["event"] == "lease.taken"


async def test_streams_end_when_the_agent_stops() -> None:
    async with aiohttp.ClientSession() as session:
        async with serving(FakeAgent()) as port:
            stream = await session.get(f"http://127.0.0.1:{port}/api/v1/events")
        async with asyncio.timeout(60):
            await stream.content.read()


# ------------------------------------------------------------------ events from Sentinel's scripts


@pytest.mark.parametrize(
    ("body", "status", "fragment"),
    [
        ({"master": "mymaster", "sentence": "+odown\x1b[2J"}, 200, "cache"),
        ({"master": "other", "sentence": "+odown"}, 404, "master other"),
        ({"master": "mymaster"}, 400, "expected master and sentence"),
        ({"master": "mymaster", "sentence": "x" * 301}, 400, "expected master and sentence"),
    ],
)
async def test_sentinel_event_is_validated_and_forwarded_to_its_groups(body: dict[str, str], status: int, fragment: str) -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        response = await http_request(port, "/api/v1/sentinel-event", "POST", data=json.dumps(body).encode())
    assert (response.status, fragment in response.body.decode()) == (status, True), response
    assert all(sentence.isprintable() for sentence in fake_agent.calls)


@pytest.mark.parametrize("identity", ["..%2F..%2Flease", "a1%0A", "%00", "a" * 33])
async def test_a_malformed_request_id_does_not_reach_the_coordinator(identity: str) -> None:
    async with serving(FakeAgent(error=CoordinationError("it was queried"))) as port:
        assert (await http_request(port, f"/api/v1/intents/pg-main/{identity}")).status == 404
