"""Runs slow diagnostic queries periodically in the background, so that no caller waits for them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s

SURVEY_S = 20.0
Question = Callable[[], Awaitable[str]]
"""A query with its own timeout. It returns one sentence that describes a problem, or "" if there is none."""


class BackgroundPoller:
    """Runs its queries in sequence at intervals, and keeps the first problem that they report."""

    def __init__(self, questions: Sequence[Question], clock: Clock) -> None:
        self._questions = questions
        self._clock = clock
        self._began: Instant | None = None
        self._running: asyncio.Task[None] | None = None
        self._found = ""

    def finding(self) -> str:
        """Return the first problem that the last poll found, or "". Start the next poll if it is due."""
        now = self._clock.now()
        is_due = self._began is None or observer_elapsed_s(self._began, now) >= SURVEY_S
        if is_due and (self._running is None or self._running.done()):
            self._began = now
            self._running = asyncio.ensure_future(self._ask())
        return self._found

    async def _ask(self) -> None:
        answers = [await question() for question in self._questions]
        self._found = next(filter(None, answers), "")

    async def close(self) -> None:
        """Cancel the poll that is in progress."""
        if self._running is not None:
            self._running.cancel()
            await asyncio.wait({self._running})
