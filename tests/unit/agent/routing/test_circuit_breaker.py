from __future__ import annotations

from itertools import pairwise

from agent.decision.view import CircuitState
from agent.routing.circuit_breaker import (
    FAILURES_TO_OPEN,
    FIRST_PAUSE_S,
    LONGEST_PAUSE_S,
    REST_S,
    Circuit,
    pause_s,
    with_jitter,
)


def test_it_asks_ever_more_seldom_then_leaves_it_alone() -> None:
    circuit = Circuit()
    pauses = [circuit.fail() for _ in range(FAILURES_TO_OPEN - 1)]
    assert circuit.state is CircuitState.CLOSED
    assert pauses[0] == FIRST_PAUSE_S
    assert all(after == 2 * before for before, after in pairwise(pauses))
    assert circuit.fail() == REST_S
    assert circuit.state is CircuitState.OPEN


def test_one_question_decides_whether_it_is_asked_on() -> None:
    circuit = Circuit(CircuitState.OPEN, FAILURES_TO_OPEN)
    circuit.begin()
    assert circuit.state is CircuitState.HALF_OPEN
    assert [circuit.fail() for _ in range(2000)][-1] == REST_S
    assert circuit.state is CircuitState.OPEN
    circuit.begin()
    circuit.succeed()
    assert (circuit.state, circuit.failures) == (CircuitState.CLOSED, 0)
    assert circuit.fail() == FIRST_PAUSE_S


def test_a_pause_has_its_limits_and_its_jitter() -> None:
    assert pause_s(1) == FIRST_PAUSE_S
    assert pause_s(100) == LONGEST_PAUSE_S
    assert [with_jitter(8.0, fraction) for fraction in (0.0, 0.5, 1.0)] == [8.0, 9.0, 10.0]
