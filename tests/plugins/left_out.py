"""The only permitted ways to skip a test: `left_out(reason, hint)`, which fails with CI=true, and `does_not_apply(reason)`.

A skip that goes unnoticed hides a gap in the tests. The reason is therefore attached to the report as the user property `left_out`, also on
xdist workers, and tests/run.py lists all reasons at the end. tests/tidy forbids pytest.skip and similar functions everywhere else.

PYTEST_DONT_REWRITE: fixtures import this module before pytest loads it as a plugin, and it asserts nothing.
"""

from __future__ import annotations

import os
from collections.abc import Generator
from pathlib import Path
from typing import NoReturn

import pytest
from _pytest.outcomes import Skipped  # = pytest.skip.Exception, by the name that a type checker can read

from tests.install import needs

PROPERTY = "left_out"
DOES_NOT_APPLY = "does not apply: "
POSTPONED = "postponed until it is built: "
BUILDING = "QUORATE_BUILDING"
"""Set by tests/run.py: the parts that it is building, separated by commas. It runs the tests that need one again afterwards."""
DEFAULT_ONLY = "QUORATE_DEFAULT_PARTS_ONLY"
"""Set by `make test`, whose result must not depend on which other parts a machine happens to have."""


class LeftOut(Skipped):
    """This machine cannot run the test. The exception has the reason, and a hint on how to fix that."""

    def __init__(self, reason: str, hint: str) -> None:
        super().__init__(f"LEFT OUT: {reason} ({hint})")
        self.reason = reason
        self.hint = hint


def left_out(reason: str, hint: str) -> NoReturn:
    """Skip the running test or fixture. `reason` states what is missing and what for, and `hint` how to get it."""
    if is_ci():
        pytest.fail(f"with CI=true nothing may be missing: {reason} ({hint})", pytrace=False)
    raise LeftOut(reason, hint)


def require_part(name: str) -> Path:
    """Return the location of a part from tests/install/needs.py, or skip the test if it is missing."""
    if os.environ.get(DEFAULT_ONLY) and name not in needs.DEFAULT_PARTS:
        pytest.fail(f"`make test` does not provide {name}; mark this test `extended`", pytrace=False)
    path = needs.find(name)
    if path is None:
        if name in os.environ.get(BUILDING, "").split(","):
            raise Skipped(f"{POSTPONED}{name}")
        part = needs.PARTS[name]
        left_out(part.left_out, part.hint)
    return path


def does_not_apply(reason: str) -> NoReturn:
    """Skip a test of a shared suite that does not apply to this implementation. Nothing is missing, so it is skipped even in CI."""
    raise Skipped(f"{DOES_NOT_APPLY}{reason}")


def is_ci() -> bool:
    """Return whether this is a CI run, in which a missing part is a failure."""
    return os.environ.get("CI", "").lower() in {"1", "true"}


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if call.excinfo is not None and isinstance(call.excinfo.value, LeftOut):
        report.user_properties.append((PROPERTY, [call.excinfo.value.reason, call.excinfo.value.hint]))
    return report
