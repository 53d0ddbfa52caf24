"""Explores every order of a few hosts' steps, with one fault at any point. Start with `explore`.

Each host runs the agent's real code as a state machine (host.py), and group.py lists the possible next steps. This module takes every step
from every state once, breadth first, so the first schedule that violates an invariant is one of the shortest.

A partial search must never be reported as exhaustive. `is_complete` shows whether every state was explored, and `depth` for how many steps
every schedule was followed.
"""

import contextlib
import time
from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from tests.simulator import run
from tests.simulator.scheduler import InvariantViolation
from tests.simulator.stepped.group import State, Step, SteppedGroup
from tests.simulator.stepped.initial_state import CONFIGURATIONS, Configuration


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated invariant, and the steps that lead to it."""

    invariant: str
    sentence: str
    schedule: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ExplorationResult:
    """The coverage of a search. All schedules of `depth` steps were explored; `steps` counts each host's in the most even one."""

    configuration: str
    states: int
    transitions: int
    local_states: int
    depth: int
    steps: Mapping[str, int]
    ticks: int
    seconds: float
    is_complete: bool
    violation: Violation | None


class Search:
    """A breadth-first search, so a violation has a shortest trace, and an interrupted search has covered all shorter schedules."""

    def __init__(self, group: SteppedGroup, limit: int) -> None:
        self._group = group
        self._limit = limit
        self._start = group.start_state()
        self._state_ids: dict[State, int] = {self._start: 0}
        self._parents = array("q", [-1])
        self._acting_hosts = array("b", [-1])
        """The host whose step led to each state, or -1 for none."""
        self._level: list[State] = []
        """All states at the current depth."""
        self.transitions = 0
        self.depth = 0
        self.is_complete = False
        self.violation: Violation | None = None
        self._is_checking_new_state = False
        """Whether the most recently added state is being checked."""

    def run(self) -> None:
        level = [self._start]
        while level and self.violation is None:
            self._level = level
            next_level: list[State] = []
            for state in level:
                if self._expand(state, next_level) or len(self._state_ids) > self._limit:
                    return
            level = next_level
            self.depth = self.depth + bool(next_level)
        self.is_complete = self.violation is None

    def _expand(self, state: State, next_level: list[State]) -> bool:
        """Take every step from one state, and return whether an invariant was violated."""
        state_id = self._state_ids[state]
        try:
            for step in self._group.steps(state):
                self.transitions += 1
                self._is_checking_new_state = False
                if step.state not in self._state_ids:
                    self._state_ids[step.state] = len(self._parents)
                    self._parents.append(state_id)
                    self._acting_hosts.append(step.host)
                    self._is_checking_new_state = True
                    self._group.check(step.state)
                    self._is_checking_new_state = False
                    next_level.append(step.state)
        except InvariantViolation as violation:
            last = len(self._parents) - 1 if self._is_checking_new_state else state_id
            self.violation = Violation(violation.name, violation.sentence, tuple(self.describe_schedule(last)))
        return self.violation is not None

    @property
    def states(self) -> int:
        return len(self._state_ids)

    def most_even_step_counts(self) -> Mapping[str, int]:
        """Return the number of steps that each host takes in the most evenly distributed schedule of `depth` steps.

        That is the schedule in which the least active host takes the most steps.
        """
        names = self._group.names
        step_counts = (self._step_counts(self._state_ids[state]) for state in self._level)
        return max(step_counts, key=lambda counts: min(counts[name] for name in names))

    def _step_counts(self, number: int) -> Counter[str]:
        counts: Counter[str] = Counter()
        while self._parents[number] >= 0:
            if self._acting_hosts[number] >= 0:
                counts[self._group.names[self._acting_hosts[number]]] += 1
            number = self._parents[number]
        return counts

    def schedule(self, last: int) -> list[Step]:
        """Return the steps that lead to a state."""
        path = [last]
        while self._parents[path[-1]] >= 0:
            path.append(self._parents[path[-1]])
        on_path = set(path)
        states = {number: state for number, state in enumerate(self._state_ids) if number in on_path}
        return [self._step_between(states[source], states[target]) for target, source in reversed(list(pairwise(path)))]

    def _step_between(self, source: State, target: State) -> Step:
        with contextlib.suppress(InvariantViolation):
            for step in self._group.steps(source):
                if step.state == target:
                    return step
        raise AssertionError("a state could not be reproduced")

    def describe_schedule(self, last: int) -> Iterator[str]:
        """Yield the steps that lead to a state, as lines of text."""
        for step in self.schedule(last):
            name = "all" if step.host < 0 else self._group.names[step.host]
            yield f"tick {step.state.tick}  {name:<3} {step.label}{f' ({step.message_kind})' if step.message_kind else ''}"


def explore(configuration: Configuration, limit: int) -> ExplorationResult:
    """Explore every schedule of a configuration, up to `limit` states. An exception from the agent's code propagates."""
    with run.quiet():
        return _explore(configuration, limit)  # its coroutines are freed before `quiet` stops suppressing their warnings


def _explore(configuration: Configuration, limit: int) -> ExplorationResult:
    started_s = time.perf_counter()
    group = SteppedGroup(configuration)
    search = Search(group, limit)
    search.run()
    return ExplorationResult(
        configuration=configuration.name,
        states=search.states,
        transitions=search.transitions,
        local_states=sum(len(host.states) for host in group.hosts),
        depth=search.depth,
        steps=dict(sorted(search.most_even_step_counts().items())),
        ticks=configuration.ticks,
        seconds=time.perf_counter() - started_s,
        is_complete=search.is_complete,
        violation=search.violation,
    )


__all__ = ["CONFIGURATIONS", "Configuration", "ExplorationResult", "Violation", "explore"]
