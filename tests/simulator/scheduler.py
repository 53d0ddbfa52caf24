"""The time and the randomness of one run: an event queue, which stops at the first violated invariant, and the trace."""

import heapq
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from tests.simulator.plan import Plan

MAX_EVENTS = 2_000_000


@dataclass(frozen=True, slots=True)
class TraceLine:
    """One line of a trace."""

    at_s: float
    host: str
    event: str
    sentence: str

    def __str__(self) -> str:
        return f"{self.at_s:8.3f} {self.host:<4} {self.event:<22} {self.sentence}"


class InvariantViolation(AssertionError):
    """An invariant was violated."""

    def __init__(self, name: str, sentence: str) -> None:
        super().__init__(f"{name}: {sentence}")
        self.name = name
        self.sentence = sentence


class Scheduler:
    """Runs events in the order of their times. All randomness comes from the plan's seed, so the same plan produces the same events."""

    def __init__(self, plan: Plan, *, keeps_trace: bool) -> None:
        self.plan = plan
        self.rng = Random(plan.seed)  # noqa: S311 - a simulation is seeded, not secret
        self.now_s = 0.0
        self.sequence = 0
        self.last_number = 0
        self.event_count = 0
        self.trace: list[TraceLine] = []
        self.keeps_trace = keeps_trace
        self.first_violation: InvariantViolation | None = None
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._has_stepped = False
        """Whether the last event was a step of replication."""

    def at(self, at_s: float, event: Callable[[], None]) -> None:
        self.sequence += 1
        heapq.heappush(self._queue, (at_s, self.sequence, event))

    def after(self, seconds: float, event: Callable[[], None]) -> None:
        self.at(self.now_s + seconds, event)

    def next_number(self) -> int:
        self.last_number += 1
        return self.last_number

    def run_until(self, end_s: float, is_done: Callable[[], bool] | None = None) -> None:
        """Process events until `end_s`, or until `is_done` returns true after a replication step."""
        queue = self._queue
        while queue and queue[0][0] <= end_s:
            at_s, _, event = heapq.heappop(queue)
            self.now_s = max(self.now_s, at_s)
            try:
                event()
            finally:
                self.raise_if_violated()
            self.event_count += 1
            if self.event_count > MAX_EVENTS:
                raise InvariantViolation("progress-after-heal", "the simulation never becomes idle")
            if is_done is not None and self._has_stepped and is_done():
                return
            self._has_stepped = False
        self.now_s = max(self.now_s, end_s)

    def fail(self, name: str, sentence: str) -> None:
        """Record a violation and raise it.

        It is recorded because, inside an agent's command, the executor would treat the exception as a failure of that command.
        """
        self.first_violation = self.first_violation or InvariantViolation(name, sentence)
        raise self.first_violation

    def raise_if_violated(self) -> None:
        """Raise the recorded violation, if any. It takes precedence over any other exception from the same event."""
        if self.first_violation is not None:
            raise self.first_violation

    def log_event(self, host: str, event: str, sentence: str) -> None:
        """Add a line to the trace, if the world keeps one."""
        if self.keeps_trace:
            self.trace.append(TraceLine(self.now_s, host, event, sentence))
