from __future__ import annotations

from collections.abc import Callable

import pytest

from agent.simulation import run
from agent.simulation.plan import FaultEvent, Plan
from agent.simulation.shrink import shrink
from agent.simulation.watchdog import HostWatchdog
from agent.simulation.world import RunResult
from tests.unit.agent.simulation.worlds import fault, plan_of, watchdog_only_plan

KINDS = ("a", "b", "c", "d", "e", "f", "g", "h")


def run_result(violation: str | None, at_s: float = 50.0) -> RunResult:
    return RunResult(1, violation, "why" if violation else "", at_s, None, 0, 0, 0, needs_operator=False)


def many_faults() -> tuple[FaultEvent, ...]:
    return tuple(fault(kind, at_s=5.0 + number, length_s=10.0) for number, kind in enumerate(KINDS))


def violates_if(condition: Callable[[Plan], bool], name: str = "single-writer") -> Callable[[Plan], RunResult]:
    return lambda plan: run_result(name if condition(plan) else None)


def test_plan_is_not_shrunk_towards_a_different_invariant() -> None:
    plan = plan_of(*many_faults())
    shrunk = shrink(plan, run_result("single-writer"), violates_if(lambda _: True, "one-history"))
    assert shrunk.plan == plan


@pytest.mark.extended
def test_failing_plan_is_shrunk_and_still_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """The watchdog never fences, and the leader is isolated as its agent dies, so the old primary accepts writes beside the new one."""
    monkeypatch.setattr(HostWatchdog, "enforce", lambda _: None)
    plan = watchdog_only_plan()
    original = run.run(plan)
    assert original.violation == "single-writer"
    shrunk = shrink(plan, original, tries=8)
    assert [event.kind for event in shrunk.plan.faults] == ["kill_agent_for_long", "isolate"]
    assert run.run(shrunk.plan).violation == shrunk.result.violation == original.violation
