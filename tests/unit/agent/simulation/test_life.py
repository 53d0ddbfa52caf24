from __future__ import annotations

import asyncio

import pytest

from agent.simulation.host import Host
from agent.simulation.life import AgentProcess
from tests.unit.agent.simulation.worlds import led_world, world_of


def a_life() -> AgentProcess:
    host = world_of().hosts["h1"]
    life = AgentProcess(host, 1)
    host.agent = life
    return life


def test_what_is_delivered_runs_at_once() -> None:
    life = a_life()
    told = []
    life.deliver(told.append, 1)
    assert told == [1]


def test_a_frozen_life_gets_to_it_when_it_thaws() -> None:
    life = a_life()
    told = []
    life.is_frozen = True
    life.deliver(told.append, 1)
    assert not told
    life.is_frozen = False
    life.catch_up()
    assert told == [1]


def test_a_life_that_has_ended_runs_nothing() -> None:
    life = a_life()
    told = []
    life.after(1.0, lambda: told.append(1))
    life.terminate()
    life.deliver(told.append, 2)
    life.world.run_until(2.0)
    assert not told
    assert life in life.world.exited_agents


def test_its_timers_run_by_its_hosts_clock() -> None:
    life = a_life()
    told = []
    life.host.clocks.raw_rate = 0.5
    life.after(1.0, lambda: told.append(life.world.now_s))
    life.world.run_until(5.0)
    assert told == [2.0]


def test_a_bug_of_the_agent_is_not_swallowed() -> None:
    life = a_life()

    def bug() -> None:
        raise ZeroDivisionError

    with pytest.raises(AssertionError, match="ZeroDivisionError"):
        life.deliver(bug)


async def asked(life: AgentProcess, node: str) -> bool | None:
    return (await life.probe_writable(node, 0.5))[0]


def probe(host: Host, node: str) -> bool | None:
    assert host.agent is not None
    task: asyncio.Task[bool | None] = host.agent.loop.create_task(asked(host.agent, node))
    host.agent.run_due()
    host.world.run_until(host.world.now_s + 1.0)
    return task.result()


def test_what_a_member_sees_of_another_service() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    one, two = (host for host in world.members if host is not leader)
    assert probe(one, leader.name) is True
    assert probe(one, two.name) is False
    world.network.cut(one.name, leader.name)
    assert probe(one, leader.name) is False
