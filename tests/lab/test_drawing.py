"""The soak test injects every type of fault, and excuses a round only on request."""

from __future__ import annotations

from tests.lab.drawing import LONG_FREEZE_S, SHORT_FREEZE_S, draw
from tests.lab.steps import Fault

MANY = [draw(1, number) for number in range(1, 1001)]


def test_every_fault_is_drawn_but_those_that_undo_and_those_of_single_scenarios() -> None:
    drawn = {step.fault for each in MANY for step in each.steps}
    left_out = {Fault.CLOCK_STEP, Fault.KILL_BACKEND, Fault.END_SERVICE, Fault.DNS_DOWN, Fault.QUORATE_DOWN}
    left_out |= {Fault.LINK_CUT, Fault.SITE_DOWN, Fault.SITE_UP, Fault.SITE_ISOLATED}  # the drawn rounds have no sites
    undo = {Fault.HEAL, Fault.HOST_UP, Fault.CONSUL_UP, Fault.DNS_UP, Fault.QUORATE_UP}
    assert drawn == {*(set(Fault) - undo - left_out), None}


def test_a_host_is_frozen_for_less_than_its_lease_unless_asked() -> None:
    frozen = [each for each in MANY if Fault.FREEZE_HOST in {step.fault for step in each.steps}]
    assert frozen
    assert all(each.hold_s <= SHORT_FREEZE_S[1] and not each.is_excused and len(each.steps) == 1 for each in frozen)
    asked = [draw(1, number, frozen_hosts=True) for number in range(1, 200)]
    excused = [each for each in asked if each.is_excused]
    assert 60 < len(excused) < 140
    assert all(each.kinds == ("freeze_host",) and LONG_FREEZE_S[0] <= each.hold_s <= LONG_FREEZE_S[1] for each in excused)
