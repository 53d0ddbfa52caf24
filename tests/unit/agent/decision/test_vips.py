from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given

from agent.decision import vips
from agent.decision.command import AssignVips, HookRole, ProbeVips, RemoveVips, VacateLease
from agent.decision.memory import Memory
from agent.decision.view import ServiceState
from agent.engines.rules import decide
from tests.scenarios.anything import scenes
from tests.scenarios.building import Scene, context

PRESENT = ["present"]
ABSENT = ["absent"]


@given(scenes())
def test_only_a_live_holder_whose_service_takes_writes_raises(seen: tuple[Scene, Memory]) -> None:
    decision = decide(seen[1], seen[0].view, seen[0].now)
    kinds = {type(command) for command in decision.commands}
    assert not {AssignVips, RemoveVips} <= kinds
    if AssignVips in kinds:
        view = seen[0].view
        assert view.held_lease is not None
        assert view.service.state is ServiceState.PRIMARY
        assert view.highest_epoch <= view.held_lease.epoch
        assert not view.held_lease.record.paused


@given(scenes())
def test_the_lease_is_given_up_with_an_address_up_only_after_the_drop_had_its_time(seen: tuple[Scene, Memory]) -> None:
    decision = decide(seen[1], seen[0].view, seen[0].now)
    if any(isinstance(command, VacateLease) for command in decision.commands):
        fence = seen[0].view.outcomes["FenceService"]
        waited_ns = seen[0].now.raw_ns - fence.ended_at.raw_ns
        assert not any(route.present is not False for route in seen[0].view.vips) or waited_ns >= 0.4e9


@pytest.mark.parametrize(
    ("state", "drops"),
    [
        *[(state, True) for state in ("down", "standby")],
        *[(state, False) for state in ("primary", "crashed", "hung", "starting", "unknown")],
    ],
)
def test_under_a_live_lease_only_a_proven_no_takes_it_off(state: str, drops: bool) -> None:
    assert vips.must_remove(context({"node": "pg1", "service": {"state": state}, "vips": PRESENT})) is drops


@pytest.mark.parametrize("state", ["down", "standby", "starting", "unknown", "hung"])
def test_without_the_lease_it_is_taken_off(state: str) -> None:
    service: dict[str, Any] = {"state": state, "upstream": "none"}
    assert vips.must_remove(context({"node": "pg2", "service": service, "vips": PRESENT}))


def test_a_stray_primary_is_killed_first() -> None:
    given: dict[str, Any] = {"node": "pg2", "service": {"state": "primary"}, "vips": PRESENT}
    assert not vips.must_remove(context(given))
    assert vips.must_remove(context({**given, "outcomes": {"FenceService": {"ok": False}}}))


def test_nothing_is_raised_while_a_give_up_is_on_its_way() -> None:
    given: dict[str, Any] = {"node": "pg1", "vips": ABSENT}
    assert vips.must_assign(context(given))
    assert not vips.must_assign(context({**given, "held_lease": {"attempts": [{"state": "vacated"}]}}))
    assert not vips.must_assign(context({**given, "went_back": True}))
    assert not vips.must_assign(context({**given, "highest_epoch": 8}))


def test_an_old_answer_of_the_link_is_asked_again_before_a_promotion() -> None:
    def due(asked: str) -> bool:
        return vips.must_probe(context({"node": "pg1", "service": {"state": "standby"}, "vips": [{"asked": asked}]}))

    assert not due("4.9s ago")
    assert due("5.1s ago")


def hooks(role: str | None, epoch: int = 7, **given: Any) -> tuple[HookRole, int] | None:
    told = {} if role is None else {"last_hook_run": {"epoch": epoch, "role": role}}
    return vips.pending_role_change(context({"group": {"hooks": ["elected", "defeated"]}, **told, **given}))


def test_hooks_are_told_once_an_epoch_and_after_the_address_stands() -> None:
    assert hooks(None, node="pg1") == (HookRole.ELECTED, 7)
    assert hooks("elected", node="pg1") is None
    assert hooks("elected", 6, node="pg1") == (HookRole.ELECTED, 7)
    assert hooks("defeated", node="pg1") == (HookRole.ELECTED, 7)
    assert hooks(None, node="pg1", vips=ABSENT) is None
    assert hooks(None, node="pg1", vips=PRESENT) == (HookRole.ELECTED, 7)


def test_only_who_was_told_that_it_leads_is_told_that_it_does_not() -> None:
    assert hooks(None, node="pg2") is None
    assert hooks("defeated", node="pg2") is None
    assert hooks("elected", 6, node="pg2") == (HookRole.DEFEATED, 6)
    assert hooks("elected", 6, node="pg2", vips=PRESENT) is None
    assert hooks("elected", 6, node="pg2", last_read_at="never") is None
    assert hooks("elected", 6, node="pg2", service={"state": "primary"}) is None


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
def test_a_service_that_failed_is_told_apart_from_one_that_was_stopped(given: dict[str, Any], failed: bool) -> None:
    wanted = {"group": {"hooks": ["elected", "defeated", "error"]}, "node": "pg1", "last_hook_run": {"epoch": 7, "role": "elected"}}
    assert vips.pending_role_change(context({**wanted, **given}, at_s=100.0)) == ((HookRole.ERROR, 7) if failed else None)
    assert vips.pending_role_change(context({**wanted, **given, "last_hook_run": {"epoch": 7, "role": "error"}}, at_s=100.0)) != (
        HookRole.ERROR,
        7,
    )
    assert not vips.has_failed(context({**wanted, **given, "group": {"hooks": ["elected"]}}, at_s=100.0))


def test_a_hook_that_fails_is_tried_three_times_for_one_occasion_and_a_leaders_for_as_long_as_it_leads() -> None:
    """The elected hook may be all that redirects clients. An API that failed for a second once left them with the old leader."""

    def tries(failures: int, role: str = "elected", wanted: str = "elected", ended: str = "60s ago") -> bool:
        last = {"ok": False, "failures": failures, "ended": ended, "command": {"role": role}}
        told = {} if wanted == "elected" else {"last_hook_run": {"epoch": 7, "role": "elected"}, "service": {"unwell": "its disk is full"}}
        given: dict[str, Any] = {"node": "pg1", "group": {"hooks": ["elected", "error"]}, "outcomes": {"RunHooks": last}, **told}
        return vips.must_run_hooks(context(given))

    assert [tries(failures) for failures in (1, 2, 3, 9)] == [True, True, True, True]
    assert not tries(9, ended="1s ago")
    assert tries(9, role="defeated", ended="0s ago"), "failures of another hook do not count"
    assert [tries(failures, "error", "error") for failures in (1, 2, 3, 9)] == [True, True, False, False]


def test_its_commands_are_those_of_the_rules() -> None:
    ctx = context({"node": "pg1", "service": {"state": "standby"}, "vips": ABSENT})
    decision = decide(Memory(), ctx.view, ctx.now)
    assert any(isinstance(c, ProbeVips) for c in decision.commands)
