"""Tests of the cooldown after forced takeovers.

It doubles each time and lasts an hour at most. At the limit, only an operator can end it.
"""

from __future__ import annotations

import pytest

from agent.decision import cooldown
from agent.decision.cooldown import WINDOW_S
from tests.scenarios.building import scene
from tests.scenarios.pieces import START

GROUP = scene({"group": {"cooldown": 60.0, "forced_takeovers": 3}}).view.group


def forced(*ages_s: float) -> cooldown.ForcedEpochs:
    return tuple((number, START.after(-age_s)) for number, age_s in enumerate(ages_s, start=1))


@pytest.mark.parametrize(
    ("ages_s", "held"),
    [
        ((), False),
        ((59.9,), True),
        ((60.0,), False),
        ((3000.0, 61.0), True),  # twice as long
        ((3000.0, 120.0), False),
        ((WINDOW_S, 61.0), False),  # the first one no longer counts
    ],
)
def test_the_hold_doubles_with_each_of_the_last_hour(ages_s: tuple[float, ...], held: bool) -> None:
    assert (cooldown.active_cooldown(GROUP, forced(*ages_s), START) is not None) is held


def test_the_hold_never_grows_beyond_an_hour() -> None:
    group = scene({"group": {"cooldown": 3000.0, "forced_takeovers": 9}}).view.group
    found = cooldown.active_cooldown(group, forced(200.0, 100.0), START)
    assert found is not None
    assert found.until == START.after(-100.0).after(WINDOW_S)


@pytest.mark.parametrize("long_ago_s", [0.0, 86400.0])
def test_at_the_limit_only_a_person_ends_it(long_ago_s: float) -> None:
    seen = forced(long_ago_s + 3000, long_ago_s + 2000, long_ago_s + 1000)
    found = cooldown.active_cooldown(GROUP, seen, START)
    assert found is not None
    assert found.until is None
    assert "quorate resume pg-main" in found.sentence
    assert cooldown.epochs_to_keep(GROUP, (1, 2, 3), seen, START) == (1, 2, 3), "the record keeps the epochs that reached the limit"


def test_three_in_more_than_an_hour_are_no_limit() -> None:
    seen = forced(9000.0, 5000.0, 1000.0)
    assert cooldown.active_cooldown(GROUP, seen, START) is None
    assert cooldown.epochs_to_keep(GROUP, (1, 2, 3), seen, START) == (3,)


def test_a_limit_of_one() -> None:
    group = scene({"group": {"forced_takeovers": 1}}).view.group
    assert not cooldown.is_limit_reached(group, ())
    assert cooldown.is_limit_reached(group, forced(9000.0))
