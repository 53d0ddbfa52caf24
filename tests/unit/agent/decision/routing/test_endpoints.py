from typing import Any

import pytest
from hypothesis import given

from agent.decision.command import PointEndpoints, StopPointingEndpoints
from agent.decision.memory import Memory
from agent.decision.routing import endpoints
from agent.decision.view import ServiceState
from agent.engines.rules import decide
from tests.scenarios.building import Scene, context
from tests.scenarios.strategies import scenes


@given(scenes())
def test_only_a_primary_with_a_valid_lease_updates_the_endpoints(case: tuple[Scene, Memory]) -> None:
    view = case[0].view
    kinds = {type(command) for command in decide(case[1], view, case[0].now).commands}
    assert not {PointEndpoints, StopPointingEndpoints} <= kinds
    if PointEndpoints in kinds:
        assert view.held_lease is not None
        assert view.service.state is ServiceState.PRIMARY
        assert view.highest_epoch <= view.held_lease.epoch
        assert any(endpoint.epoch != view.held_lease.epoch for endpoint in view.endpoints)
    if StopPointingEndpoints in kinds:
        assert any(endpoint.epoch is not None for endpoint in view.endpoints)


@pytest.mark.parametrize(
    ("change", "points", "releases"),
    [
        ({}, False, False),
        ({"endpoints": ["none"]}, True, False),
        ({"endpoints": [7]}, False, False),
        ({"endpoints": [6]}, True, False),
        ({"endpoints": [7], "held_lease": {"sent": "9s ago"}}, False, True),
        ({"endpoints": [7], "held_lease": {"record": {"paused": True}}}, False, True),
        ({"endpoints": ["none"], "outcomes": {"PointSignposts": {"ok": False, "ended": "0s ago"}}}, False, False),
    ],
)
def test_endpoints_are_updated_while_the_lease_is_valid_and_released_otherwise(
    change: dict[str, Any], points: bool, releases: bool
) -> None:
    ctx = context({"node": "pg1", **change})
    assert (endpoints.must_point(ctx), endpoints.must_stop_pointing(ctx)) == (points, releases)
