from __future__ import annotations

import asyncio

import pytest

from actions import instance_action
from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_action import InstanceAction
from tests.guards import GUARD
from tests.unit.actions.examples import instance


class Example(InstanceAction[int]):
    why = ""

    def __init__(self, raised: BaseException | None = None) -> None:
        super().__init__(instance(query_timeout_s=0.1))
        self.raised = raised

    def timeout_reason(self) -> str:
        return self.why

    def _processes(self) -> tuple[int, ...]:
        return (4711,)

    async def _apply(self, guard: Guard) -> int:
        await guard.step("only")
        if self.raised is not None:
            raise self.raised
        await asyncio.Event().wait()
        return 1


async def test_the_deadline_is_total_and_says_why_when_it_is_known() -> None:
    action = Example()
    with pytest.raises(ActionTimeout, match=r"^example timed out after 0.1 s$"):
        await action.apply(GUARD)
    action.why = "replay is blocked"
    with pytest.raises(ActionTimeout, match=r"0\.1 s: replay is blocked"):
        await action.apply(GUARD)


@pytest.mark.parametrize(
    ("raised", "sentence"),
    [
        (PermissionError(1, "Operation not permitted", "/data/x"), "example failed: Operation not permitted (/data/x)"),
        (ActionError("as it is"), "as it is"),
    ],
)
async def test_every_failure_is_one_sentence(raised: Exception, sentence: str) -> None:
    with pytest.raises(ActionError) as caught:
        await Example(raised).apply(GUARD)
    assert str(caught.value) == sentence


async def test_a_cancellation_goes_through() -> None:
    with pytest.raises(asyncio.CancelledError):
        await Example(asyncio.CancelledError()).apply(GUARD)


async def test_what_survives_a_kill_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    killed: list[tuple[str, int, float]] = []
    monkeypatch.setattr(instance_action, "kill_tree", lambda *target: killed.append(target))
    with pytest.raises(ActionError, match=r"after SIGKILL: 4711$"):
        await Example()._kill(0.5)
    assert killed == [("/data", instance().owner_uid, 0.5)]
