from collections.abc import Mapping
from typing import Any

import pytest

from agent.decision.command import FenceService, RenewLease, Resource, StartService, TakeLease
from agent.decision.engine_contract import RejoinStep
from agent.decision.view import IntentKind
from agent.toolkit.instant import NANOSECONDS, Instant
from tests.scenarios.building import context
from tests.scenarios.view_parts import START, instant

HOLDER: Mapping[str, Any] = {"node": "pg1"}


def seconds(moment: Instant | None) -> float | None:
    return None if moment is None else round((moment.boot_ns - START.boot_ns) / NANOSECONDS, 3)


@pytest.mark.parametrize(("last_read", "is_unreachable"), [("never", True), ("3s ago", False), ("3.01s ago", True)])
def test_coordinator_is_unreachable_after_three_renewal_periods_without_a_read(last_read: str, is_unreachable: bool) -> None:
    assert context({"last_read_at": last_read}).is_coordinator_unreachable is is_unreachable


def test_bootstrap_is_needed_only_if_no_key_exists_and_no_member_knows_an_epoch() -> None:
    assert context({"lease": "none"}).needs_bootstrap
    assert not context({"lease": "none", "members": {"pg3": {"highest_epoch": 1}}}).needs_bootstrap
    assert not context({"lease": "none", "highest_epoch": 1}).needs_bootstrap
    assert not context({"lease": "none", "last_read_at": "never"}).needs_bootstrap
    assert not context().needs_bootstrap


@pytest.mark.parametrize(
    ("given", "deadline_s"),
    [
        ({"held_lease": "none"}, None),
        ({"held_lease": {"sent": "1s ago"}}, 4.0),
        ({"held_lease": {"sent": "1s ago"}, "fences": {"armed": {"epoch": 7, "deadline": "in 2s"}}}, 2.0),
        ({"held_lease": {"sent": "1s ago"}, "fences": {"armed": {"epoch": 6, "deadline": "in 2s"}}}, 4.0),
        ({"held_lease": {"sent": "1s ago"}, "fences": {"armed": {"epoch": 7, "deadline": "in 2s"}}, "group": {"fences": []}}, 4.0),
        ({"held_lease": {"sent": "1s ago", "attempts": [{"ttl": 1.5, "sent": "0.9s ago"}]}, "fences": {"armed": "none"}}, 0.6),
        ({"held_lease": {"sent": "unknown", "adopted_deadline": "in 1s"}, "fences": {"armed": "none"}}, 1.0),
        ({"held_lease": {"sent": "unknown"}, "fences": {"armed": "none"}}, None),
    ],
)
def test_deadline_is_the_earlier_of_the_agents_and_the_watchdogs(given: Mapping[str, Any], deadline_s: float | None) -> None:
    assert seconds(context({**HOLDER, **given}).deadline) == deadline_s


@pytest.mark.parametrize(
    ("given", "live", "late"),
    [
        ({"held_lease": "none"}, False, False),
        ({"held_lease": {"sent": "4.9s ago"}}, True, False),
        ({"held_lease": {"sent": "5s ago"}}, False, True),
        ({"held_lease": {"sent": "unknown"}}, False, False),
        ({"held_lease": {"sent": "9s ago"}, "lease": {"paused": True}}, True, False),
        ({"held_lease": {"sent": "unknown"}, "lease": {"paused": True}}, True, False),
        ({"held_lease": {"sent": "9s ago", "attempts": [{"paused": False}]}, "lease": {"paused": True}}, False, True),
    ],
)
def test_lease_is_valid_until_its_deadline_or_while_paused(given: Mapping[str, Any], live: bool, late: bool) -> None:
    ctx = context({**HOLDER, **given})
    assert (ctx.has_valid_lease, ctx.is_past_deadline) == (live, late)


def test_paused_leader_ignores_the_watchdogs_stale_deadline() -> None:
    ctx = context({**HOLDER, "lease": {"paused": True}, "fences": {"armed": {"epoch": 7, "deadline": "9s ago"}}})
    assert seconds(ctx.deadline) == 4.7


