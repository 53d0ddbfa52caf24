import asyncio

import pytest

from tests.simulator.agent_process import AgentProcess
from tests.simulator.host import Host
from tests.unit.simulator.worlds import healthy_world, world_of


def new_agent() -> AgentProcess:
    world = world_of()
    host = world.hosts["h1"]
    agent = world.new_agent(host)
    host.agent = agent
    return agent


def test_delivered_callback_runs_immediately() -> None:
    agent = new_agent()
    calls = []
    agent.deliver(calls.append, 1)
    assert calls == [1]


def test_frozen_agent_runs_delivered_callbacks_when_thawed() -> None:
    agent = new_agent()
    calls = []
    agent.is_frozen = True
    agent.deliver(calls.append, 1)
    assert not calls
    agent.is_frozen = False
    agent.catch_up()
    assert calls == [1]


def test_terminated_agent_runs_no_callbacks() -> None:
    agent = new_agent()
    calls = []
    agent.after(1.0, lambda: calls.append(1))
    agent.host.kill_agent(restart_s=None)
    agent.deliver(calls.append, 2)
    agent.scheduler.run_until(2.0)
    assert not calls


def test_agent_timers_follow_the_hosts_clock() -> None:
    agent = new_agent()
    calls = []
    agent.host.clocks.raw_rate = 0.5
    agent.after(1.0, lambda: calls.append(agent.scheduler.now_s))
    agent.scheduler.run_until(5.0)
    assert calls == [2.0]


def test_exception_in_the_agent_is_not_swallowed() -> None:
    agent = new_agent()

    def bug() -> None:
        raise ZeroDivisionError

    with pytest.raises(AssertionError, match="ZeroDivisionError"):
        agent.deliver(bug)


async def is_writable(agent: AgentProcess, node: str) -> bool | None:
    return (await agent.probe_writable(node, 0.5))[0]


def probe(host: Host, node: str) -> bool | None:
    assert host.agent is not None
    task: asyncio.Task[bool | None] = host.agent.loop.create_task(is_writable(host.agent, node))
    host.agent.run_due()
    host.scheduler.run_until(host.scheduler.now_s + 1.0)
    return task.result()


@pytest.mark.extended
def test_probe_finds_only_a_reachable_primary_writable() -> None:
    world = healthy_world()
    leader = world.primary()
    assert leader is not None
    first, second = (host for host in world.members if host is not leader)
    assert probe(first, leader.name) is True
    assert probe(first, second.name) is False
    world.network.cut(first.name, leader.name)
    assert probe(first, leader.name) is False
