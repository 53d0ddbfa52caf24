"""Of agent/simulation/stepped/group.py."""

from __future__ import annotations

from dataclasses import replace

from agent.simulation import run
from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.group import SteppedGroup


def test_time_goes_by_only_when_nothing_is_in_a_hurry() -> None:
    with run.quiet():
        group = SteppedGroup(replace(BY_NAME["a calm pair, one fault"], faults=0))
        state = group.first
        for _ in range(20):
            steps = list(group.steps(state))
            tick = [step for step in steps if step.host < 0]
            assert not tick or not [step for step in steps if step.is_urgent and step.host >= 0]
            state = next(step.state for step in steps if step.is_urgent)
        assert state.tick > 0


def test_a_fault_is_spent_once() -> None:
    with run.quiet():
        group = SteppedGroup(BY_NAME["a calm pair, one fault"])
        struck = next(step.state for step in group.steps(group.first) if step.label.startswith("FAULT"))
        assert not [step for step in group.steps(struck) if step.label.startswith("FAULT")]
