"""The table of what each version was run through: rows that go where they belong."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation import tally

ANSWER: dict[str, object] = {
    "runs": 100,
    "violations": 0,
    "seed": 50,
    "needs_person": 3,
    "healing": {"runs": 97, "p50_s": 0.1, "p95_s": 2.0, "p99_s": 9.0, "max_s": 30.5},
    "mutants": [{"name": "a", "caught": True, "runs": 7}, {"name": "b", "caught": False, "runs": 2000}],
    "failed": [{"seed": 55, "at_s": 1.5, "invariant": "single-vip", "sentence": "two"}],
    "shrunk": {"plan": {"seed": 55}},
    "runs_per_second": 15.0,
    "runs_per_core_second": 8.0,
}
ROW = tally.row_of(ANSWER, "9.9.9")


def test_a_row_says_what_was_run() -> None:
    assert str(ROW) == "| 9.9.9 | 50-149 | 100 | 0 | 3 | 0.1 / 9.0 / 30.5 s | 1 of 2, the slowest after 7 |"


def test_a_row_is_read_as_it_was_written() -> None:
    bare = replace(ROW, healed=(), mutants="")
    assert tally.rows(f"words\n{ROW}\n{bare}\n") == (ROW, bare)


def test_a_later_portion_makes_the_row_longer() -> None:
    later = replace(ROW, first=150, runs=10, needs_person=1, healed=(0.0, 12.0, 13.0), mutants="")
    both = ROW.joined(later)
    assert str(both) == "| 9.9.9 | 50-159 | 110 | 0 | 4 | 0.1 / 12.0 / 30.5 s | 1 of 2, the slowest after 7 |"
    text = tally.with_row(tally.PAGE.read_text(encoding="utf-8"), ROW)
    assert tally.with_row(text, both) == text.replace(str(ROW), str(both))


@pytest.mark.parametrize(("seed", "seeds"), [(150, (50, 200)), (151, (151, 100))])
def test_a_run_that_begins_where_the_row_ends_goes_on_with_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int, seeds: tuple[int, int]
) -> None:
    page = tmp_path / "page"
    page.write_text(f"{tally.BEGIN}\n{ROW}\n{tally.END}\n")
    for name, value in {"ROOT": tmp_path, "PAGE": page, "__version__": ROW.version}.items():
        monkeypatch.setattr(tally, name, value)
    monkeypatch.setattr(tally, "_run", lambda first, *_, **__: (0, ANSWER | {"seed": first}))
    monkeypatch.setattr("sys.argv", ["tally", "--runs", "100", "--seed", str(seed)])
    assert tally.main() == 0
    assert [(row.first, row.runs) for row in tally.rows()] == [seeds]


def test_a_version_has_one_row() -> None:
    text = tally.with_row(tally.PAGE.read_text(encoding="utf-8"), ROW)
    other = replace(ROW, version="9.9.8")
    assert {ROW, other} <= set(tally.rows(tally.with_row(text, other)))
    assert ROW not in tally.rows(tally.with_row(text, replace(ROW, first=0)))


def test_a_row_goes_to_the_end_of_the_table() -> None:
    text = tally.PAGE.read_text(encoding="utf-8")
    after = tally.with_row(text, ROW)
    assert after.replace(f"{ROW}\n", "") == text
    assert f"{ROW}\n{tally.END}" in after


def test_a_person_is_told_what_broke() -> None:
    told = tally.told(ANSWER)
    assert "seed 55 after 1.5 s: single-vip: two" in told
    assert "mutant b SURVIVED 2000 runs" in told
    assert '{"seed": 55}' in told
