"""Of agent/simulation/stepped/beginning.py."""

from __future__ import annotations

from agent.decision.lease import RATE_ERROR
from agent.simulation.stepped.beginning import BY_NAME, CONFIGURATIONS, TERMS, TICK_S, begin


def test_margins_fall_between_two_ticks() -> None:
    slow = 3 * TICK_S * (1 - RATE_ERROR)
    fast = 3 * TICK_S * (1 + RATE_ERROR)
    assert TERMS.ttl_s < slow
    assert TERMS.ttl_s + TERMS.fence_budget_s <= fast < TERMS.takeover_wait_s


def test_the_first_voter_begins_as_the_only_writer() -> None:
    hosts = begin(BY_NAME["taking over, with a witness"]).hosts
    assert [name for name, _, kept in hosts if kept.guard.deadline is not None] == ["a"]


def test_no_two_configurations_have_one_name() -> None:
    assert len(BY_NAME) == len(CONFIGURATIONS)
