from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from agent.simulation import run
from agent.simulation.consul import Fate
from agent.simulation.directed import schedule, stage
from agent.simulation.directed.stage import Moves, Stage
from agent.simulation.world import World

SEEN: list[tuple[float, str]] = []


def played(moves: object, until_s: float) -> World:
    SEEN.clear()
    plan = replace(schedule.usual()(1), faults_s=10.0)
    world = stage.play(plan, moves, 1)  # type: ignore[arg-type]
    with run.quiet():
        world.begin()
        world.run_until(until_s)
    return world


def note(on: Stage, what: str) -> None:
    SEEN.append((round(on.world.now_s, 2), what))


def test_links_are_cut_in_both_directions_and_joined_again() -> None:
    world = played(_nothing, 0.0)
    on = Stage(world, world.rng)
    on.isolate(world.hosts["h1"])
    assert not world.network.passes("h1", "c1")
    assert not world.network.passes("h3", "h1")
    on.join("h1", ["c1"])
    assert world.network.are_linked("h1", "c1")


def test_a_gate_meets_so_many_writes_and_no_more() -> None:
    def moves(on: Stage) -> Moves:
        yield from on.led()
        holder, _, _ = on.cast()
        before = on.record
        on.gate(lambda request: stage.writes_lease(request, holder), Fate(is_dropped=True), lambda: note(on, "dropped"), times=1)
        yield from on.until(lambda: bool(SEEN))
        yield 0.5
        assert on.record == before
        yield from on.renewed()
        assert on.record != before
        note(on, "the next one passed")

    played(moves, 12.0)
    assert [what for _, what in SEEN] == ["dropped", "the next one passed"]


def _nothing(_: Stage) -> Iterator[float]:
    yield 1.0
