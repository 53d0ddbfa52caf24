"""The same seed draws the same faults; every kind is drawn; what is excused is drawn only where it is asked for."""

from __future__ import annotations

from collections import Counter

import pytest

from tests.lab.drawing import HOLD_S, KINDS, LONG_FREEZE_S, SHORT_FREEZE_S, draw
from tests.lab.scenario import parse
from tests.lab.soak import as_scenario, group_of_a_soak
from tests.lab.steps import Disk, Fault, judge

MANY = [draw(1, number) for number in range(1, 1001)]


def test_a_seed_replays_its_rounds_whatever_was_drawn_before() -> None:
    assert draw(1, 500) == MANY[499]
    assert draw(2, 500) != MANY[499]


def test_every_fault_is_drawn_but_those_that_undo_and_those_of_single_scenarios() -> None:
    drawn = {step.fault for each in MANY for step in each.steps}
    left_out = {Fault.CLOCK_STEP, Fault.KILL_BACKEND, Fault.END_SERVICE, Fault.DNS_DOWN, Fault.QUORATE_DOWN}
    left_out |= {Fault.LINK_CUT, Fault.SITE_DOWN, Fault.SITE_UP, Fault.SITE_ISOLATED}  # the drawn rounds have no sites
    undo = {Fault.HEAL, Fault.HOST_UP, Fault.CONSUL_UP, Fault.DNS_UP, Fault.QUORATE_UP}
    assert drawn == {*(set(Fault) - undo - left_out), None}


def test_one_fault_or_two_at_a_time_within_the_round() -> None:
    counts = Counter(len({(step.at, step.fault) for step in each.steps}) for each in MANY)
    assert set(counts) <= {1, 2, 3, 4}  # a crash in a failover is two steps
    assert counts[1] > 300
    for each in MANY:
        assert all(step.at <= each.hold_s for step in each.steps), each
        assert [step.at for step in each.steps] == sorted(step.at for step in each.steps)
        assert each.hold_s <= HOLD_S[1]


@pytest.mark.parametrize("number", range(1, 200, 20))
def test_every_step_is_one_that_a_scenario_may_have(number: int) -> None:
    drawn = draw(3, number)
    assert [problem for step in drawn.steps for problem in judge(step)] == []
    scenario = parse(as_scenario(drawn), "x")
    assert [step.name for step in scenario.steps[:-1]] == [step.name for step in drawn.steps]
    assert scenario.steps[-1].fault is Fault.HEAL
    assert [step.share for step in scenario.steps[:-1]] == [step.share for step in drawn.steps]


def test_all_kinds_can_be_a_scenario() -> None:
    for each in MANY[:300]:
        parse(as_scenario(each), "x")


def test_a_host_is_frozen_for_less_than_its_lease_unless_asked() -> None:
    frozen = [each for each in MANY if Fault.FREEZE_HOST in {step.fault for step in each.steps}]
    assert frozen
    assert all(each.hold_s <= SHORT_FREEZE_S[1] and not each.is_excused and len(each.steps) == 1 for each in frozen)
    asked = [draw(1, number, frozen_hosts=True) for number in range(1, 200)]
    excused = [each for each in asked if each.is_excused]
    assert 60 < len(excused) < 140
    assert all(each.kinds == ("freeze_host",) and LONG_FREEZE_S[0] <= each.hold_s <= LONG_FREEZE_S[1] for each in excused)


def test_the_lab_of_a_soak_has_what_every_fault_needs() -> None:
    scenario = group_of_a_soak()
    assert scenario.small_disks == set(Disk)
    assert scenario.has_hogs
    assert not scenario.steps_clocks
    assert scenario.group["durability"] == "sync"
    assert KINDS
