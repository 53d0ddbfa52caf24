from __future__ import annotations

from itertools import pairwise

from agent.decision.view import CircuitState
from agent.routing.circuit_breaker import (
    FAILURES_TO_OPEN,
    FIRST_BACKOFF_S,
    MAX_BACKOFF_S,
    OPEN_DURATION_S,
    Circuit,
    backoff_s,
    with_jitter,
)


def test_it_asks_ever_more_seldom_then_leaves_it_alone() -> None:
    circuit = Circuit()
    pauses = [circuit.record_failure() for _ in range(FAILURES_TO_OPEN - 1)]
    assert circuit.state is CircuitState.CLOSED
    assert pauses[0] == FIRST_BACKOFF_S
    assert all(after == 2 * before for before, after in pairwise(pauses))
    assert circuit.record_failure() == OPEN_DURATION_S
    assert circuit.state is CircuitState.OPEN


def test_one_question_decides_whether_it_is_asked_on() -> None:
    circuit = Circuit(CircuitState.OPEN, FAILURES_TO_OPEN)
    circuit.before_request()
    assert circuit.state is CircuitState.HALF_OPEN
    assert [circuit.record_failure() for _ in range(2000)][-1] == OPEN_DURATION_S
    assert circuit.state is CircuitState.OPEN
    circuit.before_request()
    circuit.record_success()
    assert (circuit.state, circuit.failures) == (CircuitState.CLOSED, 0)
    assert circuit.record_failure() == FIRST_BACKOFF_S


def test_a_pause_has_its_limits_and_its_jitter() -> None:
    assert backoff_s(1) == FIRST_BACKOFF_S
    assert backoff_s(100) == MAX_BACKOFF_S
    assert [with_jitter(8.0, fraction) for fraction in (0.0, 0.5, 1.0)] == [8.0, 9.0, 10.0]
