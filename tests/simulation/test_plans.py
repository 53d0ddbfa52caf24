"""Replays the shrunk plans that once violated an invariant. Each file is named after the bug that it found."""

from pathlib import Path

import pytest

from agent.toolkit import codec
from tests.simulation.failure_report import PLANS, failure_report
from tests.simulator import run
from tests.simulator.phases import INJECTORS
from tests.simulator.plan import Plan

PLAN_FILES = sorted(PLANS.glob("*.json"))


def test_saved_plans_exist() -> None:
    assert PLAN_FILES


@pytest.mark.extended
@pytest.mark.parametrize("file", PLAN_FILES, ids=lambda file: file.stem)
def test_saved_plan_violates_no_invariant(file: Path) -> None:
    with run.quiet():
        report = failure_report(codec.loads(Plan, file.read_bytes()), tries=0)
    if report is not None:
        pytest.fail(report, pytrace=False)


@pytest.mark.parametrize("file", PLAN_FILES, ids=lambda file: file.stem)
def test_saved_plan_parses_and_uses_only_known_faults(file: Path) -> None:
    plan = codec.loads(Plan, file.read_bytes())
    assert {fault.kind for fault in plan.faults} <= set(INJECTORS)
