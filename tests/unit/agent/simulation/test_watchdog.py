from __future__ import annotations

import pytest

from agent.decision.view import ServiceState
from agent.simulation.host import Host
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import led_world

TTL_S = 5.0


def leader_of(world: World) -> Host:
    leader = world.primary()
    assert leader is not None
    return leader


def is_fenced(world: World, host: Host, within_s: float) -> bool:
    world.run_until(world.now_s + within_s)
    return host.database.state is ServiceState.DOWN


def test_it_fences_when_the_deadline_passes_without_an_agent() -> None:
    world = led_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    assert not is_fenced(world, leader, TTL_S - 1.2)
    assert is_fenced(world, leader, 1.6)
    assert any("fenced by the watchdog" in line.sentence for line in world.trace)
    assert not leader.vip.is_assigned


def test_a_frozen_one_fences_as_soon_as_it_runs_again() -> None:
    world = led_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    leader.watchdog.is_frozen = True
    assert not is_fenced(world, leader, TTL_S + 5)
    leader.watchdog.thaw()
    assert is_fenced(world, leader, 0.1)


def test_one_that_was_killed_comes_back_with_nothing_armed_and_sees_a_writer() -> None:
    world = led_world()
    leader = leader_of(world)
    leader.kill_agent(restart_s=None)
    leader.watchdog.kill()
    assert not leader.watchdog.is_alive
    assert is_fenced(world, leader, 1.0)


def test_an_agent_finds_the_new_one() -> None:
    world = led_world()
    leader = leader_of(world)
    leader.watchdog.kill()
    assert leader.agent is not None
    assert not leader.agent.watchdog.alive
    world.run_until(world.now_s + 3.0)
    assert leader.agent.watchdog.alive


@pytest.mark.parametrize("name", ["h1", "h2", "h3"])
def test_who_has_no_registration_does_nothing(name: str) -> None:
    world = led_world()
    watchdog = world.hosts[name].watchdog
    watchdog.state = None
    watchdog.enforce()
    assert watchdog.is_working
    assert world.hosts[name].database.is_running
