"""Of agent/simulation/stepped/states.py."""

from __future__ import annotations

from agent.simulation import run
from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.group import SteppedGroup


def test_a_step_is_done_once_and_a_state_gone_back_to_is_the_same() -> None:
    with run.quiet():
        hosts = SteppedGroup(BY_NAME["vote against promise"]).hosts[0]
        first = hosts.move(0, ("tick",))
        assert hosts.move(0, ("tick",)) is first
        again = hosts._again(hosts.all[first[0]])
        assert hosts._numbers[again.key()] == first[0]
