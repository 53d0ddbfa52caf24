"""Runs slow diagnostic queries periodically in the background, so that no caller waits for them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from agent.toolkit.waiting import cancel_and_wait

POLL_INTERVAL_S = 20.0
Query = Callable[[], Awaitable[str]]
"""A query with its own timeout. It returns one sentence that describes a problem, or "" if there is none."""


class BackgroundPoller:
    """Runs its queries in sequence at intervals, and keeps the first problem that they report."""

    def __init__(self, queries: Sequence[Query], clock: Clock, interval_s: float | None = None) -> None:
        self._queries = queries
        self._clock = clock
        self._interval_s = interval_s
        self._started_at: Instant | None = None
        self._task: asyncio.Task[None] | None = None
        self._problem = ""

    def latest_problem(self) -> str:
        """Return the first problem that the last poll found, or "". Start the next poll if it is due."""
        now = self._clock.now()
        is_due = self._started_at is None or observer_elapsed_s(self._started_at, now) >= (self._interval_s or POLL_INTERVAL_S)
        if is_due and (self._task is None or self._task.done()):
            self._started_at = now
            self._task = asyncio.ensure_future(self._run_queries())
        return self._problem

    def poll_soon(self) -> None:
        """Make the next poll due now."""
        self._started_at = None

    async def _run_queries(self) -> None:
        problems = [await query() for query in self._queries]
        self._problem = next(filter(None, problems), "")

    async def close(self) -> None:
        """Cancel the poll that is in progress."""
        await cancel_and_wait(self._task)
