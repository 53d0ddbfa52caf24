"""The only permitted ways to skip a test: `left_out(reason, hint)`, which fails with --forbid-skips, and `does_not_apply(reason)`.

A skip that goes unnoticed hides a gap in the tests, so one line above pytest's summary lists what was missing and how to get it.
tests/tidy forbids pytest.skip and similar functions everywhere else.

PYTEST_DONT_REWRITE: fixtures import this module before pytest loads it as a plugin, and it asserts nothing.
"""

from collections import Counter
from collections.abc import Generator
from pathlib import Path
from typing import NoReturn

import pytest

from tests.install import needs

DOES_NOT_APPLY = "does not apply: "


def left_out(reason: str, hint: str) -> NoReturn:
    """Skip the running test or fixture. `reason` states what is missing and what for, and `hint` how to get it."""
    pytest.skip(f"{reason} ({hint})")


def require_part(name: str) -> Path:
    """Return the location of a part from tests/install/needs.py, or skip the test if it is missing."""
    path = needs.find(name)
    if path is None:
        left_out(needs.PARTS[name].left_out, needs.PARTS[name].hint)
    return path


def does_not_apply(reason: str) -> NoReturn:
    """Skip a test of a shared suite that does not apply to this implementation. Nothing is missing, so --forbid-skips permits it."""
    pytest.skip(f"{DOES_NOT_APPLY}{reason}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--forbid-skips", action="store_true", help="fail a test that lacks something, unless make smoke will run it")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    runs_later = item.config.option.default and item.get_closest_marker("smoke")
    if report.skipped and item.config.option.forbid_skips and not runs_later and (reason := _missing(report)):
        report.outcome = "failed"
        report.longrepr = f"{reason}. Only a default test that is also marked `smoke` may be skipped"
    return report


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if reasons := Counter(filter(None, map(_missing, terminalreporter.stats.get("skipped", ())))):
        terminalreporter.write_line("; ".join(f"{count} skipped: {reason}" for reason, count in reasons.most_common()), yellow=True)


def _missing(report: pytest.TestReport) -> str:
    reason = report.longrepr[2].removeprefix("Skipped: ")
    return "" if reason.startswith(DOES_NOT_APPLY) else reason
