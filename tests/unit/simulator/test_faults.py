import pytest

from tests.simulator import faults, run
from tests.simulator.plan import WARM_UP_S
from tests.unit.simulator.worlds import fault, healthy_world, plan_of

NEEDS_OPERATOR = {"restore_snapshot", "delete_key"}


@pytest.mark.extended
@pytest.mark.parametrize("kind", faults.KINDS)
def test_each_fault_alone_violates_no_invariant_and_the_group_heals(kind: str) -> None:
    result = run.run_traced(plan_of(fault(kind), fault(kind, "other", WARM_UP_S + 3), faults_s=8.0))[1]
    assert result.violation is None, f"{result.violation}: {result.sentence}"
    assert [line.event for line in result.trace].count(f"FAULT {kind}") == 2
    assert result.healed_s is not None
    assert not result.needs_operator or kind in NEEDS_OPERATOR


def test_injectors_are_keyed_by_their_function_name() -> None:
    assert all(injector.__name__ == kind for kind, injector in faults.INJECTORS.items())


@pytest.mark.extended
def test_fault_ends_after_its_duration() -> None:
    world = healthy_world()
    host = world.hosts["h2"]
    faults.isolate(world, host, fault("isolate", "h2", length_s=2.0))
    assert len(world.network.cuts) == 4
    world.run_until(world.now_s + 2.1)
    assert not world.network.cuts


@pytest.mark.extended
def test_end_of_one_partition_does_not_heal_an_overlapping_one() -> None:
    world = healthy_world()
    host = world.hosts["h2"]
    faults.isolate(world, host, fault("isolate", "h2", length_s=5.0))
    faults.deafen(world, host, fault("deafen", "h2", length_s=1.0))
    world.run_until(world.now_s + 2.0)
    assert len(world.network.cuts) == 4


@pytest.mark.extended
def test_heal_ends_all_faults_and_the_group_recovers() -> None:
    world = healthy_world()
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
