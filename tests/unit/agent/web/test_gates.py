import json
from dataclasses import replace

import pytest

from tests.unit.agent.reporting.samples import document, gate_closed
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving


@pytest.mark.parametrize(("state", "status"), [("open", 200), ("closed", 503), ("unknown", 503)])
async def test_gate_state_maps_to_http_status_with_its_needs_in_the_body(state: str, status: int) -> None:
    fake_agent = FakeAgent(document=replace(document(), gates=(replace(gate_closed(), state=state),)))
    async with serving(fake_agent) as port:
        response = await http_request(port, "/gates/ha")
        head = await http_request(port, "/gates/ha", "HEAD")
    assert (response.status, head.status, head.body) == (status, status, b"")
    body = json.loads(response.body)
    assert (body["state"], body["needs"][0]["name"], body["needs"][0]["blocks"]) == (state, "west", True)
    assert body["needs"][0].keys() >= {"since_wall_s", "sentence", "todo"}


async def test_ha_status_has_exactly_the_documented_fields() -> None:
    async with serving(FakeAgent()) as port:
        response = await http_request(port, "/ha-status")
    assert (response.status, json.loads(response.body)) == (
        200,
        {
            "enabled": True,
            "primary": {"cloudspace_name": "runners", "region": "dfw-1", "nodepool_name": "runners-pool"},
            "secondary": {"cloudspace_name": "runners-2", "region": "ord-1", "nodepool_name": "runners-2-pool"},
            "gate_passed": False,
        },
    )


async def test_unconfigured_gate_and_ha_status_are_404() -> None:
    async with serving(FakeAgent(document=replace(document(), gates=(), ha=None))) as port:
        responses = [await http_request(port, path) for path in ("/gates/ha", "/ha-status")]
    assert [(response.status, response.body) for response in responses] == [
        (404, b'{"error":"unknown gate; if it was added recently, reload this agent\'s configuration"}'),
        (404, b'{"error":"ha is not configured"}'),
    ]
