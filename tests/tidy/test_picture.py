"""The table in docs/rules.md lists every command that a rule issues."""

from __future__ import annotations

from tests.scenarios.reading import load_all, play
from tests.tidy.picture import orders as ordered_by


def test_no_row_orders_what_the_picture_does_not_name() -> None:
    for scenario in load_all():
        for _, decision in play(scenario):
            named = {name for rule in decision.rules for name in ordered_by(rule)}
            assert {c.stored_as for c in decision.commands} <= named
