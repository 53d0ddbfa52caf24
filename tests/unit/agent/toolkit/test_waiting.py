import asyncio

import pytest

from agent.toolkit.waiting import wait_for_event, wait_for_future


async def test_setting_the_event_ends_the_wait() -> None:
    wakeup = asyncio.Event()
    asyncio.get_running_loop().call_soon(wakeup.set)
    async with asyncio.timeout(60):
        await wait_for_event(wakeup, 60)
        await wait_for_event(wakeup, 60)


async def test_event_is_set_when_the_timeout_expires() -> None:
    wakeup = asyncio.Event()
    await wait_for_event(wakeup, 0.001)
    assert wakeup.is_set()


async def test_cancelled_wait_leaves_no_timer_behind() -> None:
    wakeup = asyncio.Event()
    waiter = asyncio.create_task(wait_for_event(wakeup, 0.05))
    await wait_for_event(asyncio.Event(), 0.001)
    waiter.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiter
    await wait_for_event(asyncio.Event(), 0.1)
    assert not wakeup.is_set()


async def test_timeout_or_cancellation_of_a_waiter_does_not_cancel_the_future() -> None:
    future = asyncio.get_running_loop().create_future()
    waiter = asyncio.create_task(wait_for_future(future, None))
    await wait_for_future(future, 0.001)
    waiter.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiter
    assert not future.done()
    asyncio.get_running_loop().call_soon(future.cancel)
    async with asyncio.timeout(60):
        await wait_for_future(future, None)
    assert future.cancelled()
