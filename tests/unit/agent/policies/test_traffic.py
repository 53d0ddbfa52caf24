from dataclasses import replace

import pytest

from agent.policies.balance import SideState
from agent.policies.traffic import (
    CoordinatorState,
    SplitSpec,
    SplitState,
    TrafficRecord,
    complete_weights,
    next_state,
    record_problem,
    routable_weights,
)

SPEC = SplitSpec(("blue", "green"), "blue")
BLUE, GREEN, QUARTER = ({"blue": 100 - green, "green": green} for green in (0, 100, 25))
HEALTHY = {"blue": SideState(is_healthy=True), "green": SideState(is_healthy=True)}
CANARY = CoordinatorState(TrafficRecord(4, "blue", QUARTER, "j1", is_provisional=True, beat=9), open_job="j1", highest_serial=4)
ON_GREEN = CoordinatorState(TrafficRecord(7, "green", GREEN), highest_serial=7)


def state_after(shared, spec=SPEC):
    return next_state(spec, SplitState(), shared, HEALTHY, 0)


def with_blue_health(health):
    return HEALTHY | {"blue": SideState(health)}


def test_initial_weights_apply_only_after_the_coordinator_confirms_that_none_are_stored():
    assert (state_after(None).weights, state_after(CoordinatorState()).weights) == ({}, BLUE)
    assert state_after(CoordinatorState(highest_serial=7)).weights == {}


@pytest.mark.parametrize(
    "shared", [None, CoordinatorState(), CoordinatorState(TrafficRecord(3, "blue", BLUE))], ids=["down", "emptied", "restored"]
)
def test_locally_saved_weights_are_kept_if_the_coordinator_is_down_empty_or_restored(shared):
    state = state_after(ON_GREEN)
    assert next_state(SPEC, state, shared, HEALTHY, 1000) == state
    assert shared is None or record_problem(SPEC, state, shared)


def test_stored_weights_are_ignored_after_the_sides_are_renamed():
    renamed = SplitSpec(("blue", "red"), "blue")
    assert next_state(renamed, state_after(ON_GREEN), ON_GREEN, HEALTHY, 0).weights == {}
    assert record_problem(renamed, SplitState(), ON_GREEN)


@pytest.mark.parametrize(
    ("active", "weights"),
    [("blue", {"blue": 0, "green": 0}), ("blue", {"blue": 101, "green": -1}), ("blue", {"blue": 50, "green; x": 50}), ("red", BLUE)],
)
def test_invalid_stored_weights_are_reported_and_never_reach_a_proxy(active, weights):
    state = state_after(ON_GREEN)
    shared = CoordinatorState(TrafficRecord(8, active, weights))
    assert next_state(SPEC, state, shared, HEALTHY, 0) == state
    assert record_problem(SPEC, state, shared)


def test_node_reverts_a_rollout_after_30_s_without_the_coordinator_and_never_rejoins_it():
    state = state_after(CANARY)
    assert next_state(SPEC, state, CANARY, HEALTHY, 29.9).weights == QUARTER
    state = next_state(SPEC, state, CANARY, HEALTHY, 30)
    later = replace(CANARY, record=replace(CANARY.record, serial=5, weights=GREEN))
    assert (state.weights, next_state(SPEC, state, later, HEALTHY, 0).weights) == (BLUE, BLUE)
    another = CoordinatorState(replace(CANARY.record, serial=6, job="j2"), open_job="j2")
    assert next_state(SPEC, state, another, HEALTHY, 0).weights == QUARTER


def test_the_weights_of_a_rollout_that_has_ended_are_withdrawn_at_once():
    assert state_after(replace(CANARY, open_job="")).weights == BLUE


@pytest.mark.parametrize(("health", "silent_s", "weights"), [(False, 99, QUARTER), (None, 1, QUARTER), (None, 30, BLUE), (True, 1, BLUE)])
def test_traffic_is_not_reverted_to_an_unhealthy_side_and_waits_briefly_if_its_health_is_unknown(health, silent_s, weights):
    assert next_state(SPEC, state_after(CANARY), replace(CANARY, open_job=""), with_blue_health(health), silent_s).weights == weights


def test_manual_weights_override_automatic_balancing_until_they_are_released():
    spec = replace(SPEC, balance_hold_s=60)
    state = next_state(spec, state_after(None, spec), CoordinatorState(TrafficRecord(1, "blue", BLUE)), with_blue_health(health=False), 0)
    released = CoordinatorState(TrafficRecord(2, "blue", {}))
    assert (state.weights, next_state(spec, state, released, with_blue_health(health=False), 0).weights) == (BLUE, GREEN)


@pytest.mark.parametrize(
    ("wanted", "actual", "missing", "expected"),
    [
        (GREEN, QUARTER, ["blue"], GREEN),
        (QUARTER, BLUE, ["green"], BLUE),
        (BLUE, QUARTER, ["blue"], GREEN),
        (BLUE, BLUE, ["blue"], {}),  # green may be the version that was rolled back
        (QUARTER, QUARTER, ["blue", "green"], {}),
    ],
)
def test_a_proxy_is_never_given_a_side_that_it_does_not_know(wanted, actual, missing, expected):
    assert routable_weights(wanted, actual, missing) == expected


def test_partial_manual_weights_are_completed_to_100_and_invalid_ones_are_refused():
    assert [complete_weights(SPEC, given) for given in ({"green": 25}, {"blue": 0}, {"green": 25, "blue": 75})] == [QUARTER, GREEN, QUARTER]
    for given in ({}, {"blue": 0, "green": 0}, {"blue": 101}, {"blue": -1}, {"blue": 3, "green": 1}, {"red": 100}):
        with pytest.raises(ValueError, match=r"side|100"):
            complete_weights(SPEC, given)
