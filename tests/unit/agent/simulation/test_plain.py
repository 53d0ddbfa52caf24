from __future__ import annotations

from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.decision.command import RejoinMode
from agent.decision.group import Durability
from agent.decision.view import ServiceState
from agent.simulation.host import Host
from agent.simulation.plain import EverywhereService
from agent.simulation.plan import base_spec
from agent.simulation.world import World
from tests.guards import GUARD
from tests.unit.agent.simulation.test_service import done, hands_of
from tests.unit.agent.simulation.worlds import led_world

SPEC = replace(base_spec(), engine="service", durability=Durability.ASYNC)


def service_world(*, everywhere: bool) -> World:
    return led_world(spec=SPEC, runs_everywhere=everywhere, has_kernel_layer=not everywhere)


def leader_of(world: World) -> Host:
    leader = world.primary()
    assert leader is not None
    return leader


def another(world: World) -> Host:
    return next(host for host in world.members if host is not leader_of(world))


def test_a_singleton_runs_on_the_leader_alone() -> None:
    world = service_world(everywhere=False)
    assert [host.database.is_running for host in world.members].count(True) == 1
    assert leader_of(world).database.probe() == (True, "the server accepts writes")
    assert another(world).database.probe() == (False, "it refuses connections")


def test_a_singleton_started_by_hand_gets_no_clients_and_is_ended() -> None:
    world = service_world(everywhere=False)
    host = another(world)
    host.start_service()
    assert (host.database.is_serving, host.serves_clients) == (True, False)
    world.run_until(world.now_s + 2)
    assert not host.database.is_running


def test_a_singleton_that_starts_can_be_killed_before_it_runs() -> None:
    world = service_world(everywhere=False)
    host = another(world)
    life, _ = hands_of(host)
    world.after(0.02, lambda: host.kill_service("a test"))
    with pytest.raises(ActionError, match="does not run"):
        done(life, world.parts.service(life).promote(None, (), GUARD))
    assert host.database.state is ServiceState.DOWN


def test_what_runs_everywhere_serves_where_the_address_is() -> None:
    world = service_world(everywhere=True)
    leader = leader_of(world)
    assert all(host.database.is_running for host in world.members)
    assert [host.name for host in world.members if host.serves_clients] == [leader.name]
    leader.vip.remove()
    assert not leader.serves_clients
    assert leader.database.seems_active is False


def test_a_fence_of_what_runs_everywhere_kills_nothing() -> None:
    world = service_world(everywhere=True)
    host = leader_of(world)
    life, _ = hands_of(host)
    done(life, world.parts.service(life).fence(GUARD))
    assert host.database.state is ServiceState.STANDBY


def test_a_mark_of_another_boot_is_none() -> None:
    world = service_world(everywhere=True)
    service = leader_of(world).database
    assert isinstance(service, EverywhereService)
    for boots, state in ((0, ServiceState.PRIMARY), (1, ServiceState.STANDBY)):
        service.kill()
        service.host.boot_number += boots
        service.start()
        assert service.state is state


def test_only_its_agent_can_tell_whether_it_leads() -> None:
    world = service_world(everywhere=True)
    host = leader_of(world)
    assert host.database.probe() == (True, "its agent says that it leads")
    assert another(world).database.probe() == (False, "its agent says that it does not lead")
    host.kill_agent(restart_s=None)
    assert host.database.probe() is None


def test_there_is_nothing_to_bring_back() -> None:
    world = service_world(everywhere=False)
    life, _ = hands_of(another(world))
    with pytest.raises(ActionError, match="without data"):
        done(life, world.parts.service(life).rejoin("h1", RejoinMode.COPY, GUARD))
