"""Record the replication position that the append-only file has reached, and find the valid record after a restart.

Writing a record may wait for a slow disk, so the status reader does not wait for it. Records are written one at a time, at most once every
RECORD_INTERVAL_S.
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
from checks.redis.facts import RedisFacts, Role

NOTED_EVERY_S = 1.0
END_WITHIN_S = 1.0
Life = tuple[int, int]


class AofTracker:
    """Tracks the append-only file of one instance.

    `write_record(timeline, offset, unwritten_bytes)` and `read_record()` are blocking calls.
    """

    def __init__(self, note: Callable[[int, int, int], None], last: Callable[[], AofPosition | None], clock: Clock) -> None:
        self._note = note
        self._last = last
        self._clock = clock
        self._noting: asyncio.Task[None] | None = None
        self._primary_at: Position | None = None
        """The file's position at the last poll, if the server was the primary."""
        self._noted_at: Instant | None = None
        self._appends = False
        self._loaded: tuple[tuple[Life, str], AofPosition | None] | None = None
        """The record that was read for a server process and replication ID."""

    def keep(self, facts: RedisFacts, timeline: int) -> None:
        """Record the server's position if that is due. A primary's file stays complete during a rewrite, but a replica's may not."""
        is_primary = facts.role is Role.MASTER
        unwritten_bytes = facts.aof_buffer_bytes if is_primary and self._primary_at is not None else facts.unappended_bytes
        self._appends = unwritten_bytes is not None
        self._primary_at = None
        if unwritten_bytes is None:
            return
        if is_primary:
            self._primary_at = Position(timeline, max(1, facts.history_bytes - unwritten_bytes))
        now = self._clock.now()
        is_due = self._noted_at is None or observer_elapsed_s(self._noted_at, now) >= NOTED_EVERY_S
        if is_due and (self._noting is None or self._noting.done()):
            self._noted_at = now
            self._write_next(partial(self._note, timeline, facts.history_bytes, unwritten_bytes))

    def note_exit(self) -> None:
        """Record the last position of a primary that has exited. Its file may be too new for any record, as when a rewrite was killed."""
        if self._primary_at is not None:
            self._write_next(partial(self._note, self._primary_at.timeline, self._primary_at.lsn, 0))
            self._primary_at = None

    def _write_next(self, note: Callable[[], None]) -> None:
        self._noting = asyncio.create_task(_write(note, self._noting), name="the position of an append-only file")

    async def _wait_until_written(self) -> None:
        if self._noting is not None:
            await asyncio.wait([self._noting], timeout=END_WITHIN_S)

    async def end(self, note: Callable[[], None]) -> None:
        """Write the last record of a server that has stopped. On a disk that is too slow, its position remains a lower bound."""
        self._primary_at = None
        if self._appends:
            self._write_next(note)
            await self._wait_until_written()

    @property
    def is_final(self) -> bool:
        """Whether the last `position` is exact."""
        return self._loaded is not None and self._loaded[1] is not None and self._loaded[1].is_final

    async def position(self, life: Life, facts: RedisFacts) -> Position | None:
        """Return a lower bound for the position of the data that the server loaded from its append-only file.

        Return None if it loaded no such file, or the position is unknown.
        """
        if facts.unappended_bytes is None or not facts.has_keys:
            return None
        key = (life, facts.replication_id)
        if self._loaded is None or self._loaded[0] != key:
            await self._wait_until_written()
            self._loaded = key, await asyncio.to_thread(self._last)
        date = self._loaded[1]
        return None if date is None else Position(date.timeline, date.offset)


async def _write(note: Callable[[], None], previous: asyncio.Task[None] | None) -> None:
    if previous is not None:
        await asyncio.wait([previous])
    with contextlib.suppress(OSError, ActionError):
        await asyncio.to_thread(note)
