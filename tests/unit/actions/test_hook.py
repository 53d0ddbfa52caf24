"""The environment and the guard of a hook. How commands are run is tested in test_command.py."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate, Guard
from actions.hook import HookEvent, Role, run_hook
from tests.guards import GUARD
from tests.polling import eventually_async

OCCASION = HookEvent("pg-main", 7, Role.ELECTED, "pg1")


async def hook(script: str, guard: Guard = GUARD) -> str:
    return await run_hook(("/bin/sh", "-c", script), 10.0, OCCASION, guard)


async def test_it_is_told_who_became_what_and_no_secret(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SECRET", "hush")
    said = await hook('echo "$QUORATE_GROUP $QUORATE_EPOCH $QUORATE_ROLE $QUORATE_NODE [$SECRET] $PWD"')
    assert said == "pg-main 7 elected pg1 [] /"


async def test_one_that_fails_is_called_a_hook() -> None:
    with pytest.raises(ActionError, match=r"^hook /bin/sh exited with code 3: no space$"):
        await hook("echo no space >&2; exit 3")


async def test_it_is_not_run_without_permission(tmp_path: Path) -> None:
    def refuse() -> None:
        raise ActionTooLate("over")

    with pytest.raises(ActionTooLate):
        await hook(f"touch {tmp_path}/ran", Guard(refuse))
    assert not (tmp_path / "ran").exists()


async def test_one_that_outlives_its_permission_is_ended(tmp_path: Path) -> None:
    """Otherwise a slow hook of the former leader could reset an address that the new leader has already set."""
    over: list[bool] = []

    def permit() -> None:
        if over:
            raise ActionTooLate("another leads")

    running = asyncio.create_task(hook(f"touch {tmp_path}/began; sleep 30; touch {tmp_path}/done", Guard(permit)))
    await eventually_async((tmp_path / "began").exists)
    over.append(True)
    with pytest.raises(ActionTooLate, match="another leads"):
        await running
    assert not (tmp_path / "done").exists()
