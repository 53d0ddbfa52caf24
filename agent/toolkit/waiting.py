"""Waiting for events and futures."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterable
from typing import Any


async def wait_for_event(event: asyncio.Event, timeout_s: float) -> None:
    """Wait until the event is set, or set it when the timeout expires.

    This suits a loop that continues in either case and then clears the event. It costs a fifth as much as `asyncio.timeout`, which has to
    cancel and then uncancel its task.
    """
    if event.is_set():
        return
    timer = asyncio.get_running_loop().call_later(timeout_s, event.set)
    try:
        await event.wait()
    finally:
        timer.cancel()


async def wait_for_future(future: asyncio.Future[Any], timeout_s: float | None) -> None:
    """Wait for one future, more cheaply than `asyncio.wait`. Neither the timeout nor a cancellation cancels the future."""
    if future.done():
        return
    loop = future.get_loop()
    woken = loop.create_future()

    def wake(_: object = None) -> None:
        if not woken.done():
            woken.set_result(None)

    future.add_done_callback(wake)
    timer = None if timeout_s is None else loop.call_later(timeout_s, wake)
    try:
        await woken
    finally:
        future.remove_done_callback(wake)
        if timer is not None:
            timer.cancel()


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None, timeout_s: float | None = None) -> None:
    """Cancel the tasks, skipping None, and wait until they have ended. The errors with which they end are discarded."""
    for task in filter(None, tasks):
        task.add_done_callback(discard_error)
    if cancelled := [task for task in filter(None, tasks) if task.cancel()]:
        await asyncio.wait(cancelled, timeout=timeout_s)


async def gather_or_cancel[T](awaitables: Iterable[Awaitable[T]]) -> list[T]:
    """Like `asyncio.gather`, but the first error cancels the others. Unlike a task group, it raises that error itself."""
    tasks = [asyncio.ensure_future(awaitable) for awaitable in awaitables]
    try:
        return await asyncio.gather(*tasks)
    finally:
        await cancel_and_wait(*tasks)


def discard_error(future: asyncio.Future[Any]) -> None:
    """Mark the error of a finished future as seen, so that asyncio does not log it."""
    if not future.cancelled():
        future.exception()


async def shielded[T](future: asyncio.Future[T]) -> T:
    """Await the future without ever cancelling it.

    This replaces `asyncio.shield`, which logs a traceback if the future fails after its waiter was cancelled.
    """
    if not future.done():
        future.add_done_callback(discard_error)
        await wait_for_future(future, None)
    return future.result()
