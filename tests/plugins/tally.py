"""Counts the results of a pytest run by tier, and writes them to the file in QUORATE_TALLY for tests/run.py.

A failed setup and a file that cannot be collected count as failures. Under xdist, only the controller counts.
"""

from __future__ import annotations

import json
import os
from collections import Counter
from pathlib import Path

import pytest

from tests.plugins.left_out import DOES_NOT_APPLY, POSTPONED, PROPERTY

VARIABLE = "QUORATE_TALLY"


class Tally:
    """Collects the results from pytest's reports."""

    def __init__(self, target: Path) -> None:
        self.target = target
        self.counts: dict[str, Counter[str]] = {}
        self.left_out: dict[str, str] = {}
        self.postponed: list[str] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.skipped and _skip_reason(report).startswith(POSTPONED):
            self.postponed.append(report.nodeid)
            return
        if report.failed or report.skipped or report.when == "call":
            self._count(report.nodeid, report.outcome)
        if report.skipped:
            self.left_out |= _left_out(report)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._count(report.nodeid, "failed")

    def pytest_sessionfinish(self) -> None:
        tally = {"counts": self.counts, "left_out": self.left_out, "postponed": self.postponed}
        self.target.write_text(json.dumps(tally), encoding="utf-8")

    def _count(self, nodeid: str, outcome: str) -> None:
        parts = nodeid.split("::", maxsplit=1)[0].split("/")
        tier = parts[1] if len(parts) > 1 and parts[0] == "tests" else parts[0]
        self.counts.setdefault(tier, Counter())[outcome] += 1


def _left_out(report: pytest.TestReport) -> dict[str, str]:
    """Return the reason and hint of a skipped test. A skip that bypasses left_out() is reported too, so that none goes unnoticed."""
    for name, value in report.user_properties:
        if name == PROPERTY and isinstance(value, (list, tuple)):
            reason, hint = value
            return {str(reason): str(hint)}
    skip_reason = _skip_reason(report)
    return {} if skip_reason.startswith(DOES_NOT_APPLY) else {skip_reason: f"skipped without a way to get it: {report.nodeid}"}


def _skip_reason(report: pytest.TestReport) -> str:
    return str(report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr).removeprefix("Skipped: ")


def pytest_configure(config: pytest.Config) -> None:
    target = os.environ.get(VARIABLE)
    if target and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Tally(Path(target)), "quorate-tally")
