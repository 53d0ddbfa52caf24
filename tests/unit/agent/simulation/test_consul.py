from __future__ import annotations

from agent.coordination.coordinator import Committed
from agent.decision.transaction import Operation, Verb
from agent.simulation.consul import SESSION_TTL_S, ErrorResponse
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import led_world, world_of

SET = (Operation(Verb.SET, "a", value=b"1"),)


def asked(world: World, host: str = "h1") -> list[object]:
    """Send a write, and return a list that receives its response."""
    answers: list[object] = []
    world.consul.send(world.hosts[host], lambda: world.consul.store.run(SET), answers.append, is_write=True)
    return answers


def test_a_write_commits_and_is_answered() -> None:
    world = world_of()
    answers = asked(world)
    world.run_until(1.0)
    assert isinstance(answers[0], Committed)


def test_without_a_majority_nobody_leads_and_who_asks_is_told_late() -> None:
    world = world_of()
    world.consul.stopped_servers.update({"h2", "h3"})
    world.on_topology_change()
    assert world.consul.leader is None
    answers = asked(world)
    world.run_until(5.0)
    assert not answers
    world.run_until(10.0)
    assert isinstance(answers[0], ErrorResponse)
    assert "a" not in world.consul.store.entries


def test_a_request_that_was_held_is_done_when_a_leader_is_there() -> None:
    world = world_of()
    world.consul.stopped_servers.update({"h2", "h3"})
    world.on_topology_change()
    answers = asked(world)
    world.run_until(2.0)
    world.consul.stopped_servers.clear()
    world.run_until(7.0)
    assert world.consul.leader is not None
    assert isinstance(answers[0], Committed)


def test_a_leader_who_is_cut_off_leads_no_more() -> None:
    world = world_of()
    leader = world.consul.leader
    assert leader is not None
    for other in world.hosts:
        world.network.cut(leader, other)
    world.on_topology_change()
    world.run_until(10.0)
    assert world.consul.leader not in (None, leader)


def test_a_session_lives_once_to_twice_its_ttl() -> None:
    world = world_of()
    sessions = [world.consul.open_session(f"s{number}") for number in range(20)]
    world.run_until(SESSION_TTL_S - 0.1)
    assert world.consul.store.sessions == set(sessions)
    world.run_until(SESSION_TTL_S * 1.5)
    assert 0 < len(world.consul.store.sessions) < 20
    world.run_until(SESSION_TTL_S * 2 + 0.1)
    assert not world.consul.store.sessions


def test_one_that_is_renewed_lives_on() -> None:
    world = led_world()
    sessions = set(world.consul.store.sessions)
    assert len(sessions) == 3
    world.run_until(world.now_s + 3 * SESSION_TTL_S)
    assert world.consul.store.sessions == sessions


def test_a_blocking_read_is_answered_by_the_next_change() -> None:
    world = world_of()
    told: list[object] = []
    world.consul.wait(world.hosts["h2"], world.consul.store.index, 30.0, told.append)
    world.run_until(1.0)
    assert not told
    asked(world)
    world.run_until(2.0)
    assert told


def test_an_old_image_brings_back_what_was() -> None:
    world = world_of()
    assert not world.consul.restore(), "there is no backup yet"
    world.consul_backups.append(world.consul.store.take_backup())
    asked(world)
    world.run_until(1.0)
    assert world.consul.restore()
    assert "a" not in world.consul.store.entries
