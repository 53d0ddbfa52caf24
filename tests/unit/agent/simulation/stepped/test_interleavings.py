"""Tests the exploration of interleavings."""

from __future__ import annotations

from dataclasses import replace

from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.interleavings import explore


def test_a_small_one_is_complete_and_a_limit_is_owned_up_to() -> None:
    calm = replace(BY_NAME["a calm pair, one fault"], faults=0, ticks=2)
    whole = explore(calm, 5000)
    part = explore(calm, 20)
    assert whole.is_complete
    assert not part.is_complete
    assert part.depth < whole.depth
