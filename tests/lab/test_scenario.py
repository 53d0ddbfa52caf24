"""Every lab scenario is valid, including those that only `make lab` runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.lab.scenario import load

pytestmark = pytest.mark.extended

SCENARIO_FILES = sorted((Path(__file__).parent / "scenarios").rglob("*.yaml"))


@pytest.mark.parametrize("file", SCENARIO_FILES, ids=lambda file: file.stem)
def test_every_scenario_is_valid_and_has_a_description(file: Path) -> None:
    assert load(file).about
