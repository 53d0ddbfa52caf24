"""Keeps a background loop running despite a bug in it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog

log = structlog.get_logger()

RESTART_DELAY_S = 5.0


def start_loop(run: Callable[[], Awaitable[None]], name: str) -> asyncio.Task[None]:
    """Start a background task that restarts after errors. A plain task that nothing awaits would end silently at its first exception."""
    return asyncio.create_task(keep_running(run, RESTART_DELAY_S, "task.failed", task=name), name=name)


async def keep_running(run: Callable[[], Awaitable[None]], delay_s: float, event: str, **context: str) -> None:
    """Call `run` until it returns. After an exception, log `event` with the traceback and call it again after `delay_s`."""
    while True:
        try:
            return await run()
        except Exception:
            log.exception(event, **context)
        await asyncio.sleep(delay_s)
