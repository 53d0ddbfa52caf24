"""Tests of the cooldown after forced takeovers.

It doubles each time and lasts an hour at most. At the limit, only an operator can end it.
"""

import pytest

from agent.decision.election import cooldown
from agent.decision.election.cooldown import WINDOW_S
from tests.scenarios.building import scene
from tests.scenarios.view_parts import START

GROUP = scene({"group": {"cooldown": 60.0, "forced_takeovers": 3}}).view.group


def forced_epochs(*ages_s: float) -> cooldown.ForcedEpochs:
    return tuple((number, START.after(-age_s)) for number, age_s in enumerate(ages_s, start=1))


@pytest.mark.parametrize(
    ("ages_s", "is_active"),
    [
        ((), False),
        ((59.9,), True),
        ((60.0,), False),
        ((3000.0, 61.0), True),  # twice as long
        ((3000.0, 120.0), False),
        ((WINDOW_S, 61.0), False),  # the first one no longer counts
    ],
)
def test_cooldown_doubles_with_each_takeover_in_the_last_hour(ages_s: tuple[float, ...], is_active: bool) -> None:
    assert (cooldown.active_cooldown(GROUP, forced_epochs(*ages_s), START) is not None) is is_active


def test_cooldown_never_exceeds_an_hour() -> None:
    group = scene({"group": {"cooldown": 3000.0, "forced_takeovers": 9}}).view.group
    active = cooldown.active_cooldown(group, forced_epochs(200.0, 100.0), START)
    assert active is not None
    assert active.until == START.after(-100.0).after(WINDOW_S)


@pytest.mark.parametrize("long_ago_s", [0.0, 86400.0])
def test_cooldown_after_reaching_the_takeover_limit_lasts_until_an_operator_resumes(long_ago_s: float) -> None:
    takeovers = forced_epochs(long_ago_s + 3000, long_ago_s + 2000, long_ago_s + 1000)
    active = cooldown.active_cooldown(GROUP, takeovers, START)
    assert active is not None
    assert active.until is None
    assert "quorate resume pg-main" in active.sentence
    assert cooldown.epochs_to_keep(GROUP, (1, 2, 3), takeovers, START) == (1, 2, 3), "the record keeps the epochs that reached the limit"


def test_three_takeovers_spread_over_more_than_an_hour_do_not_reach_the_limit() -> None:
    takeovers = forced_epochs(9000.0, 5000.0, 1000.0)
    assert cooldown.active_cooldown(GROUP, takeovers, START) is None
    assert cooldown.epochs_to_keep(GROUP, (1, 2, 3), takeovers, START) == (3,)


def test_limit_of_one_is_reached_by_a_single_takeover() -> None:
    group = scene({"group": {"forced_takeovers": 1}}).view.group
    assert not cooldown.is_limit_reached(group, ())
    assert cooldown.is_limit_reached(group, forced_epochs(9000.0))
