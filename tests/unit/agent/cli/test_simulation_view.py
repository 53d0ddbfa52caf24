from __future__ import annotations

import io
import sys

import pytest
from rich.console import Console, RenderableType

from agent.cli import simulation_view as view
from agent.simulation.report import MutantResult, RunTotals
from agent.simulation.run import TimedResult
from agent.simulation.search import SearchResult
from agent.simulation.world import RunResult, TraceLine


def text(*things: RenderableType) -> str:
    console = Console(file=io.StringIO(), width=200, markup=False, highlight=False)
    for thing in things:
        console.print(thing, soft_wrap=True)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def ended(seed: int, broken: str | None = None, healed_s: float | None = 1.0) -> TimedResult:
    return TimedResult(RunResult(seed, broken, "two take writes" if broken else "", 7.25, healed_s, 1, 1, 10, needs_operator=False), 0.1)


def tally_of(*timed: TimedResult) -> RunTotals:
    tally = RunTotals()
    for each in timed:
        tally.add(each)
    return tally


def test_a_report_names_what_broke_and_where() -> None:
    told = text(view.report(SearchResult(tally_of(ended(1), ended(2, "single-writer", None)), 0.5, is_complete=False)))
    assert "2 runs (interrupted), 1 violations" in told
    assert "1  single-writer" in told
    assert "seed 2 after 7.2 s: single-writer: two take writes" in told
    assert "up to 1 s       1 " in told
    assert "0.5 s: 4.0 runs per second, 10.0 per second and core" in told


def test_nothing_done_is_no_error() -> None:
    assert "no run recovered" in text(view.report(SearchResult(RunTotals(), 0.0, is_complete=False)))


def test_what_took_longest_has_its_row() -> None:
    told = text(view.report(SearchResult(tally_of(ended(1, healed_s=70.0)), 1.0, is_complete=True)))
    assert "over 64 s       1 █" in told


def test_a_trace_says_how_many_lines_came_before() -> None:
    console = Console(file=io.StringIO(), width=200, markup=False)
    view.show_trace(console, [TraceLine(1.0, "h1", "service.down", "[it] crashed")], hidden=7)
    assert isinstance(console.file, io.StringIO)
    told = console.file.getvalue()
    assert "7 earlier lines" in told
    assert "[it] crashed" in told, "data is not interpreted as markup"


@pytest.mark.parametrize(
    ("ending", "said"),
    [
        (ended(1, "one-history", None).result, "BROKEN one-history: two take writes"),
        (ended(1).result, "recovered 1.0 s"),
        (RunResult(1, None, "", 1.0, None, 0, 0, 0, needs_operator=True), "needs an operator"),
    ],
)
def test_the_last_word(ending: RunResult, said: str) -> None:
    console = Console(file=io.StringIO(), width=200)
    view.show_verdict(console, ending)
    assert isinstance(console.file, io.StringIO)
    assert said in console.file.getvalue()


def test_mutants_are_counted() -> None:
    caught = MutantResult("a", "single-vip", caught=True, runs=3, seed=2, sentence="x")
    assert "1 mutants, all caught" in text(view.mutants([caught]))


def test_progress_is_for_terminals(monkeypatch: pytest.MonkeyPatch) -> None:
    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    for stream, is_told in ((io.StringIO(), False), (Terminal(), True)):
        monkeypatch.setattr(sys, "stderr", stream)
        progress = view.Progress(10)
        progress.tell(tally_of(ended(1)), 0.05)
        assert stream.getvalue() == "", "updates are rate-limited"
        progress.tell(tally_of(ended(1)), 1.0)
        assert ("1 of 10 runs, 1.0 per second, 0 violations" in stream.getvalue()) is is_told
        progress.clear()
        assert stream.getvalue().endswith("\r\x1b[K") is is_told
