import asyncio

import pytest

from actions import instance_action
from actions.base import ActionError, ActionTimeout, Guard
from actions.instance_action import InstanceAction
from tests.guards import GUARD
from tests.unit.actions.examples import instance


class ExampleAction(InstanceAction[int]):
    reason = ""

    def __init__(self, error: BaseException | None = None) -> None:
        super().__init__(instance(query_timeout_s=0.1))
        self.error = error

    def timeout_reason(self) -> str:
        return self.reason

    def _processes(self) -> tuple[int, ...]:
        return (4711,)

    async def _apply(self, guard: Guard) -> int:
        await guard.step("only")
        if self.error is not None:
            raise self.error
        await asyncio.Event().wait()
        return 1


async def test_timeout_covers_the_whole_action_and_includes_a_known_reason() -> None:
    action = ExampleAction()
    with pytest.raises(ActionTimeout, match=r"^example_action timed out after 0.1 s$"):
        await action.apply(GUARD)
    action.reason = "replay is blocked"
    with pytest.raises(ActionTimeout, match=r"0\.1 s: replay is blocked"):
        await action.apply(GUARD)


@pytest.mark.parametrize(
    ("error", "sentence"),
    [
        (PermissionError(1, "Operation not permitted", "/data/x"), "example_action failed: Operation not permitted (/data/x)"),
        (ActionError("as it is"), "as it is"),
    ],
)
async def test_every_failure_becomes_a_one_line_action_error(error: Exception, sentence: str) -> None:
    with pytest.raises(ActionError) as caught:
        await ExampleAction(error).apply(GUARD)
    assert str(caught.value) == sentence


async def test_cancellation_is_propagated() -> None:
    with pytest.raises(asyncio.CancelledError):
        await ExampleAction(asyncio.CancelledError()).apply(GUARD)


async def test_processes_that_survive_a_kill_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    killed: list[tuple[str, int, float]] = []
    monkeypatch.setattr(instance_action, "kill_tree", lambda *target, **_: killed.append(target))
    with pytest.raises(ActionError, match=r"after SIGKILL: 4711$"):
        await ExampleAction()._kill(0.5)
    assert killed == [("/data", instance().owner_uid, 0.5)]