def test_holders_deadline_passes_on_either_clock_but_others_wait_for_both_clocks() -> None:
    ctx = context({**HOLDER, "held_lease": {"sent": "4.9s ago"}, "lease": {"moved": "5.6s ago"}})
    ahead = Instant(ctx.now.boot_ns + NANOSECONDS // 5, ctx.now.raw_ns)
    late = type(ctx)(ctx.view, ctx.memory, ctx.engine, ahead)
    assert (late.is_past_deadline, late.is_expired) == (True, False)


def test_lease_record_identifies_the_holder() -> None:
    assert context(HOLDER).is_holder_by_record
    assert not context(HOLDER).is_led_by_other
    assert context().is_led_by_other
    assert not context({"lease": "none"}).is_led_by_other
    assert not context({"lease": {"state": "vacated"}}).is_led_by_other
    assert not context({**HOLDER, "lease": {"state": "vacated"}}).is_holder_by_record


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"service": {"state": "down"}}, False),
        ({"service": {"state": "standby"}}, False),
        ({"service": {"state": "starting"}}, True),
        ({"service": {"state": "unknown"}}, True),
        ({"in_flight": ["PromoteService"]}, True),
    ],
)
def test_service_may_be_writable_unless_proven_otherwise(given: Mapping[str, Any], expected: bool) -> None:
    assert context(given).may_be_writable is expected


@pytest.mark.parametrize(
    ("fence", "fenced"),
    [({}, False), ({"ok": False, "ended": "0.1s ago"}, False), ({"ended": "2s ago"}, False), ({"ended": "0.1s ago"}, True)],
)
def test_only_a_successful_fence_after_the_crash_counts(fence: Mapping[str, Any], fenced: bool) -> None:
    ctx = context({**HOLDER, "service": {"state": "down", "since": "1s ago"}, "outcomes": {"FenceService": fence} if fence else {}})
    assert ctx.is_fenced_since_crash is fenced


@pytest.mark.parametrize(
    ("given", "armed"),
    [
        ({}, True),
        ({"fences": {"armed": "none"}}, False),
        ({"fences": {"watchdog_alive": False}}, False),
        ({"fences": {"paused": True}}, False),
        ({"fences": {"armed": "none"}, "group": {"fences": ["seal"]}}, True),
        ({"held_lease": "none"}, False),
    ],
)
def test_watchdog_counts_as_armed_for_the_current_epoch_or_if_not_required(given: Mapping[str, Any], armed: bool) -> None:
    assert context({**HOLDER, **given}).is_watchdog_armed is armed


def test_missing_fences_are_those_required_but_unavailable() -> None:
    assert context({"fences": {"standing": ["kernel"]}}).missing_fences == ("seal", "watchdog")
    assert context({"node": "pg1", "fences": {"standing": ["seal"]}}).missing_fences == ("watchdog",)
    assert context({"group": {"fences": []}}).missing_fences == ()


@pytest.mark.parametrize(
    ("given", "expired", "is_free"),
    [
        ({"lease": {"moved": "5.6s ago"}}, False, False),
        ({"lease": {"moved": "5.7s ago"}}, True, False),
        ({"lease": {"moved": "5.7s ago"}, "votes": {"pg2": "down", "pg3": "down"}}, True, True),
        ({"lease": {"moved": "5.7s ago", "paused": True}, "votes": {"pg2": "down", "pg3": "down"}}, False, False),
        ({"lease": {"moved": "5.7s ago", "key": "unreadable"}}, False, False),
        ({"lease": {"moved": "0s ago", "state": "vacated"}}, False, True),
        ({"lease": {"moved": "0s ago", "state": "vacated"}, "lags": True}, False, False),
        ({"lease": {"moved": "0s ago", "state": "vacated"}, "went_back": True}, False, False),
        ({"lease": {"moved": "5.6s ago", "state": "vacated", "debts": [[6, "pg3", 1.0]]}}, False, False),
        ({"lease": {"moved": "5.7s ago", "state": "vacated", "debts": [[6, "pg3", 1.0]]}}, True, True),
    ],
)
def test_lease_is_free_when_released_or_expired_with_a_quorum(given: Mapping[str, Any], expired: bool, is_free: bool) -> None:
    ctx = context(given)
    assert (ctx.is_expired, ctx.is_lease_free) == (expired, is_free)


