"""Shrinks a failing plan to fewer and shorter faults in a simpler world, for as long as the same invariant is violated.

Every try is a whole run, so the number of tries and the time are limited, and the result is small but not necessarily minimal. Every plan
that is kept has been run and has failed.
"""

import functools
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from tests.simulator import run
from tests.simulator.phases import RunResult
from tests.simulator.plan import WARM_UP_S, FaultEvent, NetworkConditions, Plan

MAX_TRIES = 400
MAX_DURATION_S = 60.0
MIN_FAULT_LENGTH_S = 0.2
RELIABLE_NETWORK = NetworkConditions(loss=0.0, copies=0.0, slow=0.0)

Runner = Callable[[Plan], RunResult]


@dataclass(frozen=True, slots=True)
class ShrinkResult:
    """The smallest failing plan that was found, and its result. `tries` counts the runs that it took."""

    plan: Plan
    result: RunResult
    tries: int


def shrink(
    plan: Plan, result: RunResult, runner: Runner | None = None, *, tries: int = MAX_TRIES, timeout_s: float = MAX_DURATION_S
) -> ShrinkResult:
    """Shrink `plan`, whose `result` must be a violation. `runner` executes one run. Call it inside `quiet`."""
    if result.violation is None:
        raise ValueError("the plan violates no invariant")
    if runner is None:  # a violation during the faults does not need the healing phase, which takes longest
        runner = functools.partial(run.run, heals=result.at_s > WARM_UP_S + plan.faults_s)
    search = _Search(plan, result, runner, tries, time.monotonic() + timeout_s)
    search.drop_faults_after_violation()
    size = -1
    while not search.is_exhausted:
        previous_size = size
        size = search.plan_size()
        if size == previous_size:
            break
        search.drop_faults()
        search.simplify_world()
        search.shorten_faults()
    return ShrinkResult(search.plan, search.result, search.tries)


class _Search:
    """The state of the shrinking. `plan` and `result` are the smallest failure so far."""

    def __init__(self, plan: Plan, result: RunResult, runner: Runner, max_tries: int, deadline_s: float) -> None:
        self.plan = plan
        self.result = result
        self.tries = 0
        self._runner = runner
        self._max_tries = max_tries
        self._deadline_s = deadline_s

    @property
    def is_exhausted(self) -> bool:
        return self.tries >= self._max_tries or time.monotonic() >= self._deadline_s

    def plan_size(self) -> int:
        """Return a number that measures how complex the simulation plan is.

        It depends mainly on the number of faults, and then on the number of simplifications that could still be applied.
        """
        return len(self.plan.faults) * 1000 + sum(simplify(self.plan) != self.plan for simplify in SIMPLIFICATIONS)

    def keep_if_failing(self, plan: Plan) -> bool:
        """Run the plan, and keep it if it violates the same invariant. Return whether it was kept."""
        if plan == self.plan or self.is_exhausted:
            return False
        self.tries += 1
        result = self._runner(plan)
        if result.violation != self.result.violation:
            return False
        self.plan = plan
        self.result = result
        return True

    def drop_faults_after_violation(self) -> None:
        """Remove the faults after the violation, which cannot have caused it."""
        self.keep_if_failing(replace(self.plan, faults=tuple(fault for fault in self.plan.faults if fault.at_s <= self.result.at_s)))

    def drop_faults(self) -> None:
        """Try to remove faults: half of them at a time, then smaller chunks, and finally each one alone."""
        chunk_size = max(1, len(self.plan.faults) // 2)
        while not self.is_exhausted:
            index = 0
            while index < len(self.plan.faults) and not self.is_exhausted:
                faults = self.plan.faults
                if not self.keep_if_failing(replace(self.plan, faults=faults[:index] + faults[index + chunk_size :])):
                    index += chunk_size
            if chunk_size == 1:
                return
            chunk_size //= 2

    def simplify_world(self) -> None:
        for simplify in SIMPLIFICATIONS:
            self.keep_if_failing(simplify(self.plan))

    def shorten_faults(self) -> None:
        for index in range(len(self.plan.faults)):
            for fault in _shorter_variants(self.plan.faults[index]):
                faults = self.plan.faults
                if self.keep_if_failing(replace(self.plan, faults=(*faults[:index], fault, *faults[index + 1 :]))):
                    break


def _shorter_variants(fault: FaultEvent) -> Iterator[FaultEvent]:
    """Yield shorter variants of the fault, the shortest first."""
    for share in (0.1, 0.3, 0.6):
        length_s = round(max(MIN_FAULT_LENGTH_S, fault.length_s * share), 2)
        if length_s < fault.length_s:
            yield replace(fault, length_s=length_s)


SIMPLIFICATIONS: tuple[Callable[[Plan], Plan], ...] = (
    lambda plan: replace(plan, weather=RELIABLE_NETWORK),
    lambda plan: replace(plan, rates=dict.fromkeys(plan.rates, (1.0, 1.0))),
    lambda plan: replace(plan, action_failures=0.0),
    lambda plan: replace(plan, slow_promotions=False),
    lambda plan: replace(plan, slow_fences=False),
    lambda plan: replace(plan, has_vip=plan.runs_everywhere),  # such a service has no other way to serve
    lambda plan: plan if plan.clusters else replace(plan, consul_apart=False),
)
"""The changes that make a world easier to understand."""
