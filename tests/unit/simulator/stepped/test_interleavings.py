"""Tests the exploration of interleavings."""

from dataclasses import replace

import pytest

from tests.simulator.stepped.initial_state import BY_NAME
from tests.simulator.stepped.interleavings import explore

pytestmark = pytest.mark.extended


def test_exploration_reports_whether_it_completed_or_reached_the_state_limit() -> None:
    configuration = replace(BY_NAME["a calm pair, one fault"], faults=0, ticks=2)
    complete = explore(configuration, 5000)
    truncated = explore(configuration, 20)
    assert complete.is_complete
    assert not truncated.is_complete
    assert truncated.depth < complete.depth
