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


def test_backoff_doubles_until_the_circuit_opens() -> None:
    circuit = Circuit()
    delays = [circuit.record_failure() for _ in range(FAILURES_TO_OPEN - 1)]
    assert circuit.state is CircuitState.CLOSED
    assert delays[0] == FIRST_BACKOFF_S
    assert all(after == 2 * before for before, after in pairwise(delays))
    assert circuit.record_failure() == OPEN_DURATION_S
    assert circuit.state is CircuitState.OPEN


def test_one_trial_request_reopens_or_closes_a_half_open_circuit() -> None:
    circuit = Circuit(CircuitState.OPEN, FAILURES_TO_OPEN)
    circuit.before_request()
    assert circuit.state is CircuitState.HALF_OPEN
    assert [circuit.record_failure() for _ in range(2000)][-1] == OPEN_DURATION_S
    assert circuit.state is CircuitState.OPEN
    circuit.before_request()
    circuit.record_success()
    assert (circuit.state, circuit.failures) == (CircuitState.CLOSED, 0)
    assert circuit.record_failure() == FIRST_BACKOFF_S


def test_backoff_is_bounded_and_jitter_adds_up_to_a_quarter() -> None:
    assert backoff_s(1) == FIRST_BACKOFF_S
    assert backoff_s(100) == MAX_BACKOFF_S
    assert [with_jitter(8.0, fraction) for fraction in (0.0, 0.5, 1.0)] == [8.0, 9.0, 10.0]
