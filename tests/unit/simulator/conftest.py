"""Runs all simulations inside `run.quiet`, once per module, because suspending the garbage collector scans all of pytest's objects."""

from collections.abc import Iterator

import pytest

from tests.simulator import run


@pytest.fixture(autouse=True, scope="module")
def quiet() -> Iterator[None]:
    with run.quiet():
        yield
