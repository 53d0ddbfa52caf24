"""Replays the shrunk plans that once violated an invariant. Each file is named after the bug that it found."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.simulation import faults, run
from agent.simulation.plan import Plan
from agent.toolkit import codec
from tests.simulation.failing import PLANS, complaint

FILES = sorted(PLANS.glob("*.json"))


def test_there_are_some() -> None:
    assert FILES


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_what_broke_once_holds(file: Path) -> None:
    with run.quiet():
        found = complaint(codec.loads(Plan, file.read_bytes()), tries=0)
    if found is not None:
        pytest.fail(found, pytrace=False)


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_plan_is_readable_and_knows_its_faults(file: Path) -> None:
    plan = codec.loads(Plan, file.read_bytes())
    assert {fault.kind for fault in plan.faults} <= set(faults.KINDS)
