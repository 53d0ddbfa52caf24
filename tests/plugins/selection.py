"""Marks the tests that tests/extended.py lists, so that `-m extended` and `-m "not extended"` select by that table."""

from __future__ import annotations

import pytest

from tests.extended import is_extended


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if is_extended(item.nodeid):
            item.add_marker(pytest.mark.extended)
