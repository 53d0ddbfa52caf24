"""The table in docs/rules.md lists every command that a rule issues."""

from tests.scenarios.reading import load_all, run_scenario
from tests.tidy.rule_table import command_names as ordered_by


def test_rule_table_lists_every_command_that_a_rule_issues() -> None:
    for scenario in load_all():
        for _, decision in run_scenario(scenario):
            listed = {name for rule in decision.rules for name in ordered_by(rule)}
            assert {c.stored_as for c in decision.commands} <= listed
