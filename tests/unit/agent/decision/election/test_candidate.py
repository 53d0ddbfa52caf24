from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.context import Context
from agent.decision.election import candidate
from agent.decision.election.candidate import Ranking
from tests.scenarios.building import context
from tests.scenarios.values import merge

STOPPED = {"stopped_for_epoch": 7, "upstream": "none"}
VACANT: Mapping[str, Any] = {"lease": {"state": "vacated"}, "service": STOPPED, "members": {"pg3": STOPPED}}
REPORTED_IN_FAILSAFE = {"leader_wrote_to": [3, 9000]}


def ranking_with(change: Mapping[str, Any]) -> Ranking:
    return context(merge(VACANT, change)).ranking


def test_equal_positions_are_ordered_by_priority() -> None:
    assert ranking_with({}).order == ("pg2", "pg3")


def test_equal_positions_and_priorities_are_ordered_by_name() -> None:
    assert ranking_with({"group": {"members": {"pg1": {}, "pg3": {}, "pg2": {}}}}).order == ("pg2", "pg3")


def test_timeline_ranks_before_lsn_and_lsn_before_priority() -> None:
    assert ranking_with({"members": {"pg3": {"position": [3, 5001]}}}).order == ("pg3", "pg2")
    assert ranking_with(
        {"service": {"position": [2, 3000]}, "members": {"pg3": {"position": [3, 2999]}, "pg1": {"position": [3, 3000]}}}
    ).order == ("pg3", "pg2")


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"group": {"members": {"pg1": {}, "pg2": {}, "pg3": {"priority": 0}}}}, "nofailover or priority 0"),
        ({"group": {"members": {"pg1": {}, "pg2": {}, "pg3": {"nofailover": True}}}}, "nofailover or priority 0"),
        ({"members": {"pg3": "none"}}, "unreachable"),
        ({"members": {"pg3": {"heard": "4s ago"}}}, "unreachable"),
        ({"members": {"pg3": {"state": "starting"}}}, "starting"),
        ({"members": {"pg3": {"problem": "its disk is full"}}}, "its disk is full"),
        ({"lease": {"sync_set": ["pg2"]}}, "synchronous"),
        ({"members": {"pg3": {"position": "none"}}}, "position"),
        ({"members": {"pg3": {"stopped_for_epoch": 6}}}, "final position for epoch 7"),
        ({"members": {"pg3": {"position": [3, 3999]}}}, "1001 B exceeds max_lag of 1000 B"),
    ],
)
def test_ineligible_member_is_listed_with_the_reason(change: Mapping[str, Any], reason: str) -> None:
    ranking = ranking_with(change)
    assert ranking.order == ("pg2",)
    assert reason in ranking.reasons["pg3"]


def test_lag_is_measured_from_the_last_position_in_the_leaders_heartbeat() -> None:
    assert ranking_with({"members": {"pg1": {"position": [3, 6001], "heard": "60s ago"}}}).order == ()
    assert ranking_with({"members": {"pg1": "none"}}).order == ("pg2", "pg3")
    assert ranking_with({"members": {"pg1": {"position": "none"}}}).order == ("pg2", "pg3")


@pytest.mark.parametrize("state", ["down", "starting", "crashed", "hung", "unknown", "primary"])
def test_lag_is_measured_from_the_recorded_position_if_the_leader_reports_less(state: str) -> None:
    """After a reboot, pg_control gives only the last checkpoint, and a hung Postgres reports no position."""
    given = {"lease": {"wrote_to": [3, 6001]}}
    for position in ([3, 2000], "none"):
        assert ranking_with({**given, "members": {"pg1": {"state": state, "position": position}}}).order == ()
    assert ranking_with({**given, "members": {"pg1": "none"}}).order == ()
    assert ranking_with({"lease": {"wrote_to": [3, 6000]}, "members": {"pg1": "none"}}).order == ("pg2", "pg3")


def test_last_leaders_final_position_overrides_the_position_in_the_lease_record() -> None:
    """All members were restored from a backup, so the recorded position is beyond any data that exists."""
    restarted = {"state": "standby", "position": [3, 5000], **STOPPED}
    assert ranking_with({"lease": {"wrote_to": [3, 9000]}, "members": {"pg1": restarted}}).order == ("pg2", "pg3", "pg1")


def test_recorded_position_counts_while_the_last_leader_may_still_be_replaying() -> None:
    """It was rebooted, and accepts connections before it has reached the end of its WAL."""
    restarted = {"state": "standby", "position": [3, 2000]}
    assert ranking_with({"lease": {"wrote_to": [3, 9000]}, "members": {"pg1": restarted}}).order == ()


def test_recorded_position_counts_if_the_last_leader_was_never_promoted() -> None:
    unpromoted = {"state": "standby", "position": [3, 5000], **STOPPED}
    reserved = {"wrote_to": [3, 6001], "promotions": [[6, "pg3", 3, 2, 3000], [7, "pg1", 4, 3, 0]]}
    assert ranking_with({"lease": reserved, "members": {"pg1": unpromoted}}).order == ()


