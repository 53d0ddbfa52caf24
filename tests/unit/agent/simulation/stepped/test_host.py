"""Of agent/simulation/stepped/host.py."""

from __future__ import annotations

from agent.simulation import run
from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.group import SteppedGroup


def test_a_due_deadline_may_be_struck_and_must_before_its_budget_is_over() -> None:
    with run.quiet():
        hosts = SteppedGroup(BY_NAME["vote against promise"]).hosts[0]
        number = 0
        seen = []
        for _ in range(4):
            facts = hosts.all[number].facts
            seen.append((facts.may_strike, facts.must_strike))
            number, _ = hosts.move(number, ("tick",))
        assert seen == [(False, False), (False, False), (False, False), (True, True)]
        struck, _ = hosts.move(number, ("strike",))
        assert not hosts.all[struck].facts.is_writable


def test_a_dead_agent_does_nothing_and_comes_back_as_another_life() -> None:
    with run.quiet():
        hosts = SteppedGroup(BY_NAME["vote against promise"]).hosts[1]
        dead, _ = hosts.move(0, ("crash",))
        assert not hosts.all[dead].facts.is_alive
        back, _ = hosts.move(dead, ("restart",))
        assert hosts.all[back].facts.is_up
        assert back != 0
