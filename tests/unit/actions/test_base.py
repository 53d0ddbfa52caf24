from __future__ import annotations

import asyncio

import pytest

from actions.base import ActionAbandoned, CancellableWait


async def test_patience_that_ends_lets_go_of_what_only_waits() -> None:
    patience = CancellableWait()
    asyncio.get_running_loop().call_soon(patience.cancel, "pg2 leads no more")
    with pytest.raises(ActionAbandoned, match="pg2 leads no more"):
        async with patience.scope():
            await asyncio.Event().wait()
    patience.cancel("a second time it says nothing")
    with pytest.raises(ActionAbandoned, match="pg2 leads no more"):
        async with patience.scope():
            pytest.fail("a cancelled wait must not be entered")


async def test_a_deadline_inside_is_not_taken_for_the_end_of_patience() -> None:
    with pytest.raises(TimeoutError):
        async with CancellableWait().scope(), asyncio.timeout(0):
            await asyncio.Event().wait()


async def test_a_deadline_outside_is_kept() -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0), CancellableWait().scope():
            await asyncio.Event().wait()
