from __future__ import annotations

from agent.simulation.network import MAX_RETRANSMIT_AGE_S, NetworkConditions
from agent.simulation.world import World
from tests.unit.agent.simulation.worlds import world_of


def sent(world: World, messages: int = 1) -> list[float]:
    """Send messages from h1 to h2, and return a list that receives their arrival times."""
    arrived: list[float] = []
    for _ in range(messages):
        world.network.send("h1", "h2", lambda: arrived.append(world.now_s))
    return arrived


def test_a_message_takes_its_time() -> None:
    world = world_of()
    arrived = sent(world)
    assert not arrived
    world.run_until(1.0)
    assert len(arrived) == 1
    assert 0 < arrived[0] < 0.01


def test_at_home_it_takes_none() -> None:
    world = world_of()
    arrived: list[int] = []
    world.network.send("h1", "h1", lambda: arrived.append(1))
    assert arrived


def test_a_cut_has_a_direction() -> None:
    network = world_of().network
    network.cut("h1", "h2")
    assert not network.can_send("h1", "h2")
    assert network.can_send("h2", "h1")
    assert not network.are_linked("h2", "h1")
    network.heal()
    assert network.are_linked("h1", "h2")


def test_what_meets_a_cut_is_lost_or_comes_long_after() -> None:
    world = world_of()
    world.network.cut("h1", "h2")
    arrived = sent(world, 200)
    world.run_until(2.0)
    assert not arrived
    world.network.heal()
    world.run_until(2.0 + MAX_RETRANSMIT_AGE_S)
    assert 0 < len(arrived) < 200
    assert min(arrived) > 2.0


def test_losses_and_copies_are_shares() -> None:
    world = world_of()
    world.network.conditions = NetworkConditions(loss=0.5, copies=0.0, slow=0.0)
    lossy = sent(world, 400)
    world.run_until(30.0)
    assert 250 < len(lossy) < 390  # most of the lost half is retransmitted
    world.network.conditions = NetworkConditions(loss=0.0, copies=0.5, slow=0.0)
    doubled = sent(world, 400)
    world.run_until(60.0)
    assert 540 < len(doubled) < 660


def test_messages_overtake_each_other() -> None:
    world = world_of()
    order: list[int] = []
    for number in range(50):
        world.network.send("h1", "h2", lambda number=number: order.append(number))
    world.run_until(1.0)
    assert sorted(order) == list(range(50))
    assert order != sorted(order)
