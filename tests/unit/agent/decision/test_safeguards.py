from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.safeguards import (
    CAUSE_CRASHED,
    CAUSE_EXPIRED,
    lease_remaining_s,
    min_promotion_time_s,
    must_yield_to_votes,
    promotion_blockers,
    promotion_failure_cause,
    promotion_keeps_failing,
    release_cause,
    switchover_target,
    takeover_blockers,
)
from tests.scenarios.building import context
from tests.scenarios.values import merge

ELECTED: Mapping[str, Any] = {"node": "pg1", "service": {"state": "standby"}}
READY: Mapping[str, Any] = {"lease": {"state": "vacated"}, "service": {"stopped_for_epoch": 7, "upstream": "none"}}
DOWN: Mapping[str, Any] = {
    "node": "pg1",
    "service": {"state": "down", "since": "1s ago"},
    "outcomes": {"FenceService": {"ended": "0.5s ago"}},
}


def test_leader_that_meets_every_safeguard_may_promote() -> None:
    assert promotion_blockers(context(ELECTED)) == ()


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({"held_lease": "none"}, "this node does not hold the lease"),
        ({"held_lease": {"sent": "6s ago"}}, "lease has expired"),
        ({"held_lease": {"sent": "unknown", "adopted_deadline": "in 4s"}}, "the lease was adopted after a restart and not yet renewed"),
        ({"held_lease": {"attempts": [{"state": "vacated"}]}}, "may still commit"),
        ({"held_lease": {"record": {"state": "vacated"}}}, "was released"),
        ({"went_back": True}, "went back"),
        ({"lease": {"paused": True}}, "the group is paused"),
        ({"held_lease": {"record": {"paused": True}}, "lease": {"key": "absent"}}, "the group is paused"),
        ({"lease": {"promotions": [[7, "pg1", 3, 2, 0]]}}, "no timeline"),
        ({"lease": {"promotions": [[6, "pg1", 4, 3, 0]]}}, "no timeline"),
        ({"service": {"position": "none"}}, "no timeline"),
        ({"highest_epoch": 8}, "a higher epoch was seen"),
        (
            {"lease": {"debts": [[6, "pg3", 4.0]]}, "held_lease": {"began": "3.9s ago"}},
            "previous leader is fenced",
        ),
        ({"fences": {"standing": ["seal"]}}, "not available: watchdog"),
        ({"fences": {"armed": "none", "refused": "latched"}}, "the watchdog is not armed for epoch 7 latched"),
        (
            {"fences": {"standing": ["seal", "watchdog", "kernel"], "kernel_epoch": 6}},
            "kernel fence is not armed for epoch 7",
        ),
        (
            {"group": {"fences": ["seal", "watchdog", "kernel"]}, "fences": {"kernel_epoch": None, "kernel_problem": "no right"}},
            "kernel fence is not armed for epoch 7 no right",
        ),
        ({"group": {"fences": ["seal", "kernel"]}, "fences": {"standing": ["seal"]}}, "not available: kernel"),
        ({"service": {"state": "primary"}}, "the service is primary"),
        ({"service": {"upstream": "pg3"}}, "earlier epoch"),
        ({"service": {"upstream": "pg3", "receiving": True}}, "earlier epoch"),
        ({"held_lease": {"sent": "4.5s ago"}}, "about to expire"),
    ],
)
def test_each_safeguard_alone_blocks_the_promotion(change: Mapping[str, Any], sentence: str) -> None:
    assert any(sentence in reason for reason in promotion_blockers(context(merge(ELECTED, change))))


def test_promotion_is_blocked_by_an_unrecorded_fencing_wait_end_but_not_by_a_missing_seal() -> None:
    elapsed = context(merge(ELECTED, {"lease": {"debts": [[6, "pg3", 4.0]]}, "held_lease": {"began": "4s ago"}}))
    assert (elapsed.pending_debts, context().pending_debts) == ((), ())
    assert len(promotion_blockers(elapsed)) == 1, "the record must first show that the wait has ended"
    assert promotion_blockers(context(merge(ELECTED, {"fences": {"standing": ["watchdog"]}}))) == ()


