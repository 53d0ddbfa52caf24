"""The environment and the guard of a hook. How commands are run is tested in test_command.py."""

import asyncio
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.hook import HookEvent, Role, run_hook
from tests.guards import GUARD
from tests.polling import eventually_async

EVENT = HookEvent("pg-main", 7, Role.ELECTED, "pg1")


async def hook(script: str, guard: Guard = GUARD) -> str:
    return await run_hook(("/bin/sh", "-c", script), 10.0, EVENT, guard)


async def test_hook_gets_the_event_in_its_environment_but_no_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECRET", "hush")
    output = await hook('echo "$QUORATE_GROUP $QUORATE_EPOCH $QUORATE_ROLE $QUORATE_NODE [$SECRET] $PWD"')
    assert output == "pg-main 7 elected pg1 [] /"


async def test_error_identifies_the_failed_command_as_a_hook() -> None:
    with pytest.raises(ActionError, match=r"^hook /bin/sh exited with code 3: no space$"):
        await hook("echo no space >&2; exit 3")


async def test_hook_is_not_run_when_the_guard_refuses(tmp_path: Path) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    with pytest.raises(ActionTooLate):
        await hook(f"touch {tmp_path}/ran", Guard(refuse))
    assert not (tmp_path / "ran").exists()


async def test_running_hook_is_killed_when_the_guard_starts_refusing(tmp_path: Path) -> None:
    """Otherwise a slow hook of the former leader could reset an address that the new leader has already set."""
    expired: list[bool] = []

    def permit() -> None:
        if expired:
            raise ActionTooLate("another leads")

    task = asyncio.create_task(hook(f"touch {tmp_path}/began; sleep 30; touch {tmp_path}/done", Guard(permit)))
    await eventually_async((tmp_path / "began").exists)
    expired.append(True)
    with pytest.raises(ActionTooLate, match="another leads"):
        await task
    assert not (tmp_path / "done").exists()
