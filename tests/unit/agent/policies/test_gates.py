from __future__ import annotations

from itertools import combinations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.policies.gates import (
    Component,
    ComponentHealth,
    GateDecision,
    GateSpec,
    GateState,
    Requirement,
    combine,
    component_health,
    components_of,
    decide_gate,
    majority,
)
from agent.toolkit.instant import NANOSECONDS, Instant

NOW = Instant(1000 * NANOSECONDS, 1000 * NANOSECONDS)
HOLD_S = 60.0
EAST = Component("east", ("n1",))
WEST = Component("west", ("n1",))
POOL = Component("east/pool", ("n1",))
WELL = ComponentHealth(is_healthy=True, duration_s=500)
DOWN = ComponentHealth(is_healthy=False, duration_s=7)
DARK = ComponentHealth(None, 3)

standings = st.builds(ComponentHealth, st.sampled_from([True, False, None]), st.integers(0, 1000).map(float))
leaves = st.builds(Component, st.sampled_from(["a", "b", "c", "d"]), st.just(("n1", "n2", "n3")))
trees = st.recursive(
    leaves,
    lambda inner: st.lists(inner, min_size=1, max_size=4).flatmap(
        lambda of: st.builds(Requirement, st.integers(1, len(of)), st.just(tuple(of)))
    ),
    max_leaves=8,
)
words = st.fixed_dictionaries({name: st.dictionaries(st.sampled_from(["n1", "n2", "n3"]), standings) for name in "abcd"})


def well_for(seconds: float) -> ComponentHealth:
    return ComponentHealth(is_healthy=True, duration_s=seconds)


def gate(*of: Component | Requirement, at_least: int | None = None) -> GateSpec:
    return GateSpec("ha", Requirement(at_least or len(of), of), HOLD_S)


def said(**by_check: ComponentHealth) -> dict[str, dict[str, ComponentHealth]]:
    return {name.replace("_", "/"): {"n1": standing} for name, standing in by_check.items()}


# ---------------------------------------------------------------------------------------------------- k of n


@given(st.lists(standings, min_size=1, max_size=6), st.data())
def test_so_many_are_well_or_can_be_or_cannot(of: list[ComponentHealth], data: st.DataObject) -> None:
    """Each unknown component may be healthy or not. The result is certain only if it is the same in all these cases."""
    at_least = data.draw(st.integers(1, len(of)))
    sure = sum(each.is_healthy is True for each in of)
    hidden = sum(each.is_healthy is None for each in of)
    worlds = {sure + more >= at_least for more in range(hidden + 1)}
    assert combine(at_least, of).is_healthy is (worlds.pop() if len(worlds) == 1 else None)


@given(st.lists(standings, min_size=1, max_size=5), st.data())
def test_it_was_so_for_as_long_as_it_says(of: list[ComponentHealth], data: st.DataObject) -> None:
    at_least = data.draw(st.integers(1, len(of)))
    whole = combine(at_least, of)
    if whole.is_healthy:
        assert any(all(each.is_healthy and each.duration_s >= whole.duration_s for each in some) for some in combinations(of, at_least))
    else:
        assert sum(not each.is_healthy and each.duration_s >= whole.duration_s for each in of) > len(of) - at_least