def test_remaining_lease_time_is_zero_without_a_lease() -> None:
    assert lease_remaining_s(context(ELECTED)) == pytest.approx(4.7)
    assert lease_remaining_s(context()) == 0.0


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({"lease": {"key": "absent"}}, "there is no readable lease"),
        ({"last_read_at": "4s ago"}, "unreachable"),
        ({"went_back": True}, "went back"),
        ({"lags": True}, "last write"),
        ({"node": "pg1", "lease": {"state": "held"}}, "this node holds the lease"),
        ({"session": "none"}, "this node has no session"),
        ({"lease": {"paused": True}}, "the group is paused"),
        ({"service": {"state": "starting"}}, "the local service is starting"),
        ({"fences": {"standing": []}}, "not available: watchdog"),
    ],
)
def test_each_safeguard_alone_blocks_the_takeover(change: Mapping[str, Any], sentence: str) -> None:
    assert any(sentence in reason for reason in takeover_blockers(context(merge(READY, change))))
    assert takeover_blockers(context(READY)) == ()


@pytest.mark.parametrize(
    ("node", "intents", "forbidden"),
    [("pg1", [], True), ("pg1", [{"kind": "pause"}], True), ("pg1", [{"kind": "resume"}], False), ("pg2", [{"kind": "resume"}], True)],
)
def test_only_the_leader_may_take_a_paused_lease_and_only_to_resume(node: str, intents: list[Any], forbidden: bool) -> None:
    ctx = context({"node": node, "lease": {"paused": True}, "held_lease": "none", "service": {"state": "standby"}, "intents": intents})
    assert ("the group is paused" in takeover_blockers(ctx)) is forbidden


@pytest.mark.parametrize(
    ("change", "target"),
    [
        ({}, "pg2"),
        ({"intents": [{"kind": "switchover", "to": "pg3"}]}, "pg3"),
        ({"intents": [{"kind": "switchover", "to": "pg1"}]}, None),
        ({"intents": [{"kind": "switchover", "epoch": 6}]}, None),
        ({"intents": []}, None),
        ({"lease": {"paused": True}}, None),
        ({"lease": {"key": "absent"}}, None),
        ({"lease": {"sync_set": []}}, None),
    ],
)
def test_switchover_target_is_the_requested_or_best_eligible_member(change: Mapping[str, Any], target: str | None) -> None:
    actual = switchover_target(context(merge({"node": "pg1", "intents": [{"kind": "switchover"}]}, change)))
    assert actual == target


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({}, "the service crashed"),
        ({"held_lease": "none"}, ""),
        ({"lease": {"key": "absent"}}, ""),
        ({"lease": {"paused": True}}, ""),
        ({"held_lease": {"record": {"paused": True}}}, ""),
        ({"held_lease": {"attempts": [{"paused": True}]}}, ""),
        ({"service": {"state": "standby"}}, ""),
        ({"outcomes": {"FenceService": {"ok": False}}}, ""),
        ({"intents": [{"kind": "switchover"}]}, "switchover"),
        ({"members": {"pg2": "none", "pg3": "none"}}, ""),
        ({"held_lease": {"sent": "9s ago"}}, "quorate killed its service because the lease expired"),
        ({"outcomes": {"PromoteService": {"ok": False, "failures": 3}}}, "promotion keeps failing"),
        ({"outcomes": {"PromoteService": {"ok": False, "failures": 2}}, "group": {"on_crash": "restart"}}, ""),
        ({"fences": {"standing": []}}, "required fencing is not available: watchdog"),
        ({"group": {"on_crash": "restart"}}, ""),
        ({"group": {"on_crash": "restart", "restart_timeout": 2.0}}, "the service did not accept writes for 2 s"),
        ({"group": {"on_crash": "restart", "restart_timeout": 2.0}, "lease": {"debts": [[6, "pg3", 999.0]]}}, ""),
    ],
)
def test_leader_releases_the_lease_with_the_expected_cause(change: Mapping[str, Any], reason: str) -> None:
    assert release_cause(context(merge(DOWN, change), unwritable_since=-3.0)) == reason


