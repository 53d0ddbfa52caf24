from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.simulator import run
from tests.simulator.consul import Interception
from tests.simulator.directed import scenario as stage
from tests.simulator.directed import schedule
from tests.simulator.directed.scenario import Scenario, Script
from tests.simulator.world import World

pytestmark = pytest.mark.extended

RECORDED: list[tuple[float, str]] = []


def run_script(script: object, until_s: float) -> World:
    RECORDED.clear()
    plan = replace(schedule.default_plan()(1), faults_s=10.0)
    world = stage.start_script(plan, script, 1)  # type: ignore[arg-type]
    with run.quiet():
        world.start()
        world.run_until(until_s)
    return world


def record(scenario: Scenario, label: str) -> None:
    RECORDED.append((round(scenario.world.now_s, 2), label))


def test_isolate_cuts_links_in_both_directions_and_reconnect_restores_them() -> None:
    world = run_script(_idle_script, 0.0)
    scenario = Scenario(world, world.rng)
    scenario.isolate(world.hosts["h1"])
    assert not world.network.can_send("h1", "c1")
    assert not world.network.can_send("h3", "h1")
    scenario.reconnect("h1", ["c1"])
    assert world.network.are_linked("h1", "c1")


def test_interception_applies_only_to_the_given_number_of_writes() -> None:
    def script(scenario: Scenario) -> Script:
        yield from scenario.wait_until_stable()
        holder, _, _ = scenario.hosts_by_role()
        before = scenario.record
        scenario.intercept(
            lambda request: stage.writes_lease(request, holder), Interception(is_dropped=True), lambda: record(scenario, "dropped"), times=1
        )
        yield from scenario.wait_until(lambda: bool(RECORDED))
        yield 0.5
        assert scenario.record == before
        yield from scenario.wait_for_renewal()
        assert scenario.record != before
        record(scenario, "the next one passed")

    run_script(script, 12.0)
    assert [label for _, label in RECORDED] == ["dropped", "the next one passed"]


def _idle_script(_: Scenario) -> Iterator[float]:
    yield 1.0
