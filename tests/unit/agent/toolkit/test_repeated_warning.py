from __future__ import annotations

import pytest
from structlog.testing import capture_logs

from agent.toolkit.errors import CoordinationError
from agent.toolkit.repeated_warning import REPEAT_INTERVAL_S, RepeatedWarning
from tests.polling import eventually_async
from tests.unit.agent.looped import looped
from tests.unit.agent.stage import ShiftedClock


def test_it_is_said_when_it_begins_and_once_a_minute() -> None:
    clock = ShiftedClock()
    trouble = RepeatedWarning("coordination.failed", "pg", clock)
    with capture_logs() as said:
        for reason in ("first", "again", "again"):
            trouble.warn(reason)
        clock.shift_s = 1.1 * REPEAT_INTERVAL_S
        trouble.warn("a minute later")
        trouble.clear()
        trouble.warn("anew")
    assert [(line["event"], line["group"], line["reason"]) for line in said] == [
        ("coordination.failed", "pg", reason) for reason in ("first", "a minute later", "anew")
    ]


async def test_a_coordinator_that_stays_away_is_not_said_with_each_try(monkeypatch: pytest.MonkeyPatch) -> None:
    tries: list[bool] = []

    async def identity() -> str:
        tries.append(True)
        raise CoordinationError("nobody is there")

    async with looped() as group:
        monkeypatch.setattr(group.stage.wires, "identity", identity)
        with capture_logs() as said:
            await group.loop.start()
            await eventually_async(lambda: len(tries) > 3, 10, "the loop retries several times")
    assert [line["reason"] for line in said if line["event"] == "coordination.failed"] == ["nobody is there"]
