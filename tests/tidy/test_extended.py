"""The table of tests that only `make test-all` runs has no stale entry, and leaves the real failovers to `make test`."""

from __future__ import annotations

from tests.extended import EXTENDED, is_extended
from tests.tidy import code


def test_every_entry_names_a_file_and_a_test_that_exist() -> None:
    stale = []
    for entry in (entry for entries in EXTENDED.values() for entry in entries):
        path, _, test = entry.partition("*")[0].partition("::")
        file = code.ROOT / "tests" / path
        if not file.exists() or (test and f"def {test.partition('[')[0]}" not in file.read_text(encoding="utf-8")):
            stale.append(f"tests/extended.py: {entry} matches no test")
    code.assert_no_problems(stale)


def test_basic_lab_scenarios_run_in_make_test_and_further_ones_are_extended() -> None:
    assert not is_extended("tests/lab/test_failures.py::test_basic_scenario_meets_its_expectations[redis_cut_off_wait]")
    assert is_extended("tests/lab/test_failures.py::test_further_scenario_meets_its_expectations[first_day]")
