import pytest

from agent.coordination.coordinator import Committed
from agent.decision.transaction import Operation, Verb
from tests.simulator.consul import SESSION_TTL_S, ErrorResponse
from tests.simulator.plan import SessionEnd
from tests.simulator.world import World
from tests.unit.simulator.worlds import healthy_world, world_of

SET = (Operation(Verb.SET, "a", value=b"1"),)


def send_write(world: World, host: str = "h1") -> list[object]:
    """Send a write, and return a list that receives its response."""
    responses: list[object] = []
    world.consul.send(world.hosts[host], lambda: world.consul.store.run(SET), responses.append, is_write=True)
    return responses


def test_write_is_committed_and_acknowledged() -> None:
    world = world_of()
    responses = send_write(world)
    world.run_until(1.0)
    assert isinstance(responses[0], Committed)


def test_write_without_a_majority_fails_after_a_delay() -> None:
    world = world_of()
    world.consul.stopped_servers.update({"h2", "h3"})
    world.on_topology_change()
    assert world.consul.leader is None
    responses = send_write(world)
    world.run_until(5.0)
    assert not responses
    world.run_until(10.0)
    assert isinstance(responses[0], ErrorResponse)
    assert "a" not in world.consul.store.entries


def test_pending_request_is_committed_once_a_leader_is_elected() -> None:
    world = world_of()
    world.consul.stopped_servers.update({"h2", "h3"})
    world.on_topology_change()
    responses = send_write(world)
    world.run_until(2.0)
    world.consul.stopped_servers.clear()
    world.run_until(7.0)
    assert world.consul.leader is not None
    assert isinstance(responses[0], Committed)


def test_isolated_consul_leader_is_replaced() -> None:
    world = world_of()
    leader = world.consul.leader
    assert leader is not None
    for other in world.hosts:
        world.network.cut(leader, other)
    world.on_topology_change()
    world.run_until(10.0)
    assert world.consul.leader not in (None, leader)


def test_session_expires_between_one_and_two_ttls() -> None:
    world = world_of()
    sessions = [world.consul.open_session(f"s{number}") for number in range(20)]
    world.run_until(SESSION_TTL_S - 0.1)
    assert world.consul.store.sessions == set(sessions)
    world.run_until(SESSION_TTL_S * 1.5)
    assert 0 < len(world.consul.store.sessions) < 20
    world.run_until(SESSION_TTL_S * 2 + 0.1)
    assert not world.consul.store.sessions


@pytest.mark.parametrize("session_end", [SessionEnd.SUCCESSOR, SessionEnd.NOTHING])
def test_etcd_session_never_expires(session_end: SessionEnd) -> None:
    world = world_of(session_end=session_end)
    first, other, second = (world.consul.open_session(name) for name in ("h1", "h10", "h1"))
    world.run_until(SESSION_TTL_S * 3)
    assert world.consul.store.sessions == ({first, other, second} if session_end is SessionEnd.NOTHING else {other, second})


@pytest.mark.extended
def test_renewed_session_does_not_expire() -> None:
    world = healthy_world()
    sessions = set(world.consul.store.sessions)
    assert len(sessions) == 3
    world.run_until(world.now_s + 3 * SESSION_TTL_S)
    assert world.consul.store.sessions == sessions


def test_blocking_read_returns_on_the_next_change() -> None:
    world = world_of()
    responses: list[object] = []
    world.consul.wait(world.hosts["h2"], world.consul.store.index, 30.0, responses.append)
    world.run_until(1.0)
    assert not responses
    send_write(world)
    world.run_until(2.0)
    assert responses


@pytest.mark.parametrize("bumps_revision", [False, True])
def test_restoring_a_backup_reverts_later_writes(bumps_revision: bool) -> None:
    world = world_of(bumps_revision=bumps_revision)
    assert not world.consul.restore(), "there is no backup yet"
    world.consul_backups.append(world.consul.store.take_backup())
    send_write(world)
    world.run_until(1.0)
    index = world.consul.store.index
    assert world.consul.restore()
    assert world.consul.store.index > index if bumps_revision else world.consul.store.index < index
    assert "a" not in world.consul.store.entries
