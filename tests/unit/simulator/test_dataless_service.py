from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.decision.command import RejoinMode
from agent.decision.group import Durability
from agent.decision.view import ServiceState
from tests.guards import GUARD
from tests.simulator.dataless_service import EverywhereService
from tests.simulator.host import Host
from tests.simulator.plan import base_spec
from tests.simulator.world import World
from tests.unit.simulator.test_service import replace_agent, run_to_completion
from tests.unit.simulator.worlds import healthy_world

pytestmark = pytest.mark.extended

SPEC = replace(base_spec(), engine="service", durability=Durability.ASYNC)


def service_world(*, everywhere: bool) -> World:
    return healthy_world(spec=SPEC, runs_everywhere=everywhere, has_kernel_layer=not everywhere)


def leader_of(world: World) -> Host:
    leader = world.primary()
    assert leader is not None
    return leader


def non_leader(world: World) -> Host:
    return next(host for host in world.members if host is not leader_of(world))


def test_singleton_runs_only_on_the_leader() -> None:
    world = service_world(everywhere=False)
    assert [host.database.is_running for host in world.members].count(True) == 1
    assert leader_of(world).database.probe() == (True, "the server accepts writes")
    assert non_leader(world).database.probe() == (False, "it refuses connections")


def test_manually_started_singleton_gets_no_clients_and_is_stopped() -> None:
    world = service_world(everywhere=False)
    host = non_leader(world)
    host.start_service()
    assert (host.database.is_serving, host.serves_clients) == (True, False)
    world.run_until(world.now_s + 2)
    assert not host.database.is_running


def test_singleton_can_be_killed_while_it_starts() -> None:
    world = service_world(everywhere=False)
    host = non_leader(world)
    agent, _ = replace_agent(host)
    world.after(0.02, lambda: host.kill_service("a test"))
    with pytest.raises(ActionError, match="does not run"):
        run_to_completion(agent, agent.tools.service.promote(None, (), GUARD))
    assert host.database.state is ServiceState.DOWN


def test_service_that_runs_everywhere_serves_clients_only_where_the_vip_is() -> None:
    world = service_world(everywhere=True)
    leader = leader_of(world)
    assert all(host.database.is_running for host in world.members)
    assert [host.name for host in world.members if host.serves_clients] == [leader.name]
    leader.vip.remove()
    assert not leader.serves_clients
    assert leader.database.seems_active is False


def test_fencing_does_not_kill_a_service_that_runs_everywhere() -> None:
    world = service_world(everywhere=True)
    host = leader_of(world)
    agent, _ = replace_agent(host)
    run_to_completion(agent, agent.tools.service.fence(GUARD))
    assert host.database.state is ServiceState.STANDBY


def test_leader_marker_from_another_boot_is_ignored() -> None:
    world = service_world(everywhere=True)
    service = leader_of(world).database
    assert isinstance(service, EverywhereService)
    for reboots, state in ((0, ServiceState.PRIMARY), (1, ServiceState.STANDBY)):
        service.kill()
        service.host.boot_number += reboots
        service.start()
        assert service.state is state


def test_service_that_runs_everywhere_can_be_probed_only_through_its_agent() -> None:
    world = service_world(everywhere=True)
    host = leader_of(world)
    assert host.database.probe() == (True, "its agent says that it leads")
    assert non_leader(world).database.probe() == (False, "its agent says that it does not lead")
    host.kill_agent(restart_s=None)
    assert host.database.probe() is None


def test_stateless_service_cannot_be_reinitialised() -> None:
    world = service_world(everywhere=False)
    agent, _ = replace_agent(non_leader(world))
    with pytest.raises(ActionError, match="without data"):
        run_to_completion(agent, agent.tools.service.rejoin("h1", RejoinMode.COPY, GUARD))
