"""A condition that never becomes true fails the test."""

from __future__ import annotations

import pytest

from tests import polling
from tests.polling import eventually, eventually_async


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(polling, "PATIENCE_S", 0.0)


def test_it_fails_in_time_and_names_what_did_not_happen() -> None:
    with pytest.raises(AssertionError, match=r"not within 0.1 s: the moon is up; the last answer was 0"):
        eventually(lambda: 0, within_s=0.1, what="the moon is up")


async def test_the_same_in_an_event_loop() -> None:
    answers = iter([False, True])

    async def ask() -> bool:
        return next(answers)

    assert await eventually_async(ask)
    assert await eventually_async(lambda: 3) == 3
    with pytest.raises(AssertionError, match="not within"):
        await eventually_async(lambda: False, within_s=0.05)
