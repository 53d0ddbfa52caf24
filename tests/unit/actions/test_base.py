import asyncio

import pytest

from actions.base import ActionAbandoned, CancellableWait


async def test_cancel_abandons_current_and_later_waits() -> None:
    wait = CancellableWait()
    asyncio.get_running_loop().call_soon(wait.cancel, "pg2 leads no more")
    with pytest.raises(ActionAbandoned, match="pg2 leads no more"):
        async with wait.scope():
            await asyncio.Event().wait()
    wait.cancel("a second time it says nothing")
    with pytest.raises(ActionAbandoned, match="pg2 leads no more"):
        async with wait.scope():
            pytest.fail("a cancelled wait must not be entered")


async def test_inner_timeout_is_not_mistaken_for_a_cancellation() -> None:
    with pytest.raises(TimeoutError):
        async with CancellableWait().scope(), asyncio.timeout(0):
            await asyncio.Event().wait()


async def test_outer_timeout_interrupts_a_cancellable_wait() -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0), CancellableWait().scope():
            await asyncio.Event().wait()
