from typing import Any

import pytest
from hypothesis import given

from agent.decision.command import AssignVips, HookRole, RemoveVips, VacateLease
from agent.decision.memory import Memory
from agent.decision.routing import vips
from agent.decision.view import ServiceState
from agent.engines.rules import decide
from tests.scenarios.building import Scene, context
from tests.scenarios.strategies import scenes

PRESENT = ["present"]
ABSENT = ["absent"]


@given(scenes())
def test_only_a_primary_with_a_valid_lease_assigns_vips(case: tuple[Scene, Memory]) -> None:
    decision = decide(case[1], case[0].view, case[0].now)
    kinds = {type(command) for command in decision.commands}
    assert not {AssignVips, RemoveVips} <= kinds
    if AssignVips in kinds:
        view = case[0].view
        assert view.held_lease is not None
        assert view.service.state is ServiceState.PRIMARY
        assert view.highest_epoch <= view.held_lease.epoch
        assert not view.held_lease.record.paused


@given(scenes())
def test_lease_release_waits_for_the_fence_budget_if_a_vip_is_still_assigned(case: tuple[Scene, Memory]) -> None:
    """The wait begins when a fence or a completed stop has first verified the service's present state."""
    view = case[0].view
    decision = decide(case[1], view, case[0].now)
    if any(isinstance(command, VacateLease) for command in decision.commands):
        outcomes = [view.outcomes[name] for name in ("FenceService", "StopService") if name in view.outcomes]
        verified_ns = min(each.ended_at.raw_ns for each in outcomes if each.ok and each.ended_at.raw_ns >= view.service.since.raw_ns)
        assert all(vip.present is False for vip in view.vips) or case[0].now.raw_ns - verified_ns >= 0.4e9


@pytest.mark.parametrize(
    ("state", "is_removed"),
    [
        *[(state, True) for state in ("down", "standby")],
        *[(state, False) for state in ("primary", "crashed", "hung", "starting", "unknown")],
    ],
)
def test_leader_removes_its_vip_only_if_the_service_is_proven_not_writable(state: str, is_removed: bool) -> None:
    assert vips.must_remove(context({"node": "pg1", "service": {"state": state}, "vips": PRESENT})) is is_removed


@pytest.mark.parametrize("state", ["down", "standby", "starting", "unknown", "hung"])
def test_vip_is_removed_without_the_lease(state: str) -> None:
    service: dict[str, Any] = {"state": state, "upstream": "none"}
    assert vips.must_remove(context({"node": "pg2", "service": service, "vips": PRESENT}))


def test_primary_without_a_lease_is_fenced_before_its_vip_is_removed() -> None:
    given: dict[str, Any] = {"node": "pg2", "service": {"state": "primary"}, "vips": PRESENT}
    assert not vips.must_remove(context(given))
    assert vips.must_remove(context({**given, "outcomes": {"FenceService": {"ok": False}}}))


def test_vip_is_not_assigned_during_a_release_or_with_an_outdated_epoch() -> None:
    given: dict[str, Any] = {"node": "pg1", "vips": ABSENT}
    assert vips.must_assign(context(given))
    assert not vips.must_assign(context({**given, "held_lease": {"attempts": [{"state": "vacated"}]}}))
    assert not vips.must_assign(context({**given, "went_back": True}))
    assert not vips.must_assign(context({**given, "highest_epoch": 8}))


def test_stale_vip_probe_is_repeated_before_a_promotion() -> None:
    def is_probe_due(probed_at: str) -> bool:
        return vips.must_probe(context({"node": "pg1", "service": {"state": "standby"}, "vips": [{"asked": probed_at}]}))

    assert not is_probe_due("4.9s ago")
    assert is_probe_due("5.1s ago")


def pending_hook(role: str | None, epoch: int = 7, **given: Any) -> tuple[HookRole, int] | None:
    last_run = {} if role is None else {"last_hook_run": {"epoch": epoch, "role": role}}
    return vips.pending_role_change(context({"group": {"hooks": ["elected", "defeated"]}, **last_run, **given}))


