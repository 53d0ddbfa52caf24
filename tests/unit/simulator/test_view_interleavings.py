import json

import pytest

from tests.simulator import view
from tests.simulator.command import main
from tests.simulator.stepped import interleavings
from tests.simulator.stepped.interleavings import ExplorationResult, Violation


def explored(*, violation: Violation | None = None, is_complete: bool = False) -> ExplorationResult:
    return ExplorationResult("a calm pair", 120, 300, 40, 14, {"a": 7, "b": 6}, 3, 1.25, is_complete, violation)


BROKEN = Violation("single-writer", "a and b take writes at once", ("a: turn", "b: turn"))


@pytest.fixture
def explorer_results(monkeypatch: pytest.MonkeyPatch) -> list[ExplorationResult]:
    results: list[ExplorationResult] = []
    monkeypatch.setattr(interleavings, "CONFIGURATIONS", interleavings.CONFIGURATIONS[:1])
    monkeypatch.setattr(interleavings, "explore", lambda _configuration, _limit: results[0])
    return results


def test_exploration_coverage_is_printed(explorer_results: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    explorer_results.append(explored())
    assert main(["--interleavings", "120"]) == 0
    output = capsys.readouterr().out
    for text in ("a calm pair", "14 steps", "a 7, b 6", "120", "300", "nothing"):
        assert text in output


def test_violation_is_shown_with_its_schedule(explorer_results: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    explorer_results.append(explored(violation=BROKEN))
    assert main(["--interleavings", "120"]) == 1
    output = capsys.readouterr().out
    assert "a and b take writes at once" in output
    assert "  b: turn" in output


def test_json_output_has_violations_and_depth(explorer_results: list[ExplorationResult], capsys: pytest.CaptureFixture[str]) -> None:
    explorer_results.append(explored(violation=BROKEN))
    assert main(["--interleavings", "120", "--output", "json"]) == 1
    output = json.loads(capsys.readouterr().out)
    assert (output["violations"], output["interleavings"][0]["depth"]) == (1, 14)


def test_table_shows_the_depth_as_all_only_for_a_complete_exploration() -> None:
    table = view.table([explored(), explored(is_complete=True)])
    assert list(table.columns[1].cells) == ["14 steps", "all"]


def test_real_explorer_output_is_rendered(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(interleavings, "CONFIGURATIONS", interleavings.CONFIGURATIONS[:1])
    assert main(["--interleavings", "150"]) == 0
    assert interleavings.CONFIGURATIONS[0].name in capsys.readouterr().out
