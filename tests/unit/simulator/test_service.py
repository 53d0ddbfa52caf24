import asyncio
from collections.abc import Coroutine
from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.decision.command import RejoinMode
from agent.decision.view import ServiceState
from tests.guards import GUARD
from tests.simulator.agent_process import AgentProcess
from tests.simulator.host import Host
from tests.simulator.service import SimulatedService
from tests.simulator.world import World
from tests.unit.simulator.worlds import healthy_world

pytestmark = pytest.mark.extended


def replace_agent(host: Host) -> tuple[AgentProcess, SimulatedService]:
    """Replace the host's agent with an idle one that only the test drives, and return it with its service adapter."""
    agent = host.scheduler.new_agent(host)
    host.kill_agent(restart_s=None)
    host.agent = agent
    return agent, agent.tools.service


def run_to_completion(agent: AgentProcess, coroutine: Coroutine[object, object, object], within_s: float = 6.0) -> object:
    task = asyncio.Task(coroutine, loop=agent.loop)
    agent.run_due()
    agent.scheduler.run_until(agent.scheduler.now_s + within_s)
    return task.result()


@pytest.fixture
def world() -> World:
    return healthy_world()


def any_standby(world: World) -> Host:
    return next(host for host in world.members if host is not world.primary())


def test_start_brings_up_a_stopped_server_read_only(world: World) -> None:
    host = any_standby(world)
    agent, service = replace_agent(host)
    host.kill_service("a test")
    host.database.sealed = False
    run_to_completion(agent, service.start(GUARD))
    assert host.database.state is ServiceState.STANDBY
    assert host.database.sealed


def test_fence_stops_the_server(world: World) -> None:
    host = any_standby(world)
    agent, service = replace_agent(host)
    run_to_completion(agent, service.fence(GUARD))
    assert host.database.state is ServiceState.DOWN


def test_a_standby_stops_receiving_and_follows_again(world: World) -> None:
    host = any_standby(world)
    leader = world.primary()
    assert leader is not None
    agent, service = replace_agent(host)
    run_to_completion(agent, service.stop_receiving(GUARD))
    assert host.database.upstream is None
    run_to_completion(agent, service.follow(leader.name, GUARD))
    assert host.database.receiving


def test_reinitialisation_copies_all_of_the_leaders_data(world: World) -> None:
    host = any_standby(world)
    leader = world.primary()
    assert leader is not None
    agent, service = replace_agent(host)
    host.database.log = [0, 77, 78]
    steps: list[str] = []

    async def record_step(step: str) -> None:
        steps.append(step)

    run_to_completion(agent, service.rejoin(leader.name, RejoinMode.COPY, replace(GUARD, step=record_step)))
    assert "swap" in steps
    assert host.database.is_prefix_of(leader.database)
    assert host.database.receiving


def test_action_on_a_stopped_server_fails(world: World) -> None:
    host = any_standby(world)
    agent, service = replace_agent(host)
    host.kill_service("a test")
    with pytest.raises(ActionError):
        run_to_completion(agent, service.follow("h1", GUARD))


def test_a_frozen_service_reads_as_hung(world: World) -> None:
    host = any_standby(world)
    agent, service = replace_agent(host)
    host.database.is_frozen = True
    view = run_to_completion(agent, service.read(0.5))
    assert getattr(view, "state", None) is ServiceState.HUNG


def test_injected_action_failure_raises(world: World) -> None:
    host = any_standby(world)
    agent, service = replace_agent(host)
    host.kill_service("a test")
    world.action_failures = 1.0
    with pytest.raises(ActionError, match="injected failure"):
        run_to_completion(agent, service.start(GUARD))