@pytest.mark.parametrize(("nodes", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_more_than_half_of_the_nodes_have_to_agree(nodes: int, needed: int) -> None:
    assert majority(nodes) == needed
    names = tuple(f"n{number}" for number in range(nodes))
    check = Component("east", names)
    assert component_health(check, {"east": dict.fromkeys(names[:needed], WELL)}).is_healthy is True
    assert component_health(check, {"east": dict.fromkeys(names[: needed - 1], WELL)}).is_healthy is None, "the others have not reported"
    assert component_health(check, {"east": dict.fromkeys(names[: nodes - needed + 1], DOWN)}).is_healthy is False
    assert component_health(check, {"east": {"stranger": WELL}}).is_healthy is None, "a node that does not run the check does not count"


# ---------------------------------------------------------------------------------------------------- gates


@given(trees, words, st.floats(0, 2000), st.booleans())
def test_a_gate_is_open_only_when_its_needs_were_well_for_the_hold(
    tree: Component | Requirement, by_check: dict[str, dict[str, ComponentHealth]], hold_s: float, remembers: bool
) -> None:
    spec = GateSpec("ha", Requirement(1, (tree,)), hold_s)
    before = decide_gate(spec, by_check, None, NOW.after(-5)) if remembers else None
    after = decide_gate(spec, by_check, before, NOW)
    blocked = {name: after.components[name].is_healthy for name in after.blocking}
    assert True not in blocked.values()
    assert (after.healthy_since is None) == bool(blocked)
    if blocked:
        mended = by_check | {name: dict.fromkeys(("n1", "n2", "n3"), well_for(hold_s + 1)) for name in blocked}
        assert decide_gate(spec, mended, None, NOW).healthy_since is not None, "fixing the blocking checks is enough"
        assert after.state is not GateState.OPEN
    if after.state is GateState.OPEN:
        assert any(each.is_healthy for each in after.components.values())
        assert after.opens_in_s is None


@given(trees, words, st.sampled_from("abcd"))
def test_what_is_unknown_never_opens_a_gate(
    tree: Component | Requirement, by_check: dict[str, dict[str, ComponentHealth]], name: str
) -> None:
    """A gate that is open with an unknown check is also open if that check is down."""
    spec = GateSpec("ha", Requirement(1, (tree,)), 1.0)
    dark, down = (by_check | {name: dict.fromkeys(("n1", "n2", "n3"), standing)} for standing in (DARK, DOWN))
    assert (decide_gate(spec, dark, None, NOW).state is GateState.OPEN) == (decide_gate(spec, down, None, NOW).state is GateState.OPEN)


@pytest.mark.parametrize(
    ("spec", "words", "state", "blocking"),
    [
        (gate(EAST, WEST), said(east=WELL, west=WELL), GateState.OPEN, ()),
        (gate(EAST, WEST), said(east=WELL, west=DOWN), GateState.CLOSED, ("west",)),
        (gate(EAST, WEST), said(east=WELL, west=DARK), GateState.UNKNOWN, ("west",)),
        (gate(EAST, WEST), said(east=DOWN), GateState.CLOSED, ("east", "west")),
        (gate(EAST, WEST, at_least=1), said(east=DOWN, west=WELL), GateState.OPEN, ()),
        (gate(EAST, WEST, POOL, at_least=2), said(east=WELL, west=DARK, east_pool=DOWN), GateState.UNKNOWN, ("west", "east/pool")),
        (gate(Requirement(1, (Requirement(2, (EAST, POOL)), WEST))), said(east=WELL, east_pool=DOWN, west=WELL), GateState.OPEN, ()),
        (gate(EAST, Requirement(1, (POOL, WEST))), said(east=DOWN, east_pool=DOWN, west=WELL), GateState.CLOSED, ("east",)),
    ],
)
def test_what_blocks_is_named(
    spec: GateSpec, words: dict[str, dict[str, ComponentHealth]], state: GateState, blocking: tuple[str, ...]
) -> None:
    decision = decide_gate(spec, words, None, NOW)
    assert (decision.state, decision.blocking) == (state, blocking)


def test_it_opens_after_the_hold_and_closes_at_once() -> None:
    spec = gate(EAST)
    decision = None
    seen = []
    for second, standing in [(0, DOWN), (10, well_for(0)), (69, well_for(59)), (70, well_for(60)), (71, DOWN)]:
        decision = decide_gate(spec, said(east=standing), decision, NOW.after(second))
        seen.append((decision.state, decision.opens_in_s, decision.since))
    closed_since = NOW.after(-7)
    assert seen == [
        (GateState.CLOSED, None, closed_since),
        (GateState.CLOSED, 60, closed_since),
        (GateState.CLOSED, 1, closed_since),
        (GateState.OPEN, None, NOW.after(70)),
        (GateState.CLOSED, None, NOW.after(71)),
    ]


def test_agents_that_restart_one_after_the_other_do_not_close_it() -> None:
    """A restarted agent counts the healthy time from zero. A node that has seen a healthy majority throughout remembers that."""
    spec = gate(Component("east", ("n1", "n2", "n3")))
    before: GateDecision | None = None
    for restarted in ("n2", "n3"):
        by_node = {node: well_for(1 if node == restarted else 900) for node in ("n1", "n2", "n3")}
        before = decide_gate(spec, {"east": by_node}, before, NOW)
        assert before.state is GateState.OPEN
    both = {"n1": WELL, "n2": well_for(9), "n3": well_for(1)}
    assert decide_gate(spec, {"east": both}, before, NOW).state is GateState.OPEN
    assert decide_gate(spec, {"east": both}, None, NOW).state is GateState.CLOSED, "a node without an earlier decision cannot know that"


def test_each_component_counts_once() -> None:
    assert components_of(Requirement(2, (EAST, Requirement(1, (WEST, EAST, Requirement(1, (POOL,))))))) == (EAST, WEST, POOL)
