"""Circuit breaker with backoff for a failing DNS or proxy provider. It reads no clock.

It is written here because the libraries use the wall clock, which can be set back, and their sleeps cannot be interrupted.
"""

from __future__ import annotations

from dataclasses import dataclass

from agent.decision.view import CircuitState

FIRST_PAUSE_S = 0.1
LONGEST_PAUSE_S = 10.0
FAILURES_TO_OPEN = 7
"""In a row; by then at least six seconds have gone by."""
REST_S = 10.0
"""No longer, or clients stay with the old leader. It costs a provider no more than the looks at a signpost that is well."""


@dataclass(slots=True)
class Circuit:
    """The circuit of one provider. Closed: retried after `pause_s`. Open: not contacted. Half open: one request decides."""

    state: CircuitState = CircuitState.CLOSED
    failures: int = 0

    def begin(self) -> None:
        """A question is about to be asked."""
        if self.state is CircuitState.OPEN:
            self.state = CircuitState.HALF_OPEN

    def succeed(self) -> None:
        """It was answered."""
        self.state = CircuitState.CLOSED
        self.failures = 0

    def fail(self) -> float:
        """It was not. How long to leave it alone now, in seconds, before jitter."""
        self.failures += 1
        if self.failures < FAILURES_TO_OPEN:
            return pause_s(self.failures)
        self.state = CircuitState.OPEN
        return REST_S


def pause_s(tries: int) -> float:
    """The pause after so many tries in vain, at least one."""
    return min(LONGEST_PAUSE_S, FIRST_PAUSE_S * 2.0 ** min(tries - 1, 20))


def with_jitter(seconds: float, fraction: float) -> float:
    """Up to a quarter more; `fraction` is drawn from [0, 1). So that many agents do not ask in step, and none before it may."""
    return seconds * (1 + fraction / 4)
