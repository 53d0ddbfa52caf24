from __future__ import annotations

import json
from dataclasses import replace

import pytest

from tests.unit.agent.reporting.samples import document, gate_closed
from tests.unit.agent.web.face import Face, ask, serving


@pytest.mark.parametrize(("state", "status"), [("open", 200), ("closed", 503), ("unknown", 503)])
async def test_a_gate_is_a_status_and_says_why(state: str, status: int) -> None:
    face = Face(document=replace(document(), gates=(replace(gate_closed(), state=state),)))
    async with serving(face) as port:
        said = await ask(port, "/gates/ha")
        head = await ask(port, "/gates/ha", "HEAD")
    assert (said.status, head.status, head.body) == (status, status, b"")
    told = json.loads(said.body)
    assert (told["state"], told["needs"][0]["name"], told["needs"][0]["blocks"]) == (state, "west", True)
    assert told["needs"][0].keys() >= {"since_wall_s", "sentence", "todo"}


async def test_ha_status_is_exactly_this() -> None:
    async with serving(Face()) as port:
        said = await ask(port, "/ha-status")
    assert (said.status, json.loads(said.body)) == (
        200,
        {
            "enabled": True,
            "primary": {"cloudspace_name": "runners", "region": "dfw-1", "nodepool_name": "runners-pool"},
            "secondary": {"cloudspace_name": "runners-2", "region": "ord-1", "nodepool_name": "runners-2-pool"},
            "gate_passed": False,
        },
    )


async def test_what_is_not_configured_is_not_there() -> None:
    async with serving(Face(document=replace(document(), gates=(), ha=None))) as port:
        said = [await ask(port, path) for path in ("/gates/ha", "/ha-status")]
    assert [(each.status, each.body) for each in said] == [
        (404, b'{"error":"unknown gate; if it was added recently, reload this agent\'s configuration"}'),
        (404, b'{"error":"ha is not configured"}'),
    ]
