from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.decision.command import RejoinMode
from agent.decision.view import ServiceState
from agent.simulation.host import Host
from agent.simulation.life import AgentProcess
from agent.simulation.service import SimulatedService
from agent.simulation.world import World
from tests.guards import GUARD
from tests.unit.agent.simulation.worlds import led_world


def hands_of(host: Host) -> tuple[AgentProcess, SimulatedService]:
    """Replace the host's agent with an idle one that only the test drives, and return it with its service adapter."""
    life = AgentProcess(host, 99)
    host.kill_agent(restart_s=None)
    host.agent = life
    return life, SimulatedService(life)


def done(life: AgentProcess, work: Coroutine[object, object, object], within_s: float = 6.0) -> object:
    task = asyncio.Task(work, loop=life.loop)
    life.run_due()
    life.world.run_until(life.world.now_s + within_s)
    return task.result()


@pytest.fixture
def world() -> World:
    return led_world()


def a_standby(world: World) -> Host:
    return next(host for host in world.members if host is not world.primary())


def test_it_starts_what_is_down_and_read_only(world: World) -> None:
    host = a_standby(world)
    life, service = hands_of(host)
    host.kill_service("a test")
    host.database.sealed = False
    done(life, service.start(GUARD))
    assert host.database.state is ServiceState.STANDBY
    assert host.database.sealed


def test_a_fence_leaves_nothing(world: World) -> None:
    host = a_standby(world)
    life, service = hands_of(host)
    done(life, service.fence(GUARD))
    assert host.database.state is ServiceState.DOWN


def test_a_standby_stops_receiving_and_follows_again(world: World) -> None:
    host = a_standby(world)
    leader = world.primary()
    assert leader is not None
    life, service = hands_of(host)
    done(life, service.stop_receiving(GUARD))
    assert host.database.upstream is None
    done(life, service.follow(leader.name, GUARD))
    assert host.database.receiving


def test_a_copy_takes_all_of_the_leaders_data(world: World) -> None:
    host = a_standby(world)
    leader = world.primary()
    assert leader is not None
    life, service = hands_of(host)
    host.database.log = [0, 77, 78]
    steps: list[str] = []

    async def note(step: str) -> None:
        steps.append(step)

    done(life, service.rejoin(leader.name, RejoinMode.COPY, replace(GUARD, step=note)))
    assert "swap" in steps
    assert host.database.is_prefix_of(leader.database)
    assert host.database.receiving


def test_what_does_not_answer_is_an_error(world: World) -> None:
    host = a_standby(world)
    life, service = hands_of(host)
    host.kill_service("a test")
    with pytest.raises(ActionError):
        done(life, service.follow("h1", GUARD))


def test_a_frozen_service_reads_as_hung(world: World) -> None:
    host = a_standby(world)
    life, service = hands_of(host)
    host.database.is_frozen = True
    view = done(life, service.read(0.5))
    assert getattr(view, "state", None) is ServiceState.HUNG


def test_what_the_run_draws_to_fail_fails(world: World) -> None:
    host = a_standby(world)
    life, service = hands_of(host)
    host.kill_service("a test")
    world.action_failures = 1.0
    with pytest.raises(ActionError, match="injected failure"):
        done(life, service.start(GUARD))
