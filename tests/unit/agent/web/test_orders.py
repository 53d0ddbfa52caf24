import json

import pytest

from agent.toolkit.errors import CoordinationError, CoordinationRefused, QuorateError
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving

ORDERS = "/api/v1/groups/pg-main/orders"
BODY = {"kind": "recover", "node": "pg2", "token": "t"}


@pytest.mark.parametrize(
    "changes",
    [
        {"kind": "promote"},
        {"node": "pg 2"},
        {"assume_down": ["pg1,pg3"]},
        {"assume_down": ["pg1"] * 65},
        {"kind": "failover", "assume_down": ["pg1"]},
        {"kind": "reinit", "restored": True},
        {"rewind": True},
        {"token": None},
        {"why": "x" * 301},
        {"force": True},
    ],
)
async def test_an_invalid_order_is_not_submitted(changes: dict[str, object]) -> None:
    fake_agent = FakeAgent()
    async with serving(fake_agent) as port:
        response = await http_request(port, ORDERS, "POST", json=BODY | changes)
    assert (response.status, fake_agent.submitted_orders) == (400, [])
    assert json.loads(response.body)["error"].startswith(list(changes)[-1])


@pytest.mark.parametrize(("error", "status"), [(None, 202), (CoordinationRefused("stale"), 409), (CoordinationError("lost"), 503)])
async def test_refused_order_is_409_and_an_unknown_outcome_is_503(error: QuorateError | None, status: int) -> None:
    async with serving(FakeAgent(error=error)) as port:
        assert (await http_request(port, ORDERS, "POST", json=BODY)).status == status


async def test_unknown_group_or_order_is_404_and_a_non_json_body_is_415() -> None:
    async with serving(FakeAgent()) as port:
        assert (await http_request(port, "/api/v1/groups/other/orders", "POST", json=BODY)).status == 404
        assert (await http_request(port, f"{ORDERS}/o1")).status == 404
        assert (await http_request(port, f"{ORDERS}/o1/withdraw", "POST", json={})).status == 404
        assert (await http_request(port, ORDERS, "POST", data=json.dumps(BODY))).status == 415
