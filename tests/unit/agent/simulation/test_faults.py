from __future__ import annotations

import pytest

from agent.simulation import faults, run
from agent.simulation.plan import WARM_UP_S
from tests.unit.agent.simulation.worlds import fault, led_world, plan_of

NEEDS_PERSON = {"restore_snapshot", "delete_key"}


@pytest.mark.parametrize("kind", faults.KINDS)
def test_each_alone_strikes_breaks_nothing_and_heals(kind: str) -> None:
    ending = run.run_traced(plan_of(fault(kind), fault(kind, "other", WARM_UP_S + 3), faults_s=8.0))[1]
    assert ending.violation is None, f"{ending.violation}: {ending.sentence}"
    assert [line.event for line in ending.trace].count(f"FAULT {kind}") == 2
    assert ending.healed_s is not None
    assert not ending.needs_operator or kind in NEEDS_PERSON


def test_the_table_is_by_name_and_says_what_each_does() -> None:
    assert all(strike.__name__ == kind for kind, strike in faults.INJECTORS.items())


def test_a_fault_ends_by_itself() -> None:
    world = led_world()
    host = world.hosts["h2"]
    faults.isolate(world, host, fault("isolate", "h2", length_s=2.0))
    assert len(world.network.cuts) == 4
    world.run_until(world.now_s + 2.1)
    assert not world.network.cuts


def test_of_two_cuts_the_second_mends_only_its_own() -> None:
    world = led_world()
    host = world.hosts["h2"]
    faults.isolate(world, host, fault("isolate", "h2", length_s=5.0))
    faults.deafen(world, host, fault("deafen", "h2", length_s=1.0))
    world.run_until(world.now_s + 2.0)
    assert len(world.network.cuts) == 4


def test_after_the_heal_nothing_is_wrong_any_more() -> None:
    world = led_world()
    for kind in ("isolate", "freeze_agent", "freeze_service", "data_disk_full", "state_disk_full", "stop_consul", "power_off"):
        faults.INJECTORS[kind](world, world.hosts["h2"], fault(kind, length_s=1000.0))
    world.action_failures = 0.4
    faults.heal(world)
    host = world.hosts["h2"]
    assert not world.network.cuts
    assert not world.action_failures, "actions must stop failing after the heal"
    assert not world.consul.stopped_servers
    assert host.is_running
    assert [host.disk.is_full, host.database.is_full, host.database.is_frozen] == [False] * 3
    world.run_until(world.now_s + 60.0, world.is_healthy)
    assert world.is_healthy()
