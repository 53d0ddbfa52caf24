import pytest

from agent.decision.election.quorum import counted_votes, is_fresh, votes_needed, votes_to_force
from agent.decision.lease import CountedVote
from tests.scenarios.building import context


@pytest.mark.parametrize(("voters", "needed"), [(0, 1), (1, 1), (2, 1), (3, 2), (4, 3), (5, 3), (6, 4), (7, 4)])
def test_quorum_is_a_majority_or_one_of_two_voters(voters: int, needed: int) -> None:
    assert votes_needed(voters) == needed


@pytest.mark.parametrize(("voters", "votes_needed", "forced"), [(2, 1, 2), (3, 2, 2), (4, 3, 3), (5, 3, 3), (5, 4, 4)])
def test_forced_takeover_needs_a_majority_of_all_voters(voters: int, votes_needed: int, forced: int) -> None:
    """With two voters, one alone cannot tell which of them has the network fault."""
    record = context({"lease": {"voters": [f"pg{n}" for n in range(voters)], "votes_needed": votes_needed}}).record
    assert record is not None
    assert votes_to_force(record) == forced


@pytest.mark.parametrize(("last_seen", "fresh"), [("0s ago", True), ("3s ago", True), ("3.001s ago", False)])
def test_heartbeat_is_fresh_for_three_renewal_periods(last_seen: str, fresh: bool) -> None:
    ctx = context({"members": {"pg3": {"heard": last_seen}}})
    assert is_fresh(ctx.view.members["pg3"], 1.0, ctx.now) is fresh


def test_missing_heartbeat_is_not_fresh() -> None:
    ctx = context()
    assert not is_fresh(None, 1.0, ctx.now)


def test_only_down_votes_of_live_recorded_voters_in_this_epoch_count() -> None:
    ctx = context(
        {
            "group": {"witnesses": ["edge1", "edge2", "edge3"]},
            "lease": {"voters": ["pg1", "pg2", "pg3", "edge1", "edge2", "gone"]},
            "votes": {"pg2": "down", "pg3": {"epoch": 6}, "edge1": "up", "edge2": "down", "edge3": "down", "gone": "down", "pg1": "down"},
            "members": {"edge2": {"heard": "9s ago"}},
        }
    )
    assert ctx.record is not None
    assert counted_votes(ctx.record, ctx.view, ctx.now) == (
        CountedVote("pg1", 706),
        CountedVote("pg2", 700),
    )
