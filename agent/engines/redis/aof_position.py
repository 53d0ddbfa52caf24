"""Record the replication position that the append-only file has reached, and find the valid record after a restart.

Writing a record may wait for a slow disk, so the status reader does not wait for it. One is written at a time, at most every NOTED_EVERY_S.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

from actions.base import ActionError
from actions.redis.aof_position import AofPosition
from agent.decision.lease import Position
from agent.toolkit.clock import Clock
from agent.toolkit.instant import Instant, observer_elapsed_s
from checks.redis.facts import RedisFacts

NOTED_EVERY_S = 1.0
END_WITHIN_S = 1.0
Life = tuple[int, int]


class AofTracker:
    """Tracks the append-only file of one instance. `note(timeline, offset, unwritten bytes)` and `last` are blocking calls."""

    def __init__(self, note: Callable[[int, int, int], None], last: Callable[[], AofPosition | None], clock: Clock) -> None:
        self._note = note
        self._last = last
        self._clock = clock
        self._noting: asyncio.Task[None] | None = None
        self._noted: tuple[int, int] | None = None
        self._noted_at: Instant | None = None
        self._appends = False
        self._loaded: tuple[tuple[Life, str], AofPosition | None] | None = None
        """What was found for a server's life and replication id."""

    def keep(self, facts: RedisFacts, timeline: int) -> None:
        """Have it noted where the server stands, if it has moved."""
        now, here, lacks = self._clock.now(), (timeline, facts.history_bytes), facts.unappended_bytes
        self._appends = lacks is not None
        is_due = self._noted_at is None or observer_elapsed_s(self._noted_at, now) >= NOTED_EVERY_S
        if lacks is None or not is_due or here == self._noted or (self._noting is not None and not self._noting.done()):
            return
        self._noted, self._noted_at = here, now
        self._noting = asyncio.create_task(_write(partial(self._note, *here, lacks)), name="the date of an append-only file")

    async def end(self, note: Callable[[], None]) -> None:
        """Write the last record of a server that has stopped. On a disk that is too slow, its position remains a lower bound."""
        if not self._appends:
            return
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(END_WITHIN_S):
                while self._noting is not None and not self._noting.done():
                    await asyncio.wait([self._noting])
                self._noting = asyncio.create_task(_write(note), name="the end of an append-only file")
                await asyncio.wait([self._noting])

    @property
    def is_final(self) -> bool:
        """Whether the last `position` is exact."""
        return self._loaded is not None and self._loaded[1] is not None and self._loaded[1].is_final

    async def position(self, life: Life, facts: RedisFacts) -> Position | None:
        """How far the data has come at least that this server found in its file; None: it did not, or nobody can tell."""
        if facts.unappended_bytes is None or not facts.has_keys:
            return None
        key = (life, facts.replication_id)
        if self._loaded is None or self._loaded[0] != key:
            self._loaded = key, await asyncio.to_thread(self._last)
        date = self._loaded[1]
        return None if date is None else Position(date.timeline, date.offset)


async def _write(note: Callable[[], None]) -> None:
    with contextlib.suppress(OSError, ActionError):
        await asyncio.to_thread(note)
