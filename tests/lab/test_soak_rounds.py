"""The soak test injects every type of fault, and excuses a round only on request."""

from __future__ import annotations

import pytest

from tests.lab import harmless_soak
from tests.lab.soak_rounds import LONG_FREEZE_S, SHORT_FREEZE_S, draw_round
from tests.lab.steps import Fault

pytestmark = pytest.mark.extended

ROUNDS = [draw_round(1, number) for number in range(1, 1001)]


def test_random_rounds_include_every_fault_except_undo_steps_and_scenario_only_faults() -> None:
    drawn = {step.fault for soak_round in ROUNDS for step in soak_round.steps}
    excluded = {Fault.CLOCK_STEP, Fault.KILL_BACKEND, Fault.END_SERVICE, Fault.DNS_DOWN, Fault.QUORATE_DOWN}
    excluded |= {Fault.LINK_CUT, Fault.SITE_DOWN, Fault.SITE_UP, Fault.SITE_ISOLATED}  # the drawn rounds have no sites
    excluded |= {Fault.DISK_STALL}  # it needs the busy profile
    undo = {Fault.HEAL, Fault.HOST_UP, Fault.CONSUL_UP, Fault.DNS_UP, Fault.QUORATE_UP}
    assert drawn == {*(set(Fault) - undo - excluded), None}


def test_no_round_confirms_a_data_loss() -> None:
    """Such a confirmation would excuse the lost writes that the soak test looks for."""
    steps = [step for soak_round in ROUNDS for step in soak_round.steps if step.fault is None]
    assert {(step.command, step.shell) for step in steps} == {("switchover main", None)}


def test_host_is_frozen_for_longer_than_the_lease_only_on_request() -> None:
    frozen = [soak_round for soak_round in ROUNDS if Fault.FREEZE_HOST in {step.fault for step in soak_round.steps}]
    assert frozen
    assert all(soak_round.hold_s <= SHORT_FREEZE_S[1] and not soak_round.is_excused and len(soak_round.steps) == 1 for soak_round in frozen)
    with_long_freezes = [draw_round(1, number, frozen_hosts=True) for number in range(1, 200)]
    excused = [soak_round for soak_round in with_long_freezes if soak_round.is_excused]
    assert 60 < len(excused) < 140
    assert all(soak_round.kinds == ("freeze_host",) and LONG_FREEZE_S[0] <= soak_round.hold_s <= LONG_FREEZE_S[1] for soak_round in excused)


def test_an_hour_of_the_harmless_soak_has_every_disturbance() -> None:
    steps = harmless_soak.generate(3600, seed=1).steps
    assert {step.fault for step in steps} == {None, "cpu_hog", "disk_stall", "loss", "kill_agent", "consul_down", "heal"}
    assert {step.shell for step in steps} >= set(harmless_soak.MAINTENANCE)
