from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.decision.blocker import Blocker
from agent.decision.context import Context
from agent.decision.findings import Finding
from agent.decision.forecast import FailoverForecast, Reason, failover_forecast
from agent.decision.preconditions import PreconditionReport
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
def test_forecast_without_a_record_gives_the_reason(given: Mapping[str, Any], sentence: str) -> None:
    reason = Reason(Blocker.NO_LEASE, sentence)
    assert failover_forecast(context(given)) == FailoverForecast(
        is_possible=False, candidates=(), blocking=(sentence,), rejected=(), reasons=(reason,)
    )


def test_forecast_before_the_bootstrap_names_the_unreachable_member() -> None:
    (blocking,) = failover_forecast(context({"lease": "none", "members": {"pg1": {}}})).blocking
    assert "unreachable: pg3" in blocking


def test_forecast_gives_advice_if_the_newest_data_cannot_be_identified() -> None:
    confirmations = {name: {"position": [0, 1], "replication_id": name} for name in ("pg1", "pg2", "pg3")}
    (blocking,) = failover_forecast(context({"lease": "none", "confirmations": confirmations})).blocking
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
def test_forecast_reports_what_blocks_a_failover(given: Mapping[str, Any], blocking: str) -> None:
    forecast = failover_forecast(context(given))
    assert not forecast.is_possible
    assert any(blocking in reason for reason in forecast.blocking)


@pytest.mark.parametrize(("severity", "is_possible"), [("critical", False), ("warning", True)])
def test_node_that_cannot_write_its_state_is_no_voter(severity, is_possible) -> None:
    ctx = context()
    full = Finding("state_directory", "pg3", "failed", severity, sentence="pg3 cannot write to its state directory")
    members = {**ctx.view.members, "pg3": replace(ctx.view.members["pg3"], preconditions=PreconditionReport((full,)))}
    forecast = failover_forecast(Context(replace(ctx.view, members=members), ctx.memory, ctx.engine, ctx.now))
    assert forecast.is_possible is is_possible
    assert ("available: 1), because pg3 cannot write" in "".join(forecast.blocking)) is not is_possible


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
def test_every_blocker_is_reported_in_its_situation(blocker: Blocker) -> None:
    forecast = failover_forecast(context(BLOCKED[blocker]))
    assert blocker in {reason.blocker for reason in forecast.reasons}
    assert blocker not in {reason.blocker for reason in failover_forecast(context()).reasons}
    assert forecast.is_possible is not any(reason.prevents_failover for reason in forecast.reasons)
    assert forecast.blocking == tuple(reason.sentence for reason in forecast.reasons if reason.prevents_failover)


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
def test_blocker_that_only_delays_leaves_failover_possible(given: Mapping[str, Any], stops: bool) -> None:
    assert failover_forecast(context(given)).is_possible is not stops


@pytest.mark.parametrize("cause", [Blocker.BLIND, Blocker.PROMISE])
def test_leader_that_may_be_in_failsafe_mode_is_not_reported_as_a_former_primary(cause: Blocker) -> None:
    """The advice for a veto is to stop that primary, which is the only one."""
    blockers = {reason.blocker for reason in failover_forecast(context(BLOCKED[Blocker.VETO] | BLOCKED[cause])).reasons}
    assert blockers & {cause, Blocker.VETO} == {cause}


@pytest.mark.parametrize(("holder", "reason"), [({"heard": "60s ago"}, "unreachable"), ({"state": "starting"}, "starting")])
def test_holder_of_an_expired_lease_is_not_reported_as_the_leader(holder: Mapping[str, Any], reason: str) -> None:
    """All hosts were rebooted, and the record still names the former leader."""
    forecast = failover_forecast(context({"lease": {"moved": "60s ago"}, "members": {"pg1": holder}}))
    assert reason in dict(forecast.rejected)["pg1"]


def test_member_beyond_max_lag_is_not_a_candidate() -> None:
    forecast = failover_forecast(context({"members": {"pg3": {"position": [3, 100]}}}))
    assert forecast.candidates == ("pg2",)
    assert "4.8 KiB exceeds max_lag of 1000 B" in dict(forecast.rejected)["pg3"]
