from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import pytest

from agent.decision import conditions as c
from agent.decision.context import Context
from agent.decision.view import VipView
from tests.scenarios.building import context
from tests.scenarios.values import merge


def failed(command: str, ended: str = "0.1s ago") -> Mapping[str, Any]:
    return {"outcomes": {command: {"ok": False, "ended": ended}}}


HOLDER: Mapping[str, Any] = {"node": "pg1"}
STANDBY: Mapping[str, Any] = {**HOLDER, "service": {"state": "standby"}}
DOWN: Mapping[str, Any] = {**HOLDER, "service": {"state": "down", "since": "1s ago"}, "outcomes": {"FenceService": {}}}
ALONE: Mapping[str, Any] = {**DOWN, "members": {"pg2": "none", "pg3": "none"}}
FENCED: Mapping[str, Any] = {"service": {"state": "down"}, "outcomes": {"FenceService": {}}}
PROMOTING: Mapping[str, Any] = {"members": {"pg1": {"state": "standby"}}}
ALL_CONFIRMED: Mapping[str, Any] = {
    "lease": "none",
    "service": {"state": "standby"},
    "confirmations": {"pg1": {}, "pg2": {"position": [3, 9000]}, "pg3": {}},
}
STOPPED = {"stopped_for_epoch": 7, "upstream": "none"}
VACANT: Mapping[str, Any] = {"lease": {"state": "vacated"}, "service": STOPPED, "members": {"pg3": STOPPED}}
EXPIRED: Mapping[str, Any] = {"lease": {"moved": "6s ago"}, "votes": {"pg2": "down", "pg3": "down"}}
PAUSED = {"lease": {"paused": True}}
KEY_LOST: Mapping[str, Any] = {**HOLDER, "lease": {"key": "absent"}}
RECORDED_AS_HOLDER: Mapping[str, Any] = {**STANDBY, "held_lease": "none"}
STRAY: Mapping[str, Any] = {"service": {"state": "primary"}}
OTHERS_REACHABLE = {"members": {"pg1": {}, "pg3": {}}}
COORDINATOR_UNREACHABLE: Mapping[str, Any] = {**STRAY, "last_read_at": "never", "lease": {"key": "absent"}}
FIRST_START: Mapping[str, Any] = {**STRAY, "last_read_at": "never", "lease": "none"}
ARMED = {"fences": {"armed": {"epoch": 7, "deadline": "in 1s"}}}
HUNG: Mapping[str, Any] = {"service": {"state": "hung", "since": "10s ago"}}
UNKILLABLE: Mapping[str, Any] = {**HOLDER, "service": {"state": "hung", "since": "15.2s ago"}, **failed("FenceService")}
REDIS: Mapping[str, Any] = {"group": {"engine": "redis"}}
"""Redis loses its unsaved data when it is killed."""
DIVERGED: Mapping[str, Any] = {"service": {"position": [2, 9000], "upstream": "none"}}
SYNC: Mapping[str, Any] = {**HOLDER, "group": {"durability": "sync"}, "service": {"sync_names": []}}
SWITCHOVER = {**HOLDER, "intents": [{"kind": "switchover"}]}


