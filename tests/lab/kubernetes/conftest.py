"""Adds the pods' logs to the report of a failed test."""

from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and report.when == "call" and (group := item.funcargs.get("group")) is not None:
        report.sections.append(("pods", group.cluster.logs()))
    return report
