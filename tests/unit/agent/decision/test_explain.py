from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.explain import Blocker, FailoverForecast, Reason, failover_forecast
from agent.decision.situation import Situation
from tests.scenarios.building import context

NOT_IN_THE_SET = "not a synchronous standby"


def test_a_healthy_group_could_fail_over() -> None:
    assert failover_forecast(context()) == FailoverForecast(
        is_possible=True, candidates=("pg2", "pg3"), blocking=(), rejected=(("pg1", "current leader"),)
    )


@pytest.mark.parametrize(
    ("given", "sentence"),
    [
        ({"lease": "none", "members": {"pg1": {}, "pg3": {}}}, "the group is being bootstrapped"),
        ({"lease": {"key": "unreadable"}}, Situation.UNREADABLE.sentence),
        ({"lease": "none", "last_read_at": "never"}, Situation.BLIND.sentence),
    ],
)
def test_without_a_record_it_is_said_why(given: Mapping[str, Any], sentence: str) -> None:
    reason = Reason(Blocker.NO_LEASE, sentence)
    assert failover_forecast(context(given)) == FailoverForecast(
        is_possible=False, candidates=(), blocking=(sentence,), rejected=(), reasons=(reason,)
    )


def test_a_group_that_is_installed_host_by_host_says_whom_it_waits_for() -> None:
    (blocking,) = failover_forecast(context({"lease": "none", "members": {"pg1": {}}})).blocking
    assert "unreachable: pg3" in blocking


def test_a_group_whose_data_nobody_can_date_says_what_to_do() -> None:
    words = {name: {"position": [0, 1], "replication_id": name} for name in ("pg1", "pg2", "pg3")}
    (blocking,) = failover_forecast(context({"lease": "none", "confirmations": words})).blocking
    assert "the newest data" in blocking


@pytest.mark.parametrize(
    ("given", "blocking"),
    [
        ({"last_read_at": "4s ago"}, "pg2 cannot reach the coordinator"),
        ({"went_back": True}, "went back"),
        (
            {"went_back": True, "group": {"sites": {"active": "east"}}, "standby_site": {}, "orders": [{"kind": "recover"}]},
            "a move between",
        ),
        ({"lease": {"paused": True}}, "the group is paused"),
        (
            {"lease": {"sync_set": []}},
            f"pg2 ({NOT_IN_THE_SET}), pg3 ({NOT_IN_THE_SET})",
        ),
        ({"members": {"pg3": {"heard": "4s ago"}}}, "leader: 2, available: 1"),
    ],
)
def test_what_blocks_is_said(given: Mapping[str, Any], blocking: str) -> None:
    found = failover_forecast(context(given))
    assert not found.is_possible
    assert any(blocking in reason for reason in found.blocking)


BLOCKED: dict[Blocker, dict[str, Any]] = {
    Blocker.NO_LEASE: {"lease": {"key": "unreadable"}},
    Blocker.BLIND: {"last_read_at": "4s ago"},
    Blocker.WENT_BACK: {"went_back": True},
    Blocker.PAUSED: {"lease": {"paused": True}},
    Blocker.NO_HEIR: {"members": {"pg2": {"problem": "its disk is full"}, "pg3": {"state": "down"}}, "node": "pg1"},
    Blocker.LAG: {"members": {"pg3": {"position": [3, 100]}}},
    Blocker.SYNC_SET: {"group": {"durability": "sync"}},
    Blocker.TERMS_DIFFER: {"members": {"pg3": {"shared": ["other terms"]}}},
    Blocker.TOO_FEW_VOTERS: {"members": {"pg3": {"heard": "4s ago"}}},
    Blocker.VETO: {"lease": {"moved": "6s ago"}, "members": {"pg3": {"sightings": [["pg1", 7, 0.1]]}}},
    Blocker.PROMISE: {"promise": {"epoch": 7}},
    Blocker.NO_SESSION: {"session": "none"},
    Blocker.FENCES_MISSING: {"fences": {"standing": ["seal"]}},
    Blocker.DEBTS: {"lease": {"debts": [[6, "pg3", 5.6]]}},
    Blocker.LOSS: {"node": "pg1", "group": {"engine": "redis"}, "service": {"state": "standby", "position": [3, 4000], "since": "4s ago"}},
    Blocker.COOLDOWN: {"lease": {"forced_epochs": [6]}, "forced": {6: "1s ago"}},
    Blocker.AWAITING_SITE: {
        "group": {"sites": {"active": "east"}},
        "lease": {"moved": "6s ago"},
        "standby_site": {"last_read_at": "never"},
    },
    Blocker.SITE_DELAY: {"group": {"sites": {"of": {"pg2": "west"}}}},
}


@pytest.mark.parametrize("blocker", Blocker)
def test_each_blocker_can_be_and_is_named(blocker: Blocker) -> None:
    found = failover_forecast(context(BLOCKED[blocker]))
    assert blocker in {reason.blocker for reason in found.reasons}
    assert blocker not in {reason.blocker for reason in failover_forecast(context()).reasons}
    assert found.is_possible is not any(reason.prevents_failover for reason in found.reasons)
    assert found.blocking == tuple(reason.sentence for reason in found.reasons if reason.prevents_failover)


@pytest.mark.parametrize(
    ("given", "stops"),
    [
        (BLOCKED[Blocker.LAG], False),
        ({"service": {"position": [3, 100]}, "members": {"pg3": {"position": [3, 100]}}}, True),
        (BLOCKED[Blocker.NO_SESSION], False),
        ({"session": "none", "members": {"pg3": {"state": "down"}}}, True),
        (BLOCKED[Blocker.COOLDOWN], False),
        (BLOCKED[Blocker.DEBTS], False),
        (BLOCKED[Blocker.VETO], True),
        (BLOCKED[Blocker.PROMISE], True),
    ],
)
def test_what_only_delays_does_not_make_it_impossible(given: Mapping[str, Any], stops: bool) -> None:
    assert failover_forecast(context(given)).is_possible is not stops


@pytest.mark.parametrize(("holder", "why"), [({"heard": "60s ago"}, "unreachable"), ({"state": "starting"}, "starting")])
def test_nobody_is_called_the_leader_after_its_lease(holder: Mapping[str, Any], why: str) -> None:
    """All hosts were rebooted, and the record still names the former leader."""
    found = failover_forecast(context({"lease": {"moved": "60s ago"}, "members": {"pg1": holder}}))
    assert why in dict(found.rejected)["pg1"]


def test_who_is_too_far_behind_is_no_heir() -> None:
    found = failover_forecast(context({"members": {"pg3": {"position": [3, 100]}}}))
    assert found.candidates == ("pg2",)
    assert "4.8 KiB exceeds max_lag of 1000 B" in dict(found.rejected)["pg3"]
