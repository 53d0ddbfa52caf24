from tests.simulator.network import MAX_RETRANSMIT_AGE_S
from tests.simulator.plan import NetworkConditions
from tests.simulator.world import World
from tests.unit.simulator.worlds import world_of


def send_messages(world: World, messages: int = 1) -> list[float]:
    """Send messages from h1 to h2, and return a list that receives their arrival times."""
    arrived: list[float] = []
    for _ in range(messages):
        world.network.send("h1", "h2", lambda: arrived.append(world.now_s))
    return arrived


def test_message_arrives_after_a_short_delay() -> None:
    world = world_of()
    arrived = send_messages(world)
    assert not arrived
    world.run_until(1.0)
    assert len(arrived) == 1
    assert 0 < arrived[0] < 0.01


def test_message_to_the_same_host_arrives_immediately() -> None:
    world = world_of()
    arrived: list[int] = []
    world.network.send("h1", "h1", lambda: arrived.append(1))
    assert arrived


def test_cut_applies_to_one_direction() -> None:
    network = world_of().network
    network.cut("h1", "h2")
    assert not network.can_send("h1", "h2")
    assert network.can_send("h2", "h1")
    assert not network.are_linked("h2", "h1")
    network.heal()
    assert network.are_linked("h1", "h2")


def test_message_sent_across_a_cut_is_lost_or_arrives_after_the_heal() -> None:
    world = world_of()
    world.network.cut("h1", "h2")
    arrived = send_messages(world, 200)
    world.run_until(2.0)
    assert not arrived
    world.network.heal()
    world.run_until(2.0 + MAX_RETRANSMIT_AGE_S)
    assert 0 < len(arrived) < 200
    assert min(arrived) > 2.0


def test_messages_are_lost_and_duplicated_at_the_configured_rates() -> None:
    world = world_of()
    world.network.conditions = NetworkConditions(loss=0.5, copies=0.0, slow=0.0)
    lossy = send_messages(world, 400)
    world.run_until(30.0)
    assert 250 < len(lossy) < 390  # most of the lost half is retransmitted
    world.network.conditions = NetworkConditions(loss=0.0, copies=0.5, slow=0.0)
    duplicated = send_messages(world, 400)
    world.run_until(60.0)
    assert 540 < len(duplicated) < 660


def test_messages_can_arrive_out_of_order() -> None:
    world = world_of()
    order: list[int] = []
    for number in range(50):
        world.network.send("h1", "h2", lambda number=number: order.append(number))
    world.run_until(1.0)
    assert sorted(order) == list(range(50))
    assert order != sorted(order)
