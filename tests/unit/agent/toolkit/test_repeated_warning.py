import pytest
from structlog.testing import capture_logs

from agent.toolkit.errors import CoordinationError
from agent.toolkit.repeated_warning import REPEAT_INTERVAL_S, RepeatedWarning
from tests.polling import eventually_async
from tests.unit.agent.loop_harness import loop_harness
from tests.unit.agent.node_harness import ShiftedClock


def test_warning_is_logged_at_first_and_then_once_a_minute() -> None:
    clock = ShiftedClock()
    warning = RepeatedWarning("coordination.failed", "pg", clock)
    with capture_logs() as logs:
        for reason in ("first", "again", "again"):
            warning.warn(reason)
        clock.shift_s = 1.1 * REPEAT_INTERVAL_S
        warning.warn("a minute later")
        warning.clear()
        warning.warn("anew")
    assert [(line["event"], line["group"], line["reason"]) for line in logs] == [
        ("coordination.failed", "pg", reason) for reason in ("first", "a minute later", "anew")
    ]


async def test_lasting_coordinator_outage_is_not_logged_on_every_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts: list[bool] = []

    async def identity() -> str:
        attempts.append(True)
        raise CoordinationError("nobody is there")

    async with loop_harness() as group:
        monkeypatch.setattr(group.node.coordinator, "identity", identity)
        with capture_logs() as logs:
            await group.loop.start()
            await eventually_async(lambda: len(attempts) > 3, 10, "the loop retries several times")
    assert [line["reason"] for line in logs if line["event"] == "coordination.failed"] == ["nobody is there"]
