"""Only a live voter of the record can veto, with a recent sighting of the primary of the epoch in question."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision import veto
from agent.decision.veto import Veto, primaries_to_watch
from tests.scenarios.building import scene


def vetoes(members: Mapping[str, Any], **lease: Any) -> tuple[Veto, ...]:
    made = scene({"group": {"witnesses": ["edge1"]}, "members": members, "lease": lease})
    record = made.view.lease.record
    assert record is not None
    return veto.vetoes(record, primaries_to_watch(record), made.view.members, made.view.group.renew_s, made.now)


def test_a_voter_that_is_heard_and_saw_it_lately() -> None:
    assert vetoes({"edge1": {"sightings": [["pg1", 7, 0.4]]}}) == (Veto("pg1", 7, ("edge1",)),)
    assert vetoes({"edge1": {"heard": "1s ago", "sightings": [["pg1", 7, 2.0]]}}), "the two ages may add up to three renewal periods"


@pytest.mark.parametrize(
    "said",
    [
        {"sightings": []},
        {"sightings": [["pg1", 6, 0.1]]},
        {"sightings": [["pg3", 7, 0.1]]},
        {"sightings": [["pg1", 7, 3.1]]},
        {"sightings": [["pg1", 7, 2.1]], "heard": "1s ago"},
        {"sightings": [["pg1", 7, 0.0]], "heard": "3.1s ago"},
    ],
)
def test_what_is_no_veto(said: dict[str, Any]) -> None:
    assert vetoes({"edge1": said}) == ()


def test_who_is_no_voter_of_the_record_has_no_say() -> None:
    assert vetoes({"edge1": {"sightings": [["pg1", 7, 0.1]]}}, voters=["pg1", "pg2", "pg3"]) == ()


def test_whom_a_record_has_watched() -> None:
    made = scene({"lease": {"debts": [[6, "pg3", 5.6]]}}).view.lease.record
    given_up = scene({"lease": {"state": "vacated", "debts": [[6, "pg3", 5.6]]}}).view.lease.record
    assert made is not None
    assert given_up is not None
    assert primaries_to_watch(made) == (("pg1", 7), ("pg3", 6))
    assert primaries_to_watch(given_up) == (("pg3", 6),), "a leader that released the lease has fenced its server"
