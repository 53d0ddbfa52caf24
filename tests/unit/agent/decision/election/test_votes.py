from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.election.votes import local_vote, should_vote_down, should_withdraw_vote
from tests.scenarios.building import context
from tests.scenarios.values import merge

NOT_RENEWED: Mapping[str, Any] = {"lease": {"moved": "4.6s ago"}, "observation": {"writable": False, "since": "4.6s ago"}}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, True),
        ({"lease": {"moved": "4.4s ago"}}, False),
        ({"lease": {"moved": "0s ago"}, "observation": {"since": "10s ago"}}, True),
        ({"lease": {"key": "absent"}}, False),
        ({"lease": {"key": "unreadable"}}, False),
        ({"lease": {"state": "vacated"}}, False),
        ({"observation": {"writable": True}}, False),
        ({"observation": {"writable": "unknown"}}, False),
        ({"observation": {"asked": "3.1s ago"}}, False),
        ({"observation": {"node": "pg3"}}, False),
        ({"observation": "none"}, False),
        ({"votes": {"pg2": "down"}}, False),
        ({"votes": {"pg2": "up"}}, True),
        ({"votes": {"pg2": {"epoch": 6}}}, True),
        ({"last_read_at": "4s ago"}, False),
        ({"went_back": True}, False),
        ({"highest_reported_epoch": 8}, False),
        ({"node": "edge9"}, False),
        ({"node": "pg1", "observation": {"node": "pg1"}}, False),
    ],
)
def test_down_vote_needs_a_failed_probe_and_either_a_stale_lease_or_an_elapsed_grace_period(
    change: Mapping[str, Any], expected: bool
) -> None:
    assert should_vote_down(context(merge(NOT_RENEWED, change))) is expected


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({}, False),
        ({"votes": {"pg2": "up"}}, False),
        ({"votes": {"pg2": {"epoch": 6}}}, False),
        ({"lease": {"moved": "0.1s ago"}}, True),
        ({"observation": {"writable": True}}, True),
        ({"lease": {"moved": "0.1s ago"}, "last_read_at": "4s ago"}, False),
    ],
)
def test_down_vote_is_withdrawn_when_its_reason_no_longer_holds(change: Mapping[str, Any], expected: bool) -> None:
    assert should_withdraw_vote(context(merge({**NOT_RENEWED, "votes": {"pg2": "down"}}, change))) is expected


def test_local_vote_is_found_regardless_of_its_epoch() -> None:
    assert local_vote(context()) is None
    vote = local_vote(context({"votes": {"pg2": {"epoch": 6}}}))
    assert vote is not None
    assert vote.epoch == 6