@pytest.mark.parametrize(
    ("leader", "order"),
    [
        *(({"state": state, "position": "none"}, ()) for state in ("down", "starting", "hung", "primary")),
        ({"state": "standby", "position": [0, 1]}, ()),
        ({"state": "primary", "heard": "9s ago", "is_append_only": True}, ()),
        ({"state": "standby", "position": [0, 0]}, ("pg2", "pg3")),
        ({"state": "standby", "position": [3, 4000]}, ("pg2", "pg3")),
    ],
)
def test_max_lag_applies_until_a_redis_leader_is_known_to_have_lost_its_data(leader: dict[str, Any], order: tuple[str, ...]) -> None:
    assert ranking_with({"group": {"engine": "redis"}, "lease": {"wrote_to": [3, 6001]}, "members": {"pg1": leader}}).order == order


def test_member_with_a_duplicate_name_is_never_elected() -> None:
    """In sync mode, one of the two agents may have the acknowledged writes, and the other would be promoted without them."""
    duplicate = {"has_duplicate_name": True, "problem": "two agents have this name"}
    ranking = ranking_with({"members": {"pg3": duplicate}})
    assert (ranking.order, ranking.reasons["pg3"]) == (("pg2",), "two agents have this name")
    assert ranking_with({"service": {"state": "down"}, "members": {"pg3": duplicate}}).order == (), (
        "not even if no other member is eligible"
    )


def test_max_lag_does_not_apply_if_the_redis_leaders_host_is_gone() -> None:
    """Its fence has killed it by now, so any data that only it had is lost."""
    gone = {"state": "primary", "position": [3, 9000], "heard": "60s ago"}
    assert ranking_with({"group": {"engine": "redis"}, "lease": {"wrote_to": [3, 9000]}, "members": {"pg1": gone}}).order == ("pg2", "pg3")


@pytest.mark.parametrize(
    ("members", "order"),
    [
        pytest.param({"pg1": {"state": "primary", "heard": "60s ago"}}, (), id="the leader may only stall"),
        pytest.param({"pg1": {"state": "down", "position": "none"}}, (), id="its files are not loaded yet"),
        pytest.param({"pg1": {"state": "standby", "position": [0, 0]}}, ("pg2", "pg3"), id="it has restarted empty"),
        pytest.param({"pg1": {"state": "standby", "position": [3, 5050]}}, (), id="its snapshot has some of them"),
        pytest.param(
            {"pg1": {"state": "standby", "position": [0, 0]}, "pg3": {"position": [3, 5100], "heard": "60s ago"}},
            (),
            id="an unreachable replica had them",
        ),
    ],
)
def test_old_redis_writes_are_required_while_they_may_exist(members: dict[str, Any], order: tuple[str, ...]) -> None:
    lease = {"wrote_to": [3, 5100], "required": [3, 5100]}
    assert ranking_with({"group": {"engine": "redis"}, "lease": lease, "members": members}).order == order


def test_lag_is_measured_from_the_position_in_a_failsafe_request() -> None:
    assert ranking_with({"members": {"pg3": REPORTED_IN_FAILSAFE}}).order == ()
    assert ranking_with({"members": {"pg3": {**REPORTED_IN_FAILSAFE, "heard": "60s ago", "position": [3, 5000]}}}).order == ("pg2",)


def test_restored_primary_does_not_lower_the_position_of_its_failsafe_requests() -> None:
    restored = {"state": "standby", "position": [3, 4500], **STOPPED}
    ctx = context(merge(VACANT, {"lease": {"acknowledged": ["pg1", 3, 4000]}, "members": {"pg1": restored, "pg3": REPORTED_IN_FAILSAFE}}))
    assert candidate.last_leader_position(ctx.group, ctx.record, ctx.view.members, ctx.engine, ctx.now).lsn == 9000


def test_unhealthy_standby_is_eligible_if_the_only_healthy_one_lags_too_far() -> None:
    unhealthy = {"problem": "its disk is full"}
    assert ranking_with({"members": {"pg2": unhealthy, "pg3": {"position": [3, 3999]}}}).order == ("pg2",)
    assert ranking_with({"members": {"pg2": unhealthy, "pg3": {"stopped_for_epoch": 6}}}).order == (), "pg3 may become eligible in a moment"


def test_max_lag_does_not_apply_in_sync_mode() -> None:
    assert ranking_with({"lease": {"sync_set": ["pg2"]}, "members": {"pg1": {"position": [3, 9000]}}}).order == ("pg2",)


def test_last_leader_is_eligible_for_the_lease_that_it_released() -> None:
    ctx = context({"node": "pg1", "lease": {"state": "vacated", "sync_set": []}, "service": {"state": "standby", **STOPPED}})
    assert ctx.ranking.order == ("pg1",)


