"""A condition that never becomes true fails the test."""

from __future__ import annotations

import pytest

from tests import polling
from tests.polling import eventually, eventually_async


@pytest.fixture(autouse=True)
def no_minimum_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(polling, "WAIT_LIMIT_S", 0.0)


def test_eventually_times_out_with_the_description_and_last_result() -> None:
    with pytest.raises(AssertionError, match=r"not within 0.1 s: the moon is up; the last answer was 0"):
        eventually(lambda: 0, within_s=0.1, what="the moon is up")


async def test_eventually_async_accepts_sync_and_async_conditions_and_times_out() -> None:
    results = iter([False, True])

    async def condition() -> bool:
        return next(results)

    assert await eventually_async(condition)
    assert await eventually_async(lambda: 3) == 3
    with pytest.raises(AssertionError, match="not within"):
        await eventually_async(lambda: False, within_s=0.05)
