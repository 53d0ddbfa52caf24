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
HEALTHY = ComponentHealth(is_healthy=True, duration_s=500)
DOWN = ComponentHealth(is_healthy=False, duration_s=7)
UNKNOWN = ComponentHealth(None, 3)

health_states = st.builds(ComponentHealth, st.sampled_from([True, False, None]), st.integers(0, 1000).map(float))
leaves = st.builds(Component, st.sampled_from(["a", "b", "c", "d"]), st.just(("n1", "n2", "n3")))
trees = st.recursive(
    leaves,
    lambda inner: st.lists(inner, min_size=1, max_size=4).flatmap(
        lambda parts: st.builds(Requirement, st.integers(1, len(parts)), st.just(tuple(parts)))
    ),
    max_leaves=8,
)
health_reports = st.fixed_dictionaries({name: st.dictionaries(st.sampled_from(["n1", "n2", "n3"]), health_states) for name in "abcd"})


def healthy_for(seconds: float) -> ComponentHealth:
    return ComponentHealth(is_healthy=True, duration_s=seconds)


def gate(*parts: Component | Requirement, at_least: int | None = None) -> GateSpec:
    return GateSpec("ha", Requirement(at_least or len(parts), parts), HOLD_S)


def reports(**by_check: ComponentHealth) -> dict[str, dict[str, ComponentHealth]]:
    return {name.replace("_", "/"): {"n1": health} for name, health in by_check.items()}


# ---------------------------------------------------------------------------------------------------- k of n


@given(st.lists(health_states, min_size=1, max_size=6), st.data())
def test_at_least_k_of_n_requirement_is_unknown_only_if_unknown_components_could_change_it(
    parts: list[ComponentHealth], data: st.DataObject
) -> None:
    """Each unknown component may be healthy or not. The result is certain only if it is the same in all these cases."""
    at_least = data.draw(st.integers(1, len(parts)))
    healthy_count = sum(part.is_healthy is True for part in parts)
    unknown_count = sum(part.is_healthy is None for part in parts)
    possible_results = {healthy_count + extra >= at_least for extra in range(unknown_count + 1)}
    assert combine(at_least, parts).is_healthy is (possible_results.pop() if len(possible_results) == 1 else None)


@given(st.lists(health_states, min_size=1, max_size=5), st.data())
def test_combined_health_duration_is_no_longer_than_that_of_the_deciding_components(
    parts: list[ComponentHealth], data: st.DataObject
) -> None:
    at_least = data.draw(st.integers(1, len(parts)))
    combined = combine(at_least, parts)
    if combined.is_healthy:
        assert any(
            all(part.is_healthy and part.duration_s >= combined.duration_s for part in subset) for subset in combinations(parts, at_least)
        )
    else:
        assert sum(not part.is_healthy and part.duration_s >= combined.duration_s for part in parts) > len(parts) - at_least


