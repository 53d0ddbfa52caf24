"""The only permitted ways to skip a test: `left_out(reason, hint)`, which fails with CI=true, and `does_not_apply(reason)`.

A skip that goes unnoticed hides a gap in the tests, so one line above pytest's summary lists what was missing and how to get it.
tests/tidy forbids pytest.skip and similar functions everywhere else.

PYTEST_DONT_REWRITE: fixtures import this module before pytest loads it as a plugin, and it asserts nothing.
"""

from __future__ import annotations

import os
from collections import Counter
from pathlib import Path
from typing import NoReturn

import pytest

from tests.install import needs

DOES_NOT_APPLY = "does not apply: "


def left_out(reason: str, hint: str) -> NoReturn:
    """Skip the running test or fixture. `reason` states what is missing and what for, and `hint` how to get it."""
    if os.environ.get("CI", "").lower() in {"1", "true"}:
        pytest.fail(f"with CI=true nothing may be missing: {reason} ({hint})", pytrace=False)
    pytest.skip(f"{reason} ({hint})")


def require_part(name: str) -> Path:
    """Return the location of a part from tests/install/needs.py, or skip the test if it is missing."""
    path = needs.find(name)
    if path is None:
        left_out(needs.PARTS[name].left_out, needs.PARTS[name].hint)
    return path


def does_not_apply(reason: str) -> NoReturn:
    """Skip a test of a shared suite that does not apply to this implementation. Nothing is missing, so it is skipped even in CI."""
    pytest.skip(f"{DOES_NOT_APPLY}{reason}")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    reasons = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.stats.get("skipped", ()))
    if missing := [f"{count} skipped: {reason}" for reason, count in reasons.most_common() if not reason.startswith(DOES_NOT_APPLY)]:
        terminalreporter.write_line("; ".join(missing), yellow=True)
