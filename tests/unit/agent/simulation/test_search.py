from __future__ import annotations

import pytest

from agent.simulation import run, search
from agent.simulation.engines import EngineName
from agent.simulation.report import RunTotals
from agent.simulation.run import TimedResult
from agent.simulation.world import RunResult


def ended(seed: int, drift: float = 0.0, engine: EngineName = EngineName.POSTGRES) -> TimedResult:
    assert engine is EngineName.POSTGRES
    return TimedResult(RunResult(seed, "one-history" if drift > 0.5 else None, "", 1.0, 1.0, 0, 0, 0, needs_operator=False), 0.1)


def test_each_seed_is_run_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "run_seed", ended)
    told: list[int] = []
    found = search.search(range(5, 25), 2, lambda tally, _: told.append(tally.runs))
    assert (found.totals.runs, found.is_complete) == (20, True)
    assert told == list(range(1, 21))
    assert found.totals.violations == 0


def test_an_interrupt_keeps_what_was_done(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(run, "run_seed", ended)

    def stop(tally: RunTotals, _: float) -> None:
        if tally.runs == 2:
            raise KeyboardInterrupt

    found = search.search(range(10**6), 2, stop)
    assert (found.totals.runs, found.is_complete) == (2, False)
