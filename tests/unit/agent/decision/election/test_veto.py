"""Only a live voter of the record can veto, with a recent sighting of the primary of the epoch in question."""

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.election import veto
from agent.decision.election.veto import Veto, primaries_to_watch
from tests.scenarios.building import scene


def vetoes(members: Mapping[str, Any], **lease: Any) -> tuple[Veto, ...]:
    built_scene = scene({"group": {"witnesses": ["edge1"]}, "members": members, "lease": lease})
    record = built_scene.view.lease.record
    assert record is not None
    return veto.vetoes(record, primaries_to_watch(record), built_scene.view.members, built_scene.view.group.renew_s, built_scene.now)


def test_live_voter_with_a_recent_sighting_vetoes() -> None:
    assert vetoes({"edge1": {"sightings": [["pg1", 7, 0.4]]}}) == (Veto("pg1", 7, ("edge1",)),)
    assert vetoes({"edge1": {"heard": "1s ago", "sightings": [["pg1", 7, 2.0]]}}), "the two ages may add up to three renewal periods"


@pytest.mark.parametrize(
    "heartbeat",
    [
        {"sightings": []},
        {"sightings": [["pg1", 6, 0.1]]},
        {"sightings": [["pg3", 7, 0.1]]},
        {"sightings": [["pg1", 7, 3.1]]},
        {"sightings": [["pg1", 7, 2.1]], "heard": "1s ago"},
        {"sightings": [["pg1", 7, 0.0]], "heard": "3.1s ago"},
    ],
)
def test_old_or_unrelated_sighting_is_not_a_veto(heartbeat: dict[str, Any]) -> None:
    assert vetoes({"edge1": heartbeat}) == ()


def test_node_that_is_not_a_recorded_voter_cannot_veto() -> None:
    assert vetoes({"edge1": {"sightings": [["pg1", 7, 0.1]]}}, voters=["pg1", "pg2", "pg3"]) == ()


def test_voters_watch_the_leader_and_former_leaders_with_pending_waits() -> None:
    held = scene({"lease": {"debts": [[6, "pg3", 5.6]]}}).view.lease.record
    released = scene({"lease": {"state": "vacated", "debts": [[6, "pg3", 5.6]]}}).view.lease.record
    assert held is not None
    assert released is not None
    assert primaries_to_watch(held) == (("pg1", 7), ("pg3", 6))
    assert primaries_to_watch(released) == (("pg3", 6),), "a leader that released the lease has fenced its server"