def test_leader_that_released_the_lease_ranks_last_despite_its_position() -> None:
    former_leader = {
        "node": "pg1",
        "service": {"state": "standby", "position": [3, 5500], **STOPPED},
        "members": {"pg2": STOPPED, "pg3": STOPPED},
    }
    assert context({"lease": {"state": "vacated"}, **former_leader}).ranking.order == ("pg2", "pg3", "pg1")
    assert context({**former_leader, "held_lease": "none"}).ranking.order == ("pg1", "pg2", "pg3")


def test_forecast_ranks_all_standbys_without_final_positions() -> None:
    ranking = context({"node": "pg1"}).forecast_ranking
    assert ranking.order == ("pg2", "pg3")
    assert ranking.reasons == {"pg1": "current leader"}


def test_leader_prefers_its_replication_statistics_to_older_heartbeats() -> None:
    behind = {"members": {"pg2": {"position": [3, 3000]}, "pg3": {"position": [3, 3000]}}}
    leader_view = {"service": {"replicas": [{"name": "pg2", "flushed": 4900}, {"name": "pg3", "flushed": 3100}]}}
    assert context({"node": "pg1", **behind, **leader_view}).forecast_ranking.order == ("pg2",)
    assert context({"node": "pg2", "members": {"pg3": {"position": [3, 3000]}}}).forecast_ranking.order == ("pg2",)


def has_enough_positions(change: Mapping[str, Any]) -> bool:
    ctx: Context = context(merge({"lease": {"state": "vacated", "moved": "0.1s ago"}, "service": STOPPED}, change))
    assert ctx.record is not None
    assert ctx.lease_free_since is not None
    return candidate.has_enough_positions(ctx.group, ctx.record, ctx.view.members, ctx.lease_free_since, ctx.now)


@pytest.mark.parametrize(
    ("change", "is_enough"),
    [
        ({}, False),
        ({"members": {"pg3": STOPPED}}, True),
        ({"members": {"pg3": {"heard": "4s ago"}}}, True),
        ({"members": {"pg3": {"state": "down"}}}, True),
        ({"group": {"members": {"pg1": {}, "pg2": {}}, "witnesses": ["edge1"]}}, True),
        ({"lease": {"moved": "0.3s ago"}}, True),
        ({"lease": {"sync_set": ["pg2"]}}, True),
    ],
)
def test_election_waits_up_to_300_ms_for_standby_positions_only_in_async_mode(change: Mapping[str, Any], is_enough: bool) -> None:
    assert has_enough_positions(change) is is_enough


NEVER_PROMOTED: Mapping[str, Any] = {
    "node": "pg2",
    "group": {"durability": "sync"},
    "lease": {"holder": "pg2", "epoch": 8, "sync_set": [], "had_all": ["pg1", "pg2"], "promotions": [[8, "pg2", 4, 3, 0]]},
    "service": {"state": "standby", "position": [3, 5000]},
}


@pytest.mark.parametrize(
    ("change", "eligible"),
    [
        ({}, ("pg1",)),
        ({"service": {"state": "down"}}, ("pg1",)),
        # It used the reserved timeline, so it may have acknowledged writes that no other member has.
        ({"service": {"state": "down", "position": [4, 5000]}}, ()),
        ({"service": {"state": "primary"}}, ()),
        ({"service": {"position": "none"}}, ()),
        # It was promoted earlier, and has reserved another timeline since.
        ({"service": {"position": [4, 5000]}, "lease": {"promotions": [[8, "pg2", 4, 3, 0], [8, "pg2", 5, 4, 0]]}}, ()),
        # restored data may have lost a promotion too; the position of a stopped server is only a lower bound
        ({"lease": {"acknowledged": ["pg1", 3, 5000]}}, ("pg1",)),
        ({"lease": {"acknowledged": ["pg1", 3, 5001]}}, ()),
        ({"lease": {"acknowledged": ["pg1", 3, 5001]}, "service": {"state": "down"}}, ("pg1",)),
        ({"lease": {"promotions": []}}, ()),
        ({"lease": {"had_all": []}}, ()),
        ({"node": "pg3"}, ()),
    ],
)
def test_leader_that_was_never_promoted_releases_the_lease_to_the_previous_sync_set(
    change: Mapping[str, Any], eligible: tuple[str, ...]
) -> None:
    ctx = context(merge(NEVER_PROMOTED, change))
    assert ctx.record is not None
    assert candidate.record_for_release(ctx.record, ctx.view.node, ctx.view.service).sync_set == eligible


def test_restricting_the_candidates_leaves_only_the_named_member_eligible() -> None:
    group = context({}).group
    restricted = candidate.with_only_candidate(group, "pg3")
    assert [name for name, candidacy in restricted.members.items() if not candidacy.nofailover] == ["pg3"]
    assert candidate.with_only_candidate(group, None) == group
