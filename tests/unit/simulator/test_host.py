import pytest

from agent.decision.high_water_mark import HighWaterMark
from agent.decision.view import ServiceState
from tests.unit.simulator.worlds import healthy_world, world_of


@pytest.mark.extended
def test_power_off_loses_all_volatile_state_and_power_on_restarts_the_agent() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    leader.disk.high_water = HighWaterMark(9, 9)
    leader.power_off()
    assert (leader.agent, leader.database.state, leader.is_running) == (None, ServiceState.DOWN, False)
    assert not leader.serves_clients
    assert not leader.vip.is_assigned
    assert leader.disk.high_water == HighWaterMark()
    before = leader.clocks.monotonic_s(world.now_s)
    leader.power_on()
    assert leader.boot_number == 1
    assert leader.clocks.monotonic_s(world.now_s) < before
    world.run_until(world.now_s + 2.0)
    assert leader.agent is not None


def test_killed_agent_restarts_with_a_new_incarnation() -> None:
    world = world_of()
    host = world.hosts["h1"]
    host.start_agent()
    first = host.agent
    assert first is not None
    host.kill_agent()
    assert first.has_exited
    assert host.agent is None
    world.run_until(1.0)
    assert host.agent is not None
    assert host.agent.incarnation != first.incarnation


def test_agent_killed_without_a_restart_delay_stays_down() -> None:
    world = world_of()
    host = world.hosts["h1"]
    host.start_agent()
    host.kill_agent(restart_s=None)
    world.run_until(30.0)
    assert host.agent is None


@pytest.mark.extended
def test_frozen_host_serves_nothing_and_resumes_when_thawed() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    leader.freeze()
    assert not leader.is_running
    assert not leader.serves_clients
    world.run_until(world.now_s + 1.0)
    leader.thaw()
    assert leader.serves_clients


@pytest.mark.extended
def test_agent_learns_immediately_that_its_service_died() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    died_s = world.now_s
    leader.kill_service("a test")
    world.run_until(died_s + 0.2)
    lines = [line for line in world.trace if line.host == leader.name and line.at_s >= died_s]
    assert [line.event for line in lines][:2] == ["service.down", "is crashed"]


@pytest.mark.extended
def test_only_members_have_a_service() -> None:
    world = healthy_world()
    assert all(host.is_member for host in world.members)
    with_separate_consul = world_of(consul_apart=True)
    assert not with_separate_consul.hosts["c1"].is_member