@pytest.mark.parametrize(
    ("condition", "base", "change", "expected"),
    [
        (c.must_recreate_key, KEY_LOST, {}, True),
        (c.must_recreate_key, KEY_LOST, {"held_lease": {"sent": "9s ago"}}, False),
        (c.must_recreate_key, KEY_LOST, {"last_read_at": "4s ago"}, False),
        (c.must_recreate_key, KEY_LOST, {"lags": True}, False),
        (c.must_recreate_key, KEY_LOST, failed("FormGroup"), False),
        (c.must_recreate_key, HOLDER, {}, False),
        (c.can_bootstrap, ALL_CONFIRMED, {}, True),
        (c.can_bootstrap, ALL_CONFIRMED, {"session": "none"}, False),
        (c.can_bootstrap, ALL_CONFIRMED, {"service": {"state": "primary"}}, False),
        (c.can_bootstrap, ALL_CONFIRMED, {"highest_epoch": 3}, False),
        (c.can_bootstrap, ALL_CONFIRMED, {"confirmations": {"pg1": {"position": [3, 9999]}}}, False),
        (c.can_bootstrap, ALL_CONFIRMED, {"fences": {"standing": []}}, False),
        (c.can_bootstrap, ALL_CONFIRMED, failed("FormGroup"), False),
        (c.must_relock, HOLDER, {}, False),
        (c.must_relock, HOLDER, {"lease": {"locked_by": "none"}}, True),
        (c.must_relock, HOLDER, {"lease": {"locked_by": "none"}, "held_lease": {"index": 950}}, False),
        (c.must_relock, KEY_LOST, {}, False),
        (c.must_relock, {}, {}, False),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "1s ago"}}, True),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "0.9s ago"}}, False),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "unknown", "adopted_deadline": "in 1s"}}, True),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "6s ago"}}, False),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "1s ago"}, "session": "none"}, False),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "1s ago"}, **failed("RenewLease")}, False),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "1s ago"}, **failed("RenewLease", "0.2s ago")}, True),
        (c.is_renewal_due, HOLDER, {"held_lease": {"sent": "1s ago"}, "outcomes": {"RenewLease": {}}}, True),
        (c.is_renewal_due, HOLDER, {"intents": [{"kind": "pause"}]}, True),
        (c.is_renewal_due, HOLDER, {"intents": [{"kind": "pause"}], "held_lease": {"attempts": [{}]}}, False),
        (c.is_renewal_due, HOLDER, {"intents": [{"kind": "pause"}], **failed("RenewLease")}, False),
        (c.is_renewal_due, {}, {}, False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {}, True),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"lease": {"state": "vacated"}}, False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, failed("TakeLease"), False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"last_read_at": "4s ago"}, False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"group": {"members": {"pg2": {}, "pg3": {}}}}, False),
        (c.can_reacquire_lease, STANDBY, {}, False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"lease": {"incarnation": "elsewhere-1"}}, False),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"lease": {"incarnation": "elsewhere-1", "moved": "9s ago"}}, True),
        (c.can_reacquire_lease, RECORDED_AS_HOLDER, {"lease": {"incarnation": "boot-before", "moved": "0.1s ago"}}, True),
        (c.can_reacquire_lease, ALONE, {"held_lease": {"sent": "6s ago"}, "lease": {"sync_set": []}}, True),
        (
            c.can_reacquire_lease,
            ALONE,
            {"held_lease": {"sent": "6s ago"}, "lease": {"sync_set": [], "incarnation": "elsewhere-1", "moved": "9s ago"}},
            False,
        ),
        (c.can_reacquire_lease, ALONE, {"held_lease": {"sent": "6s ago"}}, False),
        (c.can_reacquire_lease, ALONE, {"held_lease": {"sent": "6s ago"}, "members": {"pg2": "none", "pg3": {}}}, True),
        (c.can_reacquire_lease, ALONE, {"held_lease": {"sent": "6s ago"}, **failed("FenceService")}, False),
        (c.can_take_lease, VACANT, {}, True),
        (c.can_take_lease, VACANT, {"lease": {"state": "held"}}, False),
        (c.can_take_lease, VACANT, failed("TakeLease"), False),
        (c.can_take_lease, VACANT, {"session": "none"}, False),
        (c.can_take_lease, VACANT, {"service": {"stopped_for_epoch": 6}}, False),
        (c.is_writable_without_lease, STRAY, {}, True),
        (c.is_writable_without_lease, {}, {"in_flight": ["PromoteService"]}, True),
        (c.is_writable_without_lease, HOLDER, {}, False),
        (c.is_writable_without_lease, HOLDER, {"held_lease": {"sent": "9s ago"}}, False),
        (c.is_writable_without_lease, HOLDER, {"held_lease": {"sent": "unknown"}}, True),
        (c.is_writable_without_lease, {**HOLDER, **STRAY}, {"held_lease": "none", **PAUSED}, False),
        (c.is_writable_without_lease, STRAY, PAUSED, True),
        (c.is_writable_without_lease, HOLDER, {"held_lease": {"sent": "unknown"}, **PAUSED}, False),
        (c.is_writable_without_lease, COORDINATOR_UNREACHABLE, {}, True),
        (c.is_writable_without_lease, COORDINATOR_UNREACHABLE, ARMED, False),
        (c.is_writable_without_lease, COORDINATOR_UNREACHABLE, {"fences": {"armed": {"epoch": 7, "deadline": "0s ago"}}}, True),
        (c.is_writable_without_lease, COORDINATOR_UNREACHABLE, merge(ARMED, {"fences": {"watchdog_alive": False}}), True),
        (c.is_writable_without_lease, STRAY, ARMED, True),
        (c.must_stop_for_bootstrap, STRAY, {"lease": "none", **OTHERS_REACHABLE}, True),
        (c.must_stop_for_bootstrap, STRAY, {"lease": "none"}, False),
        (c.must_stop_for_bootstrap, STRAY, {"lease": "none", "members": {"pg1": {}, "pg3": {"heard": "9s ago"}}}, False),
        (c.must_stop_for_bootstrap, STRAY, {}, False),
        (c.must_stop_for_bootstrap, STRAY, {"lease": "none", "in_flight": ["StartService"], **OTHERS_REACHABLE}, False),
        (c.must_stop_for_bootstrap, STRAY, {"lease": "none", **failed("StopService"), **OTHERS_REACHABLE}, False),
        (c.must_fence_stray_primary, STRAY, {}, True),
        (c.must_fence_stray_primary, STRAY, {"lease": "none"}, False),
        (c.must_fence_stray_primary, FIRST_START, {"service": {"sealed": True}}, True),
        (c.must_fence_stray_primary, FIRST_START, {"service": {"sealed": False}}, False),
        (c.must_fence_stray_primary, FIRST_START, {"service": {"sealed": False}, "highest_epoch": 7}, True),
        (c.must_fence_stray_primary, FIRST_START, REDIS, False),
        (c.must_fence_stray_primary, FIRST_START, {**REDIS, "highest_epoch": 7}, True),
        (c.must_fence_remaining_processes, {}, {"service": {"state": "crashed"}}, True),
        (c.must_fence_remaining_processes, {}, {"service": {"state": "crashed"}, "in_flight": ["StartService"]}, False),
        (c.must_fence_remaining_processes, {}, {"service": {"state": "crashed"}, **PAUSED}, True),
        (c.must_fence_remaining_processes, HOLDER, {"service": {"state": "crashed"}, **PAUSED}, False),
        (c.must_fence_after_crash, DOWN, {}, False),
        (c.must_fence_after_crash, DOWN, failed("FenceService"), True),
        (c.must_fence_after_crash, DOWN, {**failed("FenceService"), **PAUSED}, False),
        (c.must_fence_after_crash, {}, {"service": {"state": "down"}}, False),
        (c.must_fence_hung_service, HUNG, {}, True),
        (c.must_fence_hung_service, HUNG, {"service": {"since": "9s ago"}}, False),
        (c.must_fence_hung_service, HUNG, {"service": {"since": "5s ago"}, **HOLDER}, True),
        (c.must_fence_hung_service, HUNG, failed("FenceService"), True),
        (c.must_fence_hung_service, {**HUNG, **HOLDER}, failed("FenceService"), False),
        (c.must_fence_hung_service, {**HUNG, **HOLDER}, failed("FenceService", "0.2s ago"), True),
        (c.must_fence_hung_service, HUNG, PAUSED, False),
        (c.must_fence_hung_service, HUNG, {"service": {"state": "starting"}}, False),
        (c.must_fence_hung_service, HUNG, {"lease": "none"}, True),
        (c.must_fence_hung_service, HUNG, REDIS, True),
        (c.must_fence_hung_service, HUNG, {**REDIS, "in_flight": ["StopService"]}, False),
        (c.must_fence_hung_service, HUNG, {**REDIS, "lease": "none"}, False),
        (c.must_fence_hung_service, HUNG, {**REDIS, "members": {"pg1": {"heard": "9s ago"}}}, False),
        (c.must_fence_hung_service, HUNG, {**REDIS, "members": {"pg1": {"state": "standby"}}}, False),
        (c.must_fence_hung_service, {**HUNG, **HOLDER}, REDIS, True),
        (c.must_fence_hung_service, {**HUNG, **HOLDER}, {**REDIS, "members": {"pg2": "none", "pg3": {"state": "down"}}}, False),
        (c.must_fence_hung_service, {**HUNG, **HOLDER}, {"members": {"pg2": "none", "pg3": {"state": "down"}}}, True),
        (c.must_fence_remaining_processes, HOLDER, {"service": {"state": "crashed"}, **failed("FenceService")}, False),
        (c.is_service_unkillable, UNKILLABLE, {}, True),
        (c.is_service_unkillable, UNKILLABLE, {"outcomes": {"FenceService": {"ok": True}}}, False),
        (c.is_service_unkillable, UNKILLABLE, {"service": {"since": "15s ago"}}, False),
        (c.is_service_unkillable, UNKILLABLE, {"service": {"state": "primary"}}, False),
        (c.is_service_unkillable, UNKILLABLE, PAUSED, False),
        (c.is_renewal_due, UNKILLABLE, {"held_lease": {"sent": "1s ago"}}, False),
        (c.must_request_promises, UNKILLABLE, {"held_lease": {"sent": "2s ago"}}, False),
        (c.must_fence_failed_promotion, STANDBY, {"fences": {"standing": []}}, True),
        (c.must_fence_failed_promotion, STANDBY, {"service": {"unwell": "its disk is full"}}, True),
        (c.must_fence_failed_promotion, STANDBY, {}, False),
        (c.must_fence_failed_promotion, STANDBY, {"fences": {"standing": []}, **PAUSED}, False),
        (c.must_fence_failed_promotion, STANDBY, {"fences": {"standing": []}, "members": ALONE["members"]}, False),
        (c.must_fence_failed_promotion, STANDBY, {"fences": {"standing": []}, "lease": {"key": "unreadable"}}, False),
        (c.is_primary_without_fencing, HOLDER, {"fences": {"standing": []}}, True),
        (c.is_primary_without_fencing, HOLDER, {"fences": {"standing": ["watchdog"]}}, False),
        (c.is_primary_without_fencing, HOLDER, {"fences": {"standing": []}, **PAUSED}, False),
        (c.is_primary_without_fencing, {}, {"fences": {"standing": []}}, False),
        (c.must_step_down_without_fencing, HOLDER, {"fences": {"standing": []}}, True),
        (c.must_step_down_without_fencing, HOLDER, {"fences": {"standing": []}, **failed("StopService")}, False),
        (c.must_switch_over, SWITCHOVER, {}, True),
        (c.must_switch_over, SWITCHOVER, {"went_back": True}, False),
        (c.must_switch_over, SWITCHOVER, {"lease": {"locked_by": "none"}}, False),
        (c.must_switch_over, SWITCHOVER, failed("StopService"), False),
        (c.must_switch_over, SWITCHOVER, {"held_lease": {"sent": "9s ago"}}, False),
        (c.must_switch_over, HOLDER, {}, False),
        (c.must_restart_in_place, ALONE, {}, True),
        (c.must_restart_in_place, ALONE, PAUSED, False),
        (c.must_restart_in_place, ALONE, failed("FenceService"), False),
        (c.must_restart_in_place, ALONE, {"held_lease": {"attempts": [{"state": "vacated"}]}}, False),
        (c.must_restart_in_place, ALONE, {"held_lease": {"sent": "9s ago"}}, False),
        (c.must_restart_in_place, ALONE, failed("StartService"), False),
        (c.must_restart_in_place, DOWN, {}, False),
        (c.may_release_commit, {}, {}, False),
        (c.may_promote, STANDBY, {}, True),
        (c.may_promote, STANDBY, failed("PromoteService"), False),
        (c.may_promote, STANDBY, {"intents": [{"kind": "pause"}]}, False),
        (c.may_promote, HOLDER, {}, False),
        (c.must_seal, HOLDER, {"service": {"sealed": False}}, True),
        (c.must_seal, HOLDER, {}, False),
        (c.must_seal, HOLDER, {"service": {"sealed": False}, "group": {"fences": ["watchdog"]}}, False),
        (c.must_seal, HOLDER, {"service": {"sealed": False}, **failed("SealService")}, False),
        (c.must_stop_receiving, STANDBY, {"service": {"upstream": "pg3"}}, True),
        (c.must_stop_receiving, STANDBY, {"service": {"upstream": "pg3", "receiving": True}}, True),
        (c.must_stop_receiving, STANDBY, {}, False),
        (c.must_stop_receiving, EXPIRED, {}, True),
        (c.must_stop_receiving, EXPIRED, {"service": STOPPED}, False),
        (c.must_stop_receiving, EXPIRED, failed("StopReceiving"), False),
        (c.must_stop_receiving, EXPIRED, {"service": {"state": "down"}}, False),
        (c.must_stop_receiving, {}, {}, False),
        (c.may_start, {}, {"service": {"state": "down"}}, True),
        (c.may_start, {}, {"service": {"state": "down"}, "went_back": True}, False),
        (c.may_start, {}, {"service": {"state": "down"}, **PAUSED}, False),
        (c.may_start, {}, {"service": {"state": "down", "initialised": False}}, False),
        (c.may_start, {}, {"service": {"state": "down"}, **failed("StartService")}, False),
        (c.may_start, DOWN, {}, False),
        (c.may_start, FENCED, {}, True),
        (c.may_start, FENCED, PROMOTING, False),
        (c.may_start, FENCED, {"lags": True}, False),
        (c.may_start, FENCED, {**PROMOTING, "outcomes": {"FenceService": {"ended": "1.1s ago"}}}, True),
        (c.may_start, FENCED, {**PROMOTING, **REDIS}, True),
        (c.may_start, FENCED, {"lease": {"state": "vacated"}}, False),
        (c.may_start, FENCED, {"lease": {"state": "vacated"}, "members": {"pg1": "none", "pg3": "none"}}, True),
        (c.must_follow, {}, {}, False),
        (c.must_follow, {}, {"service": {"upstream": "pg3"}}, True),
        (c.must_follow, {}, {"service": {"receiving": False}}, True),
        (c.must_follow, {}, {"service": {"receiving": False}, "outcomes": {"FollowLeader": {"ended": "1.9s ago"}}}, False),
        (c.must_follow, {}, {"service": {"receiving": False}, "outcomes": {"FollowLeader": {"ended": "2s ago"}}}, True),
        (c.must_follow, {}, {"service": {"receiving": False}, "members": {"pg1": {"state": "standby"}}}, False),
        (c.must_follow, {}, {"service": {"upstream": "pg3"}, **failed("FollowLeader")}, False),
        (c.must_follow, {}, {"service": {"upstream": "pg3", "state": "starting"}}, False),
        (c.must_follow, {}, {"service": {"upstream": "pg3"}, "went_back": True}, False),
        (c.must_follow, EXPIRED, {"service": {"upstream": "pg3"}}, False),
        (c.must_follow, DIVERGED, {}, False),
        (c.must_rejoin, DIVERGED, {}, True),
        (c.must_rejoin, DIVERGED, PAUSED, False),
        (c.must_rejoin, DIVERGED, failed("RejoinService"), False),
        (c.must_rejoin, DIVERGED, {"service": {"state": "starting"}}, False),
        (c.must_rejoin, {}, {"service": {"state": "down", "initialised": False}}, True),
        (c.must_rejoin, {}, {"service": {"state": "down"}}, False),
        (c.must_rejoin, DIVERGED, {"service": {"state": "down"}}, False),
        (c.must_rejoin, DIVERGED, {"service": {"state": "down"}, "outcomes": {"StartService": {"ok": False, "failures": 1}}}, False),
        (c.must_rejoin, DIVERGED, {"service": {"state": "down"}, "outcomes": {"StartService": {"ok": False, "failures": 2}}}, True),
        (c.must_rejoin, {}, {"service": {"state": "down"}, "outcomes": {"StartService": {"ok": False, "failures": 9}}}, False),
        (c.must_rejoin, EXPIRED, DIVERGED, False),
        (c.must_set_sync_names, SYNC, {}, True),
        (c.must_set_sync_names, SYNC, {"service": {"sync_names": ["pg2"]}}, False),
        (c.must_set_sync_names, SYNC, {"service": {"state": "standby"}}, False),
        (c.must_set_sync_names, SYNC, {"lease": {"key": "unreadable"}}, False),
        (c.must_set_sync_names, SYNC, failed("SetSyncNames"), False),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {}, True),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"confirmations": {"pg2": {"position": [3, 5000]}}}, False),
        (
            c.must_confirm_bootstrap,
            ALL_CONFIRMED,
            {"confirmations": {"pg2": {"position": [3, 5000], "incarnation": "an earlier life"}}},
            True,
        ),
        (
            c.must_confirm_bootstrap,
            ALL_CONFIRMED,
            {"confirmations": {"pg2": {"position": [3, 5000]}}, "service": {"took_writes": True}},
            True,
        ),
        (c.must_confirm_bootstrap, {"lease": "none"}, {"service": {"state": "standby"}}, True),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"service": {"state": "primary"}}, False),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"service": {"state": "down"}}, False),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"service": {"state": "down", "initialised": False, "position": "none"}}, True),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"node": "edge1"}, False),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, {"went_back": True}, False),
        (c.must_confirm_bootstrap, ALL_CONFIRMED, failed("GiveWord"), False),
    ],
)
def test_condition_has_the_expected_value(
    condition: Callable[[Context], bool], base: Mapping[str, Any], change: Mapping[str, Any], expected: bool
) -> None:
    replaces_sections = (base is EXPIRED and change is DIVERGED) or change.get("lease") == "none"
    given = {**base, **change} if replaces_sections else merge(base, change)
    assert condition(context(given, not_streaming_since=-0.5)) is expected


def test_standby_waits_before_following_again_after_its_stream_ends() -> None:
    """Regression test: the standby was busy following the dead leader again, so the node that had released the lease took it back."""
    not_streaming = {"service": {"receiving": False}}
    assert not c.must_follow(context(not_streaming, not_streaming_since=-0.4))
    assert c.must_follow(context(not_streaming, not_streaming_since=-0.5))
    assert not c.must_follow(context(not_streaming))


@pytest.mark.parametrize(("given", "epoch"), [(HOLDER, 7), ({}, 7), ({"lease": "none"}, 0)])
def test_command_epoch_is_that_of_the_lease_or_zero(given: Mapping[str, Any], epoch: int) -> None:
    assert c.current_epoch(context(given)) == epoch


def test_fenced_primary_waits_for_the_vip_of_its_successor_except_in_strict_mode() -> None:
    ctx = context(FENCED)
    members = {**ctx.view.members, "pg1": replace(ctx.view.members["pg1"], vips=(VipView("vip", present=False),))}
    views = [replace(ctx.view, members=members, group=replace(ctx.group, is_strict=is_strict)) for is_strict in (False, True)]
    assert [c.may_start(Context(view, ctx.memory, ctx.engine, ctx.now)) for view in views] == [False, True]
