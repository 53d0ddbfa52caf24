"""Shrinks a failing plan to fewer and shorter faults in a simpler world, for as long as the same invariant is violated.

Every try is a whole run, so the number of tries and the time are limited, and the result is small but not necessarily minimal. Every plan
that is kept has been run and has failed.
"""

from __future__ import annotations

import functools
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from agent.simulation import run
from agent.simulation.network import NetworkConditions
from agent.simulation.plan import CALM_S, FaultEvent, Plan
from agent.simulation.world import Ending

MOST_TRIES = 400
MOST_S = 60.0
SHORTEST_S = 0.2
CALM = NetworkConditions(loss=0.0, copies=0.0, slow=0.0)

Runner = Callable[[Plan], Ending]


@dataclass(frozen=True, slots=True)
class Shrunk:
    """The smallest failing plan that was found, and its result. `tries` counts the runs that it took."""

    plan: Plan
    ending: Ending
    tries: int


def shrink(plan: Plan, ending: Ending, runner: Runner | None = None, *, tries: int = MOST_TRIES, seconds: float = MOST_S) -> Shrunk:
    """Shrink `plan`, whose `result` must be a violation. `runner` executes one run. Call it inside `quiet`."""
    if ending.broken is None:
        raise ValueError("nothing is broken in it")
    if runner is None:  # a violation during the faults does not need the healing phase, which takes longest
        runner = functools.partial(run.run, heals=ending.at_s > CALM_S + plan.faults_s)
    search = _Search(plan, ending, runner, tries, time.monotonic() + seconds)
    search.drop_what_came_after()
    size = -1
    while not search.is_over:
        previous_size = size
        size = search.weight()
        if size == previous_size:
            break
        search.drop_faults()
        search.calm_down()
        search.shorten()
    return Shrunk(search.plan, search.ending, search.tries)


class _Search:
    """The state of the shrinking. `plan` and `result` are the smallest failure so far."""

    def __init__(self, plan: Plan, ending: Ending, runner: Runner, most_tries: int, until_s: float) -> None:
        self.plan = plan
        self.ending = ending
        self.tries = 0
        self._runner = runner
        self._most_tries = most_tries
        self._until_s = until_s

    @property
    def is_over(self) -> bool:
        return self.tries >= self._most_tries or time.monotonic() >= self._until_s

    def weight(self) -> int:
        """Return the size of the plan: its number of faults, and then the simplifications that still apply."""
        return len(self.plan.faults) * 1000 + sum(change(self.plan) != self.plan for change in CHANGES)

    def keep_if_it_breaks(self, plan: Plan) -> bool:
        """Run the plan, and keep it if it violates the same invariant. Return whether it was kept."""
        if plan == self.plan or self.is_over:
            return False
        self.tries += 1
        ending = self._runner(plan)
        if ending.broken != self.ending.broken:
            return False
        self.plan = plan
        self.ending = ending
        return True

    def drop_what_came_after(self) -> None:
        """Remove the faults after the violation, which cannot have caused it."""
        self.keep_if_it_breaks(replace(self.plan, faults=tuple(fault for fault in self.plan.faults if fault.at_s <= self.ending.at_s)))

    def drop_faults(self) -> None:
        """Try to remove faults: half of them at a time, then smaller chunks, and finally each one alone."""
        part = max(1, len(self.plan.faults) // 2)
        while not self.is_over:
            number = 0
            while number < len(self.plan.faults) and not self.is_over:
                faults = self.plan.faults
                if not self.keep_if_it_breaks(replace(self.plan, faults=faults[:number] + faults[number + part :])):
                    number += part
            if part == 1:
                return
            part //= 2

    def calm_down(self) -> None:
        for change in CHANGES:
            self.keep_if_it_breaks(change(self.plan))

    def shorten(self) -> None:
        for number in range(len(self.plan.faults)):
            for fault in _shorter(self.plan.faults[number]):
                faults = self.plan.faults
                if self.keep_if_it_breaks(replace(self.plan, faults=(*faults[:number], fault, *faults[number + 1 :]))):
                    break


def _shorter(fault: FaultEvent) -> Iterator[FaultEvent]:
    """Yield shorter variants of the fault, the shortest first."""
    for share in (0.1, 0.3, 0.6):
        length_s = round(max(SHORTEST_S, fault.length_s * share), 2)
        if length_s < fault.length_s:
            yield replace(fault, length_s=length_s)


CHANGES: tuple[Callable[[Plan], Plan], ...] = (
    lambda plan: replace(plan, weather=CALM),
    lambda plan: replace(plan, rates=dict.fromkeys(plan.rates, (1.0, 1.0))),
    lambda plan: replace(plan, action_failures=0.0),
    lambda plan: replace(plan, slow_promotions=False),
    lambda plan: replace(plan, slow_fences=False),
    lambda plan: replace(plan, has_vip=False),
    lambda plan: plan if plan.clusters else replace(plan, consul_apart=False),
)
"""The changes that make a world easier to understand."""