def test_lease_counts_as_free_from_when_its_release_or_expiry_was_seen() -> None:
    assert seconds(context({"lease": {"state": "vacated", "moved": "2s ago"}}, lease_free_since=-1.0).lease_free_since) == -2.0
    assert seconds(context({"lease": {"moved": "9s ago"}}, lease_free_since=-1.0).lease_free_since) == -1.0
    assert context({"lease": "none"}).lease_free_since is None


def test_without_a_record_there_is_no_quorum_and_no_leader() -> None:
    ctx = context({"lease": "none"})
    assert (ctx.down_votes, ctx.has_quorum, ctx.lease_unchanged_s, ctx.leader, ctx.rejoin_step) == ((), False, 0.0, None, RejoinStep.WAIT)


def test_rejoin_waits_while_the_leader_is_unreachable() -> None:
    assert context().rejoin_step is RejoinStep.FOLLOW
    assert context({"members": {"pg1": {"heard": "4s ago"}}}).rejoin_step is RejoinStep.WAIT


def test_intents_are_ordered_by_their_write_index() -> None:
    intents = [{"kind": "pause", "index": 9}, {"kind": "pause", "index": 5, "identity": "z"}, {"kind": "resume", "index": 7}]
    ctx = context({"intents": intents})
    assert ctx.view.intent(IntentKind.SWITCHOVER) is None
    oldest = ctx.view.intent(IntentKind.PAUSE)
    assert oldest is not None
    assert oldest.identity == "z"
    assert ctx.pause_intent is not None
    assert ctx.pause_intent.identity == "i0", "the newest pause or resume request wins"
    assert context().pause_intent is None


def test_command_in_flight_makes_only_its_resource_busy() -> None:
    ctx = context({"in_flight": ["StartService"]})
    assert ctx.is_busy(Resource.SERVICE)
    assert not ctx.is_busy(Resource.LEASE)
    assert ctx.in_flight(StartService)
    assert not ctx.in_flight(FenceService)


@pytest.mark.parametrize(("failures", "delay_s"), [(0, 0.1), (1, 0.2), (2, 0.4), (6, 6.4), (7, 10.0), (99, 10.0)])
def test_each_failure_doubles_the_retry_delay_up_to_ten_seconds(failures: int, delay_s: float) -> None:
    ctx = context({"outcomes": {"TakeLease": {"ok": False, "failures": failures, "ended": "1s ago"}}})
    assert ctx.retry_at(TakeLease) == instant(-1.0).after(delay_s)
    assert ctx.may_try(TakeLease) is (delay_s <= 1.0)


def test_command_that_succeeded_or_never_ran_may_be_tried() -> None:
    ctx = context({"outcomes": {"TakeLease": {"ok": True}}})
    assert ctx.may_try(TakeLease)
    assert ctx.may_try(RenewLease)


def test_witness_is_not_a_member() -> None:
    assert context().is_member
    assert not context({"node": "edge1"}).is_member
    assert context().state.value == "standby"


def test_ranking_and_forecast_use_this_nodes_view() -> None:
    stopped = {"stopped_for_epoch": 7, "upstream": "none"}
    assert context({"lease": {"state": "vacated"}, "service": stopped}).ranking.order == ("pg2",)
    assert context({"members": {"pg3": {"position": [3, 3000]}}}).forecast_ranking.order == ("pg2",)
    behind = {"members": {"pg2": {"position": [3, 3000]}, "pg3": "none"}}
    assert context({"node": "pg1", **behind}).forecast_ranking.order == ("pg2",)
    assert context({"node": "pg1", **behind, "service": {"replicas": []}}).forecast_ranking.order == ()


def test_sync_plan_uses_the_record_that_is_known_to_have_committed() -> None:
    given = {"node": "pg1", "group": {"durability": "sync"}, "lease": {"sync_set": []}, "held_lease": {"record": {"sync_set": ["pg2"]}}}
    assert context({**given, "service": {"sync_names": []}}).sync_plan.names == ("pg2",)