@pytest.mark.parametrize("engine", ["postgres", "service"])
def test_promotion_failures_of_an_earlier_epoch_do_not_count(engine: str) -> None:
    """The member was elected again after its hold-down time. Failures in the current epoch still count."""
    failed = {"PromoteService": {"ok": False, "failures": 3, "command": {"epoch": 6}}}
    earlier_epoch = context(merge(ELECTED, {"group": {"engine": engine}, "outcomes": failed}))
    same_epoch = context(
        merge(ELECTED, {"group": {"engine": engine}, "outcomes": {"PromoteService": {"ok": False, "failures": 3, "command": {"epoch": 7}}}})
    )
    assert (promotion_keeps_failing(earlier_epoch), promotion_keeps_failing(same_epoch)) == (False, True)


@pytest.mark.parametrize(
    ("promotions", "seconds"),
    [
        ([[6, "pg3", 3, 2, 3000], [7, "pg1", 4, 3, 0]], 0),
        ([[5, "pg3", 3, 2, 3000], [6, "pg2", 4, 3, 0], [7, "pg1", 5, 3, 0]], 2),
        ([[4, "pg3", 3, 2, 3000], [5, "pg1", 4, 3, 0], [6, "pg2", 5, 3, 0], [7, "pg1", 6, 3, 0]], 4),
        ([[epoch, "pg2", epoch, 3, 0] for epoch in range(-20, 8)], 600),
    ],
)
def test_minimum_promotion_time_doubles_with_each_epoch_without_a_promotion(promotions: list[object], seconds: float) -> None:
    """Regression test: two members that could not promote passed the lease on three times a second."""
    ctx = context(merge(ELECTED, {"lease": {"promotions": promotions}, "fences": {"standing": []}}), unwritable_since=-seconds - 0.01)
    assert min_promotion_time_s(ctx) == seconds
    assert min_promotion_time_s(context(merge(ELECTED, {"group": {"engine": "service"}, "lease": {"promotions": promotions}}))) == 0
    assert promotion_failure_cause(ctx)
    if seconds:
        early = context(merge(ELECTED, {"lease": {"promotions": promotions}, "fences": {"standing": []}}), unwritable_since=-seconds + 0.1)
        assert not promotion_failure_cause(early)


@pytest.mark.parametrize(
    ("change", "yields"),
    [({}, True), ({"held_lease": {"record": {"epoch": 8}}}, False)],
    ids=["votes of its epoch", "votes from before it reacquired the lease"],
)
def test_leader_yields_only_to_votes_against_its_current_epoch(change: Mapping[str, Any], yields: bool) -> None:
    ctx = context({"node": "pg1", "votes": {"pg2": "down", "pg3": "down"}, **change})
    assert ctx.is_voted_out
    assert must_yield_to_votes(ctx) is yields


@pytest.mark.parametrize(("expired_s", "cause"), [(-1.1, CAUSE_EXPIRED), (-60.0, CAUSE_CRASHED)])
def test_service_that_was_killed_at_the_deadline_has_not_crashed_although_a_late_renewal_succeeded(expired_s: float, cause: str) -> None:
    given = merge(DOWN, {"service": {"since": "1s ago"}, "group": {"durability": "sync"}, "lease": {"sync_set": ["pg2"]}})
    assert release_cause(context(given, unwritable_since=-1.0, last_expired_at=expired_s)) == cause


@pytest.mark.parametrize(("expired_s", "cause"), [(-1.1, ""), (-60.0, CAUSE_CRASHED)])
def test_asynchronous_standby_gets_the_lease_after_a_crash_but_not_after_an_expiry(expired_s, cause):
    given = merge(DOWN, {"service": {"since": "1s ago"}})
    assert release_cause(context(given, unwritable_since=-1.0, last_expired_at=expired_s)) == cause
