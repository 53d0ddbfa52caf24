from __future__ import annotations

import json

import pytest

from agent.cli import simulation_view
from agent.cli.main import run
from agent.simulation.stepped import interleavings
from agent.simulation.stepped.interleavings import ExplorationResult, Violation


def explored(*, violation: Violation | None = None, is_complete: bool = False) -> ExplorationResult:
    return ExplorationResult("a calm pair", 120, 300, 40, 14, {"a": 7, "b": 6}, 3, 1.25, is_complete, violation)


BROKEN = Violation("single-writer", "a and b take writes at once", ("a: turn", "b: turn"))


@pytest.fixture
def found(monkeypatch: pytest.MonkeyPatch) -> list[ExplorationResult]:
    answers: list[ExplorationResult] = []
    monkeypatch.setattr(interleavings, "CONFIGURATIONS", interleavings.CONFIGURATIONS[:1])
    monkeypatch.setattr(interleavings, "explore", lambda _configuration, _limit: answers[0])
    return answers


def test_what_was_covered_is_said_exactly(found: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    found.append(explored())
    assert run(["simulate", "--interleavings", "120"]) == 0
    said = capsys.readouterr().out
    for words in ("a calm pair", "14 steps", "a 7, b 6", "120", "300", "nothing"):
        assert words in said


def test_what_broke_is_shown_with_its_schedule(found: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    found.append(explored(violation=BROKEN))
    assert run(["simulate", "--interleavings", "120"]) == 1
    said = capsys.readouterr().out
    assert "a and b take writes at once" in said
    assert "  b: turn" in said


def test_as_json(found: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    found.append(explored(violation=BROKEN))
    assert run(["simulate", "--interleavings", "120", "--output", "json"]) == 1
    said = json.loads(capsys.readouterr().out)
    assert (said["violations"], said["interleavings"][0]["depth"]) == (1, 14)


def test_only_what_left_nothing_to_try_is_called_all() -> None:
    table = simulation_view.table([explored(), explored(is_complete=True)])
    assert list(table.columns[1].cells) == ["14 steps", "all"]


def test_the_real_explorer_answers_in_this_form(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(interleavings, "CONFIGURATIONS", interleavings.CONFIGURATIONS[:1])
    assert run(["simulate", "--interleavings", "150"]) == 0
    assert interleavings.CONFIGURATIONS[0].name in capsys.readouterr().out
