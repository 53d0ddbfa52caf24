"""Of agent/simulation/stepped/edges.py."""

from __future__ import annotations

from agent.simulation import run
from agent.simulation.stepped.beginning import BY_NAME
from agent.simulation.stepped.group import SteppedGroup


def test_a_renewal_waits_to_be_done_and_then_for_the_watchdog() -> None:
    with run.quiet():
        group = SteppedGroup(BY_NAME["a calm pair, one fault"])
        ticked, _ = group.hosts[0].move(0, ("tick",))
        number, sent = group.hosts[0].move(ticked, ("turn",))
        assert [kind for kind, _, _ in sent] == ["write"]
        assert group.hosts[0].all[number].facts.waits == {sent[0][1]}
        assert not group.hosts[0].all[number].facts.asks_watchdog
