from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.simulation import run
from agent.simulation.consul import Interception
from agent.simulation.directed import schedule, stage
from agent.simulation.directed.stage import Scenario, Script
from agent.simulation.world import World

SEEN: list[tuple[float, str]] = []


def played(moves: object, until_s: float) -> World:
    SEEN.clear()
    plan = replace(schedule.default_plan()(1), faults_s=10.0)
    world = stage.start_script(plan, moves, 1)  # type: ignore[arg-type]
    with run.quiet():
        world.start()
        world.run_until(until_s)
    return world


def note(on: Scenario, what: str) -> None:
    SEEN.append((round(on.world.now_s, 2), what))


def test_links_are_cut_in_both_directions_and_joined_again() -> None:
    world = played(_nothing, 0.0)
    on = Scenario(world, world.rng)
    on.isolate(world.hosts["h1"])
    assert not world.network.can_send("h1", "c1")
    assert not world.network.can_send("h3", "h1")
    on.reconnect("h1", ["c1"])
    assert world.network.are_linked("h1", "c1")


def test_a_gate_meets_so_many_writes_and_no_more() -> None:
    def moves(on: Scenario) -> Script:
        yield from on.wait_until_stable()
        holder, _, _ = on.hosts_by_role()
        before = on.record
        on.intercept(
            lambda request: stage.writes_lease(request, holder), Interception(is_dropped=True), lambda: note(on, "dropped"), times=1
        )
        yield from on.wait_until(lambda: bool(SEEN))
        yield 0.5
        assert on.record == before
        yield from on.wait_for_renewal()
        assert on.record != before
        note(on, "the next one passed")

    played(moves, 12.0)
    assert [what for _, what in SEEN] == ["dropped", "the next one passed"]


def _nothing(_: Scenario) -> Iterator[float]:
    yield 1.0
