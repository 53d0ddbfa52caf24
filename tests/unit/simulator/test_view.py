import io
import sys

import pytest
from rich.console import Console, RenderableType

from tests.simulator import view
from tests.simulator.phases import RunResult
from tests.simulator.report import MutantResult, RunTotals
from tests.simulator.run import TimedResult
from tests.simulator.scheduler import TraceLine
from tests.simulator.search import SearchResult


def render_text(*renderables: RenderableType) -> str:
    console = Console(file=io.StringIO(), width=200, markup=False, highlight=False)
    for renderable in renderables:
        console.print(renderable, soft_wrap=True)
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue()


def timed_run(seed: int, broken: str | None = None, healed_s: float | None = 1.0) -> TimedResult:
    return TimedResult(RunResult(seed, broken, "two take writes" if broken else "", 7.25, healed_s, 1, 1, 10, needs_operator=False), 0.1)


def tally_of(*timed: TimedResult) -> RunTotals:
    tally = RunTotals()
    for run in timed:
        tally.add(run)
    return tally


def test_report_names_the_broken_invariant_and_its_seed() -> None:
    output = render_text(view.report(SearchResult(tally_of(timed_run(1), timed_run(2, "single-writer", None)), 0.5, is_complete=False)))
    assert "2 runs (interrupted), 1 violations" in output
    assert "1  single-writer" in output
    assert "seed 2 after 7.2 s: single-writer: two take writes" in output
    assert "up to 1 s       1 " in output
    assert "0.5 s: 4.0 runs per second, 10.0 per second and core" in output


def test_report_of_zero_runs_is_rendered() -> None:
    assert "no run recovered" in render_text(view.report(SearchResult(RunTotals(), 0.0, is_complete=False)))


def test_histogram_has_a_row_for_the_slowest_recoveries() -> None:
    output = render_text(view.report(SearchResult(tally_of(timed_run(1, healed_s=70.0)), 1.0, is_complete=True)))
    assert "over 64 s       1 █" in output


def test_trace_shows_the_number_of_omitted_lines() -> None:
    console = Console(file=io.StringIO(), width=200, markup=False)
    view.show_trace(console, [TraceLine(1.0, "h1", "service.down", "[it] crashed")], hidden=7)
    assert isinstance(console.file, io.StringIO)
    output = console.file.getvalue()
    assert "7 earlier lines" in output
    assert "[it] crashed" in output, "data is not interpreted as markup"


@pytest.mark.parametrize(
    ("ending", "expected"),
    [
        (timed_run(1, "one-history", None).result, "BROKEN one-history: two take writes"),
        (timed_run(1).result, "recovered 1.0 s"),
        (RunResult(1, None, "", 1.0, None, 0, 0, 0, needs_operator=True), "needs an operator"),
    ],
)
def test_verdict_line_states_the_outcome_of_the_run(ending: RunResult, expected: str) -> None:
    console = Console(file=io.StringIO(), width=200)
    view.show_verdict(console, ending)
    assert isinstance(console.file, io.StringIO)
    assert expected in console.file.getvalue()


def test_mutant_summary_shows_how_many_were_caught() -> None:
    caught = MutantResult("a", "single-vip", caught=True, runs=3, seed=2, sentence="x")
    assert "1 mutants, all caught" in render_text(view.mutants([caught]))


def test_progress_is_shown_only_on_a_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    class Terminal(io.StringIO):
        def isatty(self) -> bool:
            return True

    for stream, is_shown in ((io.StringIO(), False), (Terminal(), True)):
        monkeypatch.setattr(sys, "stderr", stream)
        progress = view.Progress(10)
        progress.update(tally_of(timed_run(1)), 0.05)
        assert stream.getvalue() == "", "updates are rate-limited"
        progress.update(tally_of(timed_run(1)), 1.0)
        assert ("1 of 10 runs, 1.0 per second, 0 violations" in stream.getvalue()) is is_shown
        progress.clear()
        assert stream.getvalue().endswith("\r\x1b[K") is is_shown
