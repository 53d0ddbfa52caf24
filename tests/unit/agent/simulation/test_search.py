from __future__ import annotations

import pytest

from agent.simulation import run, search
from agent.simulation.engines import EngineName
from agent.simulation.report import RunTotals
from agent.simulation.run import TimedResult
from agent.simulation.world import RunResult


def fake_run_seed(seed: int, drift: float = 0.0, engine: EngineName = EngineName.POSTGRES) -> TimedResult:
    assert engine is EngineName.POSTGRES
    return TimedResult(RunResult(seed, "one-history" if drift > 0.5 else None, "", 1.0, 1.0, 0, 0, 0, needs_operator=False), 0.1)


def test_each_seed_is_run_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "run_seed", fake_run_seed)
    progress: list[int] = []
    result = search.search(range(5, 25), 2, lambda totals, _: progress.append(totals.runs))
    assert (result.totals.runs, result.is_complete) == (20, True)
    assert progress == list(range(1, 21))
    assert result.totals.violations == 0


def test_interrupted_search_keeps_its_totals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "run_seed", fake_run_seed)

    def stop(totals: RunTotals, _: float) -> None:
        if totals.runs == 2:
            raise KeyboardInterrupt

    result = search.search(range(10**6), 2, stop)
    assert (result.totals.runs, result.is_complete) == (2, False)
