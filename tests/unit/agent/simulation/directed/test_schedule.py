from __future__ import annotations

from agent.decision.group import FenceLayer, OnCrash
from agent.decision.lease import Terms
from agent.simulation.directed import schedule
from agent.simulation.directed.schedule import SLOW_HOLDER, TWO_VOTERS, WITH_WITNESS
from tests.unit.agent.simulation.worlds import led_world


def test_a_world_of_a_schedule_is_calm_and_has_consul_apart() -> None:
    plan = schedule.usual()(3)
    assert (plan.faults, plan.weather, plan.consul_apart, plan.action_failures) == ((), schedule.CALM, True, 0.0)
    assert FenceLayer.WATCHDOG in plan.spec.required_fences
    assert not plan.has_kernel_layer


def test_a_seed_draws_its_clocks_within_what_is_allowed() -> None:
    first = schedule.usual()(1)
    second = schedule.usual()(2)
    assert first.rates != second.rates
    assert all(0.99 <= rate <= 1.01 for rates in first.rates.values() for rate in rates)


def test_changes_and_terms_are_taken() -> None:
    assert schedule.usual(on_crash=OnCrash.RESTART)(1).spec.on_crash is OnCrash.RESTART
    plan = schedule.with_terms(80.0, 0.5, 100.0, SLOW_HOLDER)(1)
    assert (plan.spec.terms, plan.slow_fences, plan.rates["h1"]) == (Terms(80.0, 0.5), True, (0.99, 0.99))


def test_a_host_takes_another_configuration_with_or_without_an_agent() -> None:
    world = led_world(spec=WITH_WITNESS)
    world.hosts["h2"].kill_agent(restart_s=None)
    for name in ("h1", "h2"):
        schedule.configure(world, name, TWO_VOTERS)
    world.run_until(world.now_s + 2.0)
    assert world.hosts["h1"].life is not None
    assert world.hosts["h1"].life.knowledge.group is TWO_VOTERS
    assert world.hosts["h2"].spec is TWO_VOTERS