@pytest.mark.parametrize(("nodes", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_component_health_needs_agreement_from_a_majority_of_its_nodes(nodes: int, needed: int) -> None:
    assert majority(nodes) == needed
    names = tuple(f"n{number}" for number in range(nodes))
    check = Component("east", names)
    assert component_health(check, {"east": dict.fromkeys(names[:needed], HEALTHY)}).is_healthy is True
    assert component_health(check, {"east": dict.fromkeys(names[: needed - 1], HEALTHY)}).is_healthy is None, "the others have not reported"
    assert component_health(check, {"east": dict.fromkeys(names[: nodes - needed + 1], DOWN)}).is_healthy is False
    assert component_health(check, {"east": {"stranger": HEALTHY}}).is_healthy is None, "a node that does not run the check does not count"


# ---------------------------------------------------------------------------------------------------- gates


@given(trees, health_reports, st.floats(0, 2000), st.booleans())
def test_gate_is_open_only_if_its_requirements_were_healthy_for_the_hold_time(
    tree: Component | Requirement, by_check: dict[str, dict[str, ComponentHealth]], hold_s: float, has_previous: bool
) -> None:
    spec = GateSpec("ha", Requirement(1, (tree,)), hold_s)
    before = decide_gate(spec, by_check, None, NOW.after(-5)) if has_previous else None
    after = decide_gate(spec, by_check, before, NOW)
    blocked = {name: after.components[name].is_healthy for name in after.blocking}
    assert True not in blocked.values()
    assert (after.healthy_since is None) == bool(blocked)
    if blocked:
        recovered = by_check | {name: dict.fromkeys(("n1", "n2", "n3"), healthy_for(hold_s + 1)) for name in blocked}
        assert decide_gate(spec, recovered, None, NOW).healthy_since is not None, "fixing the blocking checks is enough"
        assert after.state is not GateState.OPEN
    if after.state is GateState.OPEN:
        assert any(part.is_healthy for part in after.components.values())
        assert after.opens_in_s is None


@given(trees, health_reports, st.sampled_from("abcd"))
def test_unknown_check_never_opens_a_gate(
    tree: Component | Requirement, by_check: dict[str, dict[str, ComponentHealth]], name: str
) -> None:
    """A gate that is open with an unknown check is also open if that check is down."""
    spec = GateSpec("ha", Requirement(1, (tree,)), 1.0)
    with_unknown, with_down = (by_check | {name: dict.fromkeys(("n1", "n2", "n3"), health)} for health in (UNKNOWN, DOWN))
    assert (decide_gate(spec, with_unknown, None, NOW).state is GateState.OPEN) == (
        decide_gate(spec, with_down, None, NOW).state is GateState.OPEN
    )


@pytest.mark.parametrize(
    ("spec", "by_check", "state", "blocking"),
    [
        (gate(EAST, WEST), reports(east=HEALTHY, west=HEALTHY), GateState.OPEN, ()),
        (gate(EAST, WEST), reports(east=HEALTHY, west=DOWN), GateState.CLOSED, ("west",)),
        (gate(EAST, WEST), reports(east=HEALTHY, west=UNKNOWN), GateState.UNKNOWN, ("west",)),
        (gate(EAST, WEST), reports(east=DOWN), GateState.CLOSED, ("east", "west")),
        (gate(EAST, WEST, at_least=1), reports(east=DOWN, west=HEALTHY), GateState.OPEN, ()),
        (gate(EAST, WEST, POOL, at_least=2), reports(east=HEALTHY, west=UNKNOWN, east_pool=DOWN), GateState.UNKNOWN, ("west", "east/pool")),
        (
            gate(Requirement(1, (Requirement(2, (EAST, POOL)), WEST))),
            reports(east=HEALTHY, east_pool=DOWN, west=HEALTHY),
            GateState.OPEN,
            (),
        ),
        (gate(EAST, Requirement(1, (POOL, WEST))), reports(east=DOWN, east_pool=DOWN, west=HEALTHY), GateState.CLOSED, ("east",)),
    ],
)
def test_gate_lists_the_checks_that_block_it(
    spec: GateSpec, by_check: dict[str, dict[str, ComponentHealth]], state: GateState, blocking: tuple[str, ...]
) -> None:
    decision = decide_gate(spec, by_check, None, NOW)
    assert (decision.state, decision.blocking) == (state, blocking)


def test_gate_opens_after_the_hold_time_and_closes_at_once() -> None:
    spec = gate(EAST)
    decision = None
    history = []
    for second, health in [(0, DOWN), (10, healthy_for(0)), (69, healthy_for(59)), (70, healthy_for(60)), (71, DOWN)]:
        decision = decide_gate(spec, reports(east=health), decision, NOW.after(second))
        history.append((decision.state, decision.opens_in_s, decision.since))
    closed_since = NOW.after(-7)
    assert history == [
        (GateState.CLOSED, None, closed_since),
        (GateState.CLOSED, 60, closed_since),
        (GateState.CLOSED, 1, closed_since),
        (GateState.OPEN, None, NOW.after(70)),
        (GateState.CLOSED, None, NOW.after(71)),
    ]


def test_rolling_restart_of_agents_does_not_close_the_gate() -> None:
    """A restarted agent counts the healthy time from zero. A node that has seen a healthy majority throughout remembers that."""
    spec = gate(Component("east", ("n1", "n2", "n3")))
    before: GateDecision | None = None
    for restarted in ("n2", "n3"):
        by_node = {node: healthy_for(1 if node == restarted else 900) for node in ("n1", "n2", "n3")}
        before = decide_gate(spec, {"east": by_node}, before, NOW)
        assert before.state is GateState.OPEN
    both = {"n1": HEALTHY, "n2": healthy_for(9), "n3": healthy_for(1)}
    assert decide_gate(spec, {"east": both}, before, NOW).state is GateState.OPEN
    assert decide_gate(spec, {"east": both}, None, NOW).state is GateState.CLOSED, "a node without an earlier decision cannot know that"


def test_component_repeated_in_nested_requirements_is_listed_once() -> None:
    assert components_of(Requirement(2, (EAST, Requirement(1, (WEST, EAST, Requirement(1, (POOL,))))))) == (EAST, WEST, POOL)
