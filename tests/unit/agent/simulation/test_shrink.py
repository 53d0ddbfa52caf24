from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest

from agent.simulation import run
from agent.simulation.network import NetworkConditions
from agent.simulation.plan import FaultEvent, Plan
from agent.simulation.shrink import shrink
from agent.simulation.watchdog import HostWatchdog
from agent.simulation.world import Ending
from tests.unit.agent.simulation.worlds import fault, plan_for_a_watchdog, plan_of

KINDS = ("a", "b", "c", "d", "e", "f", "g", "h")


def ending(broken: str | None, at_s: float = 50.0) -> Ending:
    return Ending(1, broken, "why" if broken else "", at_s, None, 0, 0, 0, needs_person=False)


def many_faults() -> tuple[FaultEvent, ...]:
    return tuple(fault(kind, at_s=5.0 + number, length_s=10.0) for number, kind in enumerate(KINDS))


def breaks_if(condition: Callable[[Plan], bool], name: str = "single-writer") -> Callable[[Plan], Ending]:
    return lambda plan: ending(name if condition(plan) else None)


def has(*kinds: str) -> Callable[[Plan], bool]:
    return lambda plan: set(kinds) <= {each.kind for each in plan.faults}


def test_what_is_not_needed_goes() -> None:
    plan = plan_of(*many_faults())
    shrunk = shrink(plan, ending("single-writer"), breaks_if(has("b", "g")))
    assert [each.kind for each in shrunk.plan.faults] == ["b", "g"]


def test_what_came_after_the_break_goes_first() -> None:
    seen: list[Plan] = []

    def runner(plan: Plan) -> Ending:
        seen.append(plan)
        return ending("single-writer", at_s=6.5)

    shrink(plan_of(*many_faults()), ending("single-writer", at_s=6.5), runner)
    assert [each.kind for each in seen[0].faults] == ["a", "b"]


def test_lengths_are_shortened_and_the_world_is_calmed() -> None:
    plan = plan_of(
        *many_faults()[:1],
        weather=NetworkConditions(0.1, 0.1, 0.1),
        slow_fences=True,
        slow_promotions=True,
        consul_apart=True,
        action_failures=0.4,
    )
    plan = replace(plan, rates=dict.fromkeys(plan.rates, (1.01, 0.99)))
    shrunk = shrink(
        plan, ending("single-writer"), breaks_if(lambda plan: has("a")(plan) and plan.faults[0].length_s > 2 and plan.slow_fences)
    ).plan
    assert 2 < shrunk.faults[0].length_s < 4
    assert shrunk.weather == NetworkConditions(0.0, 0.0, 0.0)
    assert shrunk.slow_fences
    assert [shrunk.slow_promotions, shrunk.consul_apart, shrunk.has_vip, shrunk.action_failures] == [False, False, False, 0.0]
    assert set(shrunk.rates.values()) == {(1.0, 1.0)}


def test_another_invariant_is_another_failure() -> None:
    plan = plan_of(*many_faults())
    shrunk = shrink(plan, ending("single-writer"), breaks_if(lambda _: True, "one-history"))
    assert shrunk.plan == plan


def test_tries_and_seconds_are_bounded() -> None:
    plan = plan_of(*many_faults())
    assert shrink(plan, ending("x"), breaks_if(has(*KINDS), "x"), tries=7).tries == 7
    assert shrink(plan, ending("x"), breaks_if(has(*KINDS), "x"), seconds=0.0).tries == 0


def test_what_holds_cannot_be_shrunk() -> None:
    with pytest.raises(ValueError, match="nothing is broken"):
        shrink(plan_of(), ending(None))


def test_a_real_failure_is_made_smaller_and_still_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """A watchdog that never fences, and a leader that is cut off as its agent dies: the heir leads while the old one still takes writes."""
    monkeypatch.setattr(HostWatchdog, "turn", lambda _: None)
    plan = plan_for_a_watchdog()
    first = run.run(plan)
    assert first.broken == "single-writer"
    shrunk = shrink(plan, first, tries=8)
    assert [each.kind for each in shrunk.plan.faults] == ["kill_agent_for_long", "isolate"]
    assert run.run(shrunk.plan).broken == shrunk.ending.broken == first.broken