def test_elected_hook_runs_once_per_epoch_after_the_vip_is_assigned() -> None:
    assert pending_hook(None, node="pg1") == (HookRole.ELECTED, 7)
    assert pending_hook("elected", node="pg1") is None
    assert pending_hook("elected", 6, node="pg1") == (HookRole.ELECTED, 7)
    assert pending_hook("defeated", node="pg1") == (HookRole.ELECTED, 7)
    assert pending_hook(None, node="pg1", vips=ABSENT) is None
    assert pending_hook(None, node="pg1", vips=PRESENT) == (HookRole.ELECTED, 7)


def test_defeated_hook_runs_only_after_the_elected_hook() -> None:
    assert pending_hook(None, node="pg2") is None
    assert pending_hook("defeated", node="pg2") is None
    assert pending_hook("elected", 6, node="pg2") == (HookRole.DEFEATED, 6)
    assert pending_hook("elected", 6, node="pg2", vips=PRESENT) is None
    assert pending_hook("elected", 6, node="pg2", last_read_at="never") is None
    assert pending_hook("elected", 6, node="pg2", service={"state": "primary"}) is None


@pytest.mark.parametrize(
    ("given", "failed"),
    [
        ({}, False),
        ({"service": {"state": "down", "since": 99.9}}, True),
        ({"service": {"state": "crashed", "since": 99.9}}, True),
        ({"service": {"unwell": "edge: answered 502"}}, True),
        ({"service": {"state": "down", "since": 99.9}, "outcomes": {"StopService": {"ended": 99.95}}}, False),
        ({"service": {"state": "down", "since": 99.9}, "outcomes": {"StopService": {"ended": 50.0}}}, True),
        ({"service": {"state": "down", "since": 99.9}, "in_flight": ["StopService"]}, False),
        ({"service": {"state": "standby"}}, False),
        ({"service": {"state": "standby"}, "outcomes": {"PromoteService": {"ok": False, "failures": 1, "ended": 99.0}}}, True),
    ],
)
def test_error_hook_runs_for_a_failed_service_but_not_a_stopped_one(given: dict[str, Any], failed: bool) -> None:
    base = {"group": {"hooks": ["elected", "defeated", "error"]}, "node": "pg1", "last_hook_run": {"epoch": 7, "role": "elected"}}
    assert vips.pending_role_change(context({**base, **given}, at_s=100.0)) == ((HookRole.ERROR, 7) if failed else None)
    assert vips.pending_role_change(context({**base, **given, "last_hook_run": {"epoch": 7, "role": "error"}}, at_s=100.0)) != (
        HookRole.ERROR,
        7,
    )
    assert not vips.has_failed(context({**base, **given, "group": {"hooks": ["elected"]}}, at_s=100.0))


def test_failed_elected_hook_is_retried_indefinitely_and_others_three_times() -> None:
    """The elected hook may be all that redirects clients. An API that failed for a second once left them with the old leader."""

    def is_retried(failures: int, role: str = "elected", due_role: str = "elected", ended: str = "60s ago") -> bool:
        last = {"ok": False, "failures": failures, "ended": ended, "command": {"role": role}}
        last_run = (
            {} if due_role == "elected" else {"last_hook_run": {"epoch": 7, "role": "elected"}, "service": {"unwell": "its disk is full"}}
        )
        given: dict[str, Any] = {"node": "pg1", "group": {"hooks": ["elected", "error"]}, "outcomes": {"RunHooks": last}, **last_run}
        return vips.must_run_hooks(context(given))

    assert [is_retried(failures) for failures in (1, 2, 3, 9)] == [True, True, True, True]
    assert not is_retried(9, ended="1s ago")
    assert is_retried(9, role="defeated", ended="0s ago"), "failures of another hook do not count"
    assert [is_retried(failures, "error", "error") for failures in (1, 2, 3, 9)] == [True, True, False, False]
