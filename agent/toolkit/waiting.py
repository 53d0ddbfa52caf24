"""An interruptible sleep, used by the agent's loops between iterations."""

from __future__ import annotations

import asyncio


async def wait_for_event(bell: asyncio.Event, within_s: float) -> None:
    """Wait until the event is set. The timeout also sets it, which suits loops that continue either way and then clear it.

    A fifth of the cost of `asyncio.timeout`, which has to cancel its task and to take that back.
    """
    if bell.is_set():
        return
    timer = asyncio.get_running_loop().call_later(within_s, bell.set)
    try:
        await bell.wait()
    finally:
        timer.cancel()
