"""Circuit breaker with backoff for a failing DNS or proxy provider. It reads no clock.

It is written here because the libraries use the wall clock, which can be set back, and their sleeps cannot be interrupted.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.view import CircuitState

FIRST_BACKOFF_S = 0.1
MAX_BACKOFF_S = 10.0
FAILURES_TO_OPEN = 7
"""Consecutive failures. With the backoff, they take at least six seconds."""
OPEN_DURATION_S = 10.0
"""A longer time would leave clients on the old leader. This rate is no higher than that of the polls of a healthy endpoint."""


@dataclass(slots=True)
class Circuit:
    """The circuit of one provider. Closed: retried after `backoff_s`. Open: not contacted. Half open: one request decides."""

    state: CircuitState = CircuitState.CLOSED
    failures: int = 0

    def before_request(self) -> None:
        """Note that a request is about to be sent. An open circuit becomes half open."""
        if self.state is CircuitState.OPEN:
            self.state = CircuitState.HALF_OPEN

    def record_success(self) -> None:
        """Close the circuit after a successful request."""
        self.state = CircuitState.CLOSED
        self.failures = 0

    def record_failure(self) -> float:
        """Count a failed request, and return the time to wait before the next one, without jitter."""
        self.failures += 1
        if self.failures < FAILURES_TO_OPEN:
            return backoff_s(self.failures)
        self.state = CircuitState.OPEN
        return OPEN_DURATION_S


def backoff_s(failures: int) -> float:
    """Return the delay after this many consecutive failures, which must be at least one."""
    return min(MAX_BACKOFF_S, FIRST_BACKOFF_S * 2.0 ** min(failures - 1, 20))


def with_jitter(seconds: float, fraction: float) -> float:
    """Add up to 25 % to a delay, so that agents do not send in step. `fraction` is random in [0, 1). The delay is never shortened."""
    return seconds * (1 + fraction / 4)
