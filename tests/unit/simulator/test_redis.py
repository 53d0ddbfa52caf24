from dataclasses import replace

import pytest

from actions.base import ActionError
from agent.decision.group import Durability
from agent.decision.lease import Position
from agent.decision.view import ServiceState
from tests.guards import GUARD
from tests.simulator.host import Host
from tests.simulator.plan import base_spec
from tests.simulator.redis import RedisServer
from tests.simulator.scheduler import InvariantViolation
from tests.simulator.world import World
from tests.unit.simulator.test_service import replace_agent, run_to_completion
from tests.unit.simulator.worlds import healthy_world

SPEC = replace(base_spec(), engine="redis", durability=Durability.ASYNC)


def redis_world(saves_every_s: float | None = None, *, appends: bool = False) -> World:
    return healthy_world(spec=SPEC, saves_every_s=saves_every_s, appends=appends)


def server_of(host: Host | None) -> RedisServer:
    assert host is not None
    assert isinstance(host.database, RedisServer)
    return host.database


def any_replica(world: World) -> Host:
    return next(host for host in world.members if host is not world.primary())


def test_a_write_is_acknowledged_before_any_replica_has_it() -> None:
    world = redis_world()
    leader = server_of(world.primary())
    for host in world.members:
        host.database.is_frozen = host.database is not leader
    world.run_until(world.now_s + 1)
    assert leader.acknowledged_lsn == leader.lsn > server_of(any_replica(world)).lsn


@pytest.mark.extended
def test_restart_loses_unsaved_writes_and_keeps_the_replication_id_only_with_a_snapshot() -> None:
    for saves_every_s in (None, 2.0):
        world = redis_world(saves_every_s)
        world.run_until(world.now_s + 2.5)
        server = server_of(world.primary())
        before = server.lsn
        replication_id = server.replication_id
        server.kill()
        server.start()
        assert server.state is ServiceState.STANDBY, "its configuration file always starts it as a replica"
        assert (server.position == Position(0, 0)) is (saves_every_s is None)
        assert server.lsn < before
        assert (server.replication_id == replication_id) is (saves_every_s is not None)


@pytest.mark.extended
def test_append_only_file_keeps_the_writes_but_not_the_replication_id() -> None:
    world = redis_world(appends=True)
    world.run_until(world.now_s + 3.5)
    server = server_of(world.primary())
    before = server.position
    recorded = server.recorded_positions[-1]
    server.kill()
    server.start()
    assert (server.timeline, server.lsn, server.recorded_position) == (0, before.lsn, recorded)
    assert before.lsn - recorded.lsn <= 15, "the recorded position is at most a second old"
    server.lose_power()
    server.log = server.log[: recorded.lsn - 1]
    assert server.recorded_position == server.recorded_positions[-2], "an older record applies to a truncated file"
    server.is_unloadable = True
    server.start()
    assert (server.state, server.recorded_position) == (ServiceState.DOWN, None)


def test_clean_shutdown_saves_all_writes_if_saving_is_enabled() -> None:
    world = redis_world(10.0)
    server = server_of(world.primary())
    before = server.lsn
    server.shut_down()
    server.kill()
    assert server.lsn == before


@pytest.mark.extended
def test_partial_resync_is_accepted_only_with_the_same_history() -> None:
    world = redis_world()
    leader = server_of(world.primary())
    replica = server_of(any_replica(world))
    replica.receive_from(leader)
    assert leader.accepts_standby(replica)
    replica.end_promotion(9, is_requester_running=True)
    assert replica.accepts_standby(leader), "a promoted replica continues the same history"
    leader.log.append(10**6)
    assert not replica.accepts_standby(leader), "later writes on the old primary diverge"


@pytest.mark.extended
def test_leader_that_restarts_empty_and_wipes_its_replicas_is_a_violation() -> None:
    world = redis_world()
    host = world.primary()
    assert host is not None
    server = server_of(host)
    server.kill()
    server.state = ServiceState.PRIMARY
    with pytest.raises(InvariantViolation, match="came back empty"):
        world.run_until(world.now_s + 5)
    assert world.first_violation is not None
    assert world.first_violation.name == "no-acknowledged-loss"


@pytest.mark.extended
def test_role_of_a_process_that_the_agent_did_not_record_is_unknown() -> None:
    world = redis_world()
    replica = server_of(any_replica(world))
    assert (server_of(world.primary()).seems_active, replica.seems_active) == (True, False)
    replica.kill()
    assert replica.seems_active is False
    replica.start()
    assert replica.seems_active is None


@pytest.mark.extended
def test_promoting_a_replicating_server_and_setting_sync_standbys_are_both_refused() -> None:
    world = redis_world()
    host = any_replica(world)
    agent, _ = replace_agent(host)
    service = agent.tools.service
    with pytest.raises(ActionError, match="still replicating"):
        run_to_completion(agent, service.promote(None, (), GUARD))
    run_to_completion(agent, service.stop_receiving(GUARD))
    assert host.database.upstream is None
    with pytest.raises(ActionError, match="before any replica"):
        run_to_completion(agent, service.set_sync_names(("h1",), GUARD))
