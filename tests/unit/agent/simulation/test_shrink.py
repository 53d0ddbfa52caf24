from __future__ import annotations

from collections.abc import Callable

import pytest

from agent.simulation import run
from agent.simulation.plan import FaultEvent, Plan
from agent.simulation.shrink import shrink
from agent.simulation.watchdog import HostWatchdog
from agent.simulation.world import RunResult
from tests.unit.agent.simulation.worlds import fault, plan_for_a_watchdog, plan_of

KINDS = ("a", "b", "c", "d", "e", "f", "g", "h")


def ending(broken: str | None, at_s: float = 50.0) -> RunResult:
    return RunResult(1, broken, "why" if broken else "", at_s, None, 0, 0, 0, needs_operator=False)


def many_faults() -> tuple[FaultEvent, ...]:
    return tuple(fault(kind, at_s=5.0 + number, length_s=10.0) for number, kind in enumerate(KINDS))


def breaks_if(condition: Callable[[Plan], bool], name: str = "single-writer") -> Callable[[Plan], RunResult]:
    return lambda plan: ending(name if condition(plan) else None)


def test_another_invariant_is_another_failure() -> None:
    plan = plan_of(*many_faults())
    shrunk = shrink(plan, ending("single-writer"), breaks_if(lambda _: True, "one-history"))
    assert shrunk.plan == plan


def test_a_real_failure_is_made_smaller_and_still_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """The watchdog never fences, and the leader is isolated as its agent dies, so the old primary accepts writes beside the new one."""
    monkeypatch.setattr(HostWatchdog, "enforce", lambda _: None)
    plan = plan_for_a_watchdog()
    first = run.run(plan)
    assert first.violation == "single-writer"
    shrunk = shrink(plan, first, tries=8)
    assert [each.kind for each in shrunk.plan.faults] == ["kill_agent_for_long", "isolate"]
    assert run.run(shrunk.plan).violation == shrunk.result.violation == first.violation
