"""Explores every order of a few hosts' steps, with one fault at any point. Start with `explore`.

Each host runs the agent's real code as a state machine (host.py), and group.py lists the possible next steps. This module takes every step
from every state once, breadth first, so the first schedule that violates an invariant is one of the shortest.

A partial search must never be reported as exhaustive. `is_complete` shows whether every state was explored, and `depth` for how many steps
every schedule was followed.
"""

from __future__ import annotations

import contextlib
import time
from array import array
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import pairwise

from agent.simulation import run
from agent.simulation.stepped.beginning import CONFIGURATIONS, Configuration
from agent.simulation.stepped.group import Broken, State, Step, SteppedGroup


@dataclass(frozen=True, slots=True)
class Violation:
    """A violated invariant, and the steps that lead to it."""

    invariant: str
    sentence: str
    schedule: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Explored:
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
        self._first = group.beginning()
        self._numbers: dict[State, int] = {self._first: 0}
        self._from = array("q", [-1])
        self._whose = array("b", [-1])
        """The host whose step led to each state, or -1 for none."""
        self._level: list[State] = []
        """All states at the current depth."""
        self.transitions = 0
        self.depth = 0
        self.is_complete = False
        self.violation: Violation | None = None
        self._is_new = False
        """Whether the most recently added state is being checked."""

    def run(self) -> None:
        level = [self._first]
        while level and self.violation is None:
            self._level = level
            further: list[State] = []
            for state in level:
                if self._go_on(state, further) or len(self._numbers) > self._limit:
                    return
            level = further
            self.depth = self.depth + bool(further)
        self.is_complete = self.violation is None

    def _go_on(self, state: State, further: list[State]) -> bool:
        """Take every step from one state, and return whether an invariant was violated."""
        here = self._numbers[state]
        try:
            for step in self._group.steps(state):
                self.transitions += 1
                self._is_new = False
                if step.state not in self._numbers:
                    self._numbers[step.state] = len(self._from)
                    self._from.append(here)
                    self._whose.append(step.host)
                    self._is_new = True
                    self._group.check(step.state)
                    self._is_new = False
                    further.append(step.state)
        except Broken as broken:
            last = len(self._from) - 1 if self._is_new else here
            self.violation = Violation(broken.invariant, broken.sentence, tuple(self.told(last)))
        return self.violation is not None

    @property
    def states(self) -> int:
        return len(self._numbers)

    def most_even(self) -> Mapping[str, int]:
        """Return each host's number of steps in the most even schedule of `depth` steps.

        That is the schedule in which the least active host takes the most steps.
        """
        names = self._group.names
        shares = (self._shares(self._numbers[state]) for state in self._level)
        return max(shares, key=lambda taken: min(taken[name] for name in names))

    def _shares(self, number: int) -> Counter[str]:
        taken: Counter[str] = Counter()
        while self._from[number] >= 0:
            if self._whose[number] >= 0:
                taken[self._group.names[self._whose[number]]] += 1
            number = self._from[number]
        return taken

    def schedule(self, last: int) -> list[Step]:
        """Return the steps that lead to a state."""
        path = [last]
        while self._from[path[-1]] >= 0:
            path.append(self._from[path[-1]])
        wanted = set(path)
        states = {number: state for number, state in enumerate(self._numbers) if number in wanted}
        return [self._between(states[one], states[other]) for other, one in reversed(list(pairwise(path)))]

    def _between(self, one: State, other: State) -> Step:
        with contextlib.suppress(Broken):
            for step in self._group.steps(one):
                if step.state == other:
                    return step
        raise AssertionError("a state was reached once and is not reached again")

    def told(self, last: int) -> Iterator[str]:
        """Yield the steps that lead to a state, as lines of text."""
        for step in self.schedule(last):
            name = "all" if step.host < 0 else self._group.names[step.host]
            yield f"tick {step.state.tick}  {name:<3} {step.label}{f' ({step.of})' if step.of else ''}"


def explore(configuration: Configuration, limit: int) -> Explored:
    """Explore every schedule of a configuration, up to `limit` states. An exception from the agent's code propagates."""
    with run.quiet():
        return _explore(configuration, limit)  # its coroutines are freed before `quiet` stops suppressing their warnings


def _explore(configuration: Configuration, limit: int) -> Explored:
    began_s = time.perf_counter()
    group = SteppedGroup(configuration)
    search = Search(group, limit)
    search.run()
    return Explored(
        configuration=configuration.name,
        states=search.states,
        transitions=search.transitions,
        local_states=sum(len(host.all) for host in group.hosts),
        depth=search.depth,
        steps=dict(sorted(search.most_even().items())),
        ticks=configuration.ticks,
        seconds=time.perf_counter() - began_s,
        is_complete=search.is_complete,
        violation=search.violation,
    )


__all__ = ["CONFIGURATIONS", "Configuration", "Explored", "Violation", "explore"]
