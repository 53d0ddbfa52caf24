import io
import json

import pytest

from agent.toolkit.errors import CoordinationError
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving

MESSAGE = {"version": "4", "alerts": [{"status": "firing", "labels": {"alertname": "ShopDown"}}]}


async def test_response_lists_triggered_remediations_and_ignored_alerts() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        response = await http_request(port, "/api/v1/alerts", "POST", json=MESSAGE)
    assert response.status == 200
    assert json.loads(response.body) == {
        "called_for": [{"remediation": "shop-hangs", "node": "edge1"}],
        "ignored": ["DiskFull names no node"],
    }
    assert fake_agent.calls == ["ShopDown"]


@pytest.mark.parametrize(
    ("body", "status", "text"),
    [
        (b"hello", 400, "in JSON"),
        (b" " * (1 << 20) + b"{}", 413, "max_alerts"),
    ],
)
async def test_invalid_or_oversized_alert_payload_gets_a_client_error(body: bytes, status: int, text: str) -> None:
    async with serving(FakeAgent()) as port:
        response = await http_request(port, "/api/v1/alerts", "POST", data=io.BytesIO(body))
    assert (response.status, text in json.loads(response.body)["error"]) == (status, True)


async def test_large_alert_payload_is_received_completely() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        response = await http_request(port, "/api/v1/alerts", "POST", json={"alerts": [{"labels": {"alertname": "A" * 400}}] * 1600})
    assert (response.status, len(fake_agent.calls)) == (200, 1600)


async def test_alert_that_could_not_be_recorded_gets_503_for_a_retry() -> None:
    async with serving(FakeAgent(error=CoordinationError("nobody answers"))) as port:
        response = await http_request(port, "/api/v1/alerts", "POST", json=MESSAGE)
    assert (response.status, json.loads(response.body)["error"]) == (503, "nobody answers")


async def test_operator_can_pause_and_resume_remediations() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        for action, is_on in (("pause", True), ("resume", False)):
            response = await http_request(
                port, f"/api/v1/remediations/{action}", "POST", json={"who": "anna", "why": "storage\x1b\r\nwork\x07"}
            )
            assert (response.status, json.loads(response.body)) == (202, {"paused": is_on})
    assert [text.partition(" ")[0] for text in fake_agent.calls] == ["anna", "anna"]
    assert [text.rpartition(": ")[2] for text in fake_agent.calls] == ["storage work, True", "storage work, False"]


async def test_waiting_run_is_listed_and_can_be_approved_only_by_post() -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        (run,) = json.loads((await http_request(port, "/api/v1/remediations")).body)
        assert (run["identity"], run["state"]) == ("r1", "asks")
        assert (await http_request(port, "/api/v1/remediations/r1/approve")).status == 405
        assert not fake_agent.calls
        assert (await http_request(port, "/api/v1/remediations/r1/approve", "POST", json={"who": "anna"})).status == 202
    assert fake_agent.calls[0].startswith("anna (uid ")
