from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision import candidate
from agent.decision.candidate import Ranking
from agent.decision.context import Context
from tests.scenarios.building import context
from tests.scenarios.words import merge

STOPPED = {"stopped_for_epoch": 7, "upstream": "none"}
VACANT: Mapping[str, Any] = {"lease": {"state": "vacated"}, "service": STOPPED, "members": {"pg3": STOPPED}}


def ranked(change: Mapping[str, Any]) -> Ranking:
    return context(merge(VACANT, change)).ranking


def test_equal_positions_are_ordered_by_priority() -> None:
    assert ranked({}).order == ("pg2", "pg3")


def test_equal_in_everything_are_ordered_by_name() -> None:
    assert ranked({"group": {"members": {"pg1": {}, "pg3": {}, "pg2": {}}}}).order == ("pg2", "pg3")


def test_the_longer_log_goes_before_priority_and_the_later_timeline_before_the_longer_log() -> None:
    assert ranked({"members": {"pg3": {"position": [3, 5001]}}}).order == ("pg3", "pg2")
    assert ranked(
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
def test_who_must_not_be_chosen_is_named_with_the_reason(change: Mapping[str, Any], reason: str) -> None:
    ranking = ranked(change)
    assert ranking.order == ("pg2",)
    assert reason in ranking.reasons["pg3"]


def test_lag_counts_from_where_the_holder_was_heard_last() -> None:
    assert ranked({"members": {"pg1": {"position": [3, 6001], "heard": "60s ago"}}}).order == ()
    assert ranked({"members": {"pg1": "none"}}).order == ("pg2", "pg3")
    assert ranked({"members": {"pg1": {"position": "none"}}}).order == ("pg2", "pg3")


@pytest.mark.parametrize("state", ["down", "starting", "crashed", "hung", "unknown", "primary"])
def test_lag_counts_from_what_the_record_says_of_a_leader_whose_host_knows_less(state: str) -> None:
    """After a reboot, pg_control gives only the last checkpoint, and a hung Postgres reports no position."""
    given = {"lease": {"wrote_to": [3, 6001]}}
    for position in ([3, 2000], "none"):
        assert ranked({**given, "members": {"pg1": {"state": state, "position": position}}}).order == ()
    assert ranked({**given, "members": {"pg1": "none"}}).order == ()
    assert ranked({"lease": {"wrote_to": [3, 6000]}, "members": {"pg1": "none"}}).order == ("pg2", "pg3")


def test_a_last_leader_that_stands_by_has_replayed_all_that_it_has() -> None:
    """All members were restored from a backup, so the recorded position is beyond any data that exists."""
    back = {"state": "standby", "position": [3, 5000], **STOPPED}
    assert ranked({"lease": {"wrote_to": [3, 9000]}, "members": {"pg1": back}}).order == ("pg2", "pg3", "pg1")


def test_a_last_leader_that_may_still_be_replaying_does_not_hide_how_far_it_wrote() -> None:
    """It was rebooted, and accepts connections before it has reached the end of its WAL."""
    back = {"state": "standby", "position": [3, 2000]}
    assert ranked({"lease": {"wrote_to": [3, 9000]}, "members": {"pg1": back}}).order == ()


def test_who_took_over_and_never_led_does_not_hide_how_far_its_predecessor_wrote() -> None:
    idle = {"state": "standby", "position": [3, 5000], **STOPPED}
    reserved = {"wrote_to": [3, 6001], "promotions": [[6, "pg3", 3, 2, 3000], [7, "pg1", 4, 3, 0]]}
    assert ranked({"lease": reserved, "members": {"pg1": idle}}).order == ()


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
    assert ranked({"group": {"engine": "redis"}, "lease": {"wrote_to": [3, 6001]}, "members": {"pg1": leader}}).order == order


def test_a_name_that_two_agents_have_is_chosen_by_nobody() -> None:
    """In sync mode, one of the two agents may have the acknowledged writes, and the other would be promoted without them."""
    twice = {"has_duplicate_name": True, "problem": "two agents have this name"}
    found = ranked({"members": {"pg3": twice}})
    assert (found.order, found.reasons["pg3"]) == (("pg2",), "two agents have this name")
    assert ranked({"service": {"state": "down"}, "members": {"pg3": twice}}).order == (), "not even if no other member is eligible"


def test_nobody_waits_for_a_redis_whose_host_is_gone() -> None:
    """Its fence has killed it by now, so any data that only it had is lost."""
    gone = {"state": "primary", "position": [3, 9000], "heard": "60s ago"}
    assert ranked({"group": {"engine": "redis"}, "lease": {"wrote_to": [3, 9000]}, "members": {"pg1": gone}}).order == ("pg2", "pg3")


def test_lag_counts_from_what_a_voter_was_told_when_no_renewal_could_say_it() -> None:
    told = {"leader_wrote_to": [3, 9000]}
    assert ranked({"members": {"pg3": told}}).order == ()
    assert ranked({"members": {"pg3": {**told, "heard": "60s ago", "position": [3, 5000]}}}).order == ("pg2",)


def test_an_unwell_member_leads_when_the_other_one_lags_too_far() -> None:
    unwell = {"problem": "its disk is full"}
    assert ranked({"members": {"pg2": unwell, "pg3": {"position": [3, 3999]}}}).order == ("pg2",)
    assert ranked({"members": {"pg2": unwell, "pg3": {"stopped_for_epoch": 6}}}).order == (), "pg3 may become eligible in a moment"


def test_in_sync_lag_is_no_reason() -> None:
    assert ranked({"lease": {"sync_set": ["pg2"]}, "members": {"pg1": {"position": [3, 9000]}}}).order == ("pg2",)


def test_the_last_holder_is_eligible_in_its_own_vacancy() -> None:
    ctx = context({"node": "pg1", "lease": {"state": "vacated", "sync_set": []}, "service": {"state": "standby", **STOPPED}})
    assert ctx.ranking.order == ("pg1",)


def test_who_gave_up_comes_last_whatever_it_has() -> None:
    own = {"node": "pg1", "service": {"state": "standby", "position": [3, 5500], **STOPPED}, "members": {"pg2": STOPPED, "pg3": STOPPED}}
    assert context({"lease": {"state": "vacated"}, **own}).ranking.order == ("pg2", "pg3", "pg1")
    assert context({**own, "held_lease": "none"}).ranking.order == ("pg1", "pg2", "pg3")


def test_prospects_are_all_but_the_leader_before_anybody_stopped() -> None:
    prospects = context({"node": "pg1"}).forecast_ranking
    assert prospects.order == ("pg2", "pg3")
    assert prospects.reasons == {"pg1": "current leader"}


def test_the_leader_itself_sees_its_standbys_nearer_than_their_heartbeats() -> None:
    behind = {"members": {"pg2": {"position": [3, 3000]}, "pg3": {"position": [3, 3000]}}}
    own_sight = {"service": {"replicas": [{"name": "pg2", "flushed": 4900}, {"name": "pg3", "flushed": 3100}]}}
    assert context({"node": "pg1", **behind, **own_sight}).forecast_ranking.order == ("pg2",)
    assert context({"node": "pg2", "members": {"pg3": {"position": [3, 3000]}}}).forecast_ranking.order == ("pg2",)


def gathered(change: Mapping[str, Any]) -> bool:
    ctx: Context = context(merge({"lease": {"state": "vacated", "moved": "0.1s ago"}, "service": STOPPED}, change))
    assert ctx.record is not None
    assert ctx.lease_free_since is not None
    return candidate.has_enough_positions(ctx.group, ctx.record, ctx.view.members, ctx.lease_free_since, ctx.now)


@pytest.mark.parametrize(
    ("change", "enough"),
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
def test_async_waits_for_all_live_standbys_or_300_ms_and_sync_for_nobody(change: Mapping[str, Any], enough: bool) -> None:
    assert gathered(change) is enough


NEVER_LED: Mapping[str, Any] = {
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
def test_who_never_led_may_hand_the_lease_to_whoever_had_every_write(change: Mapping[str, Any], eligible: tuple[str, ...]) -> None:
    ctx = context(merge(NEVER_LED, change))
    assert ctx.record is not None
    assert candidate.record_for_release(ctx.record, ctx.view.node, ctx.view.service).sync_set == eligible
