from __future__ import annotations

import pytest

from agent.simulation import world as worlds
from agent.simulation.invariants import InvariantViolation
from agent.simulation.world import TraceLine, World
from tests.unit.agent.simulation.worlds import fault, led_world, plan_of, world_of


def test_a_group_comes_up_by_itself_and_stays_well() -> None:
    world = led_world()
    leader = world.primary()
    world.run_until(world.now_s + 20.0)
    assert world.is_healthy()
    assert world.primary() is leader


def test_a_crash_is_mended_and_the_ending_says_how() -> None:
    ending = worlds.simulate(plan_of(fault("crash_service"), faults_s=8.0), keeps_trace=True)
    assert (ending.violation, ending.needs_operator) == (None, False)
    assert (ending.promotions, ending.takeovers) == (2, 1)
    assert ending.healed_s is not None
    told = [line.event for line in ending.trace]
    assert told.index("FAULT crash_service") < told.index("lease.taken") < len(told) - told[::-1].index("service.promoted")


def test_events_happen_in_the_order_of_their_times_and_then_as_they_were_asked_for() -> None:
    world = world_of()
    order = []
    for name, at_s in (("b", 2.0), ("a", 1.0), ("c", 2.0)):
        world.at(at_s, lambda name=name: order.append(name))
    world.run_until(1.5)
    assert (order, world.now_s) == (["a"], 1.5)
    world.run_until(3.0)
    assert order == ["a", "b", "c"]


def test_a_role_is_a_host() -> None:
    world = led_world()
    leader = world.primary()
    assert world.resolve_target("leader", 0.0) is leader
    assert world.resolve_target("h3", 0.0) is world.hosts["h3"]
    others = {world.resolve_target("other", pick).name for pick in (0.0, 0.99)}
    assert len(others) == 2
    assert leader is not None
    assert leader.name not in others


def test_a_world_that_does_not_come_to_rest_is_said(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(worlds, "MAX_EVENTS", 10)
    world = world_of()

    def again() -> None:
        world.after(0.0, again)

    again()
    with pytest.raises(InvariantViolation):
        world.run_until(1.0)


def test_an_agent_dies_at_the_step_that_was_armed() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    life = leader.agent
    world.kill_at_step = (leader.name, 2)
    world.before_step(leader, "Renew", "one")
    assert leader.agent is life
    world.before_step(leader, "Renew", "two")
    assert leader.agent is None
    assert world.kill_at_step is None


def test_where_everybody_stands_in_a_few_words() -> None:
    world = led_world()
    leader = world.primary()
    assert leader is not None
    assert f"{leader.name} primary leading" in world.summary()
    assert world.situation_of(leader.name) == "leading"


def test_a_line_reads_from_left_to_right() -> None:
    assert str(TraceLine(1.5, "h1", "service.down", "it crashed")) == "   1.500 h1   service.down           it crashed"


def test_no_trace_is_kept_unless_it_is_asked_for() -> None:
    world = World(plan_of())
    world.log_event("h1", "is x", "y")
    assert not world.trace
