import pytest

from tests.simulator import run
from tests.simulator.run import NO_ERROR
from tests.simulator.world import World
from tests.unit.simulator.worlds import plan_of

pytestmark = pytest.mark.extended


def test_unexpected_exception_ends_the_run_and_reports_its_location(monkeypatch: pytest.MonkeyPatch) -> None:
    def bug(_: World) -> None:
        raise KeyError("x")

    monkeypatch.setattr(World, "is_healthy", bug)
    result = run.run(plan_of(faults_s=1.0))
    assert result.violation == NO_ERROR
    assert result.sentence.startswith("KeyError: 'x' (")
    assert "in bug" in result.sentence or "bug)" in result.sentence
