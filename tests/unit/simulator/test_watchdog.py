import pytest

from agent.decision.view import ServiceState
from tests.simulator.host import Host
from tests.simulator.world import World
from tests.unit.simulator.worlds import healthy_world

pytestmark = pytest.mark.extended

TTL_S = 5.0


def leader_of(world: World) -> Host:
    leader = world.primary()
    assert leader is not None
    return leader


def is_fenced(world: World, host: Host, within_s: float) -> bool:
    world.run_until(world.now_s + within_s)
    return host.database.state is ServiceState.DOWN


def test_watchdog_fences_when_the_deadline_passes_without_an_agent() -> None:
    world = healthy_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    assert not is_fenced(world, leader, TTL_S - 1.2)
    assert is_fenced(world, leader, 1.6)
    assert any("fenced by the watchdog" in line.sentence for line in world.trace)
    assert not leader.vip.is_assigned


def test_frozen_watchdog_fences_as_soon_as_it_is_thawed() -> None:
    world = healthy_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    leader.watchdog.is_frozen = True
    assert not is_fenced(world, leader, TTL_S + 5)
    leader.watchdog.thaw()
    assert is_fenced(world, leader, 0.1)


def test_restarted_watchdog_fences_at_the_deadline_of_its_predecessor() -> None:
    world = healthy_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    leader.watchdog.kill()
    assert not leader.watchdog.is_alive
    assert not is_fenced(world, leader, 1.0)
    assert is_fenced(world, leader, leader.spec.terms.ttl_s)


def test_agent_reconnects_to_a_restarted_watchdog() -> None:
    world = healthy_world()
    leader = leader_of(world)
    leader.watchdog.kill()
    assert leader.agent is not None
    assert not leader.agent.watchdog.alive
    world.run_until(world.now_s + 3.0)
    assert leader.agent.watchdog.alive


@pytest.mark.parametrize("name", ["h1", "h2", "h3"])
def test_watchdog_without_a_registration_does_not_fence(name: str) -> None:
    world = healthy_world()
    watchdog = world.hosts[name].watchdog
    watchdog.state = None
    watchdog.enforce()
    assert watchdog.is_working
    assert world.hosts[name].database.is_running
