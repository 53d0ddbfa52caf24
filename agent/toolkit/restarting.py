"""Keeps a background loop running despite a bug in it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog

log = structlog.get_logger()


async def keep_running(run: Callable[[], Awaitable[None]], pause_s: float, event: str, **context: str) -> None:
    """Run it until it returns. After an exception, log `event` with the traceback and start it again after `pause_s`."""
    while True:
        try:
            return await run()
        except Exception:
            log.exception(event, **context)
        await asyncio.sleep(pause_s)
