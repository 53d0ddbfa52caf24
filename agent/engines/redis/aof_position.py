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
from agent.toolkit.threads import in_thread
from checks.redis.facts import RedisFacts, Role

RECORD_INTERVAL_S = 1.0
WRITE_TIMEOUT_S = 1.0
ProcessIdentity = tuple[int, int]


class AofTracker:
    """Tracks the append-only file of one instance.

    `write_record(timeline, offset, unwritten_bytes)` and `read_record()` are blocking calls.
    """

    def __init__(self, write_record: Callable[[int, int, int], None], read_record: Callable[[], AofPosition | None], clock: Clock) -> None:
        self._write_record = write_record
        self._read_record = read_record
        self._clock = clock
        self._write_task: asyncio.Task[None] | None = None
        self._primary_position: Position | None = None
        """The file's position at the last poll, if the server was the primary."""
        self._recorded_at: Instant | None = None
        self._is_appending = False
        self._loaded: tuple[tuple[ProcessIdentity, str], AofPosition | None] | None = None
        """The record that was read for a server process and replication ID."""

    def record_position(self, facts: RedisFacts, timeline: int) -> None:
        """Save the position of the append-only file to disk, at most once every RECORD_INTERVAL_S.

        While the file is being rewritten, it stays complete on a primary, but may not on a replica.
        """
        is_primary = facts.role is Role.MASTER
        unwritten_bytes = facts.aof_buffer_bytes if is_primary and self._primary_position is not None else facts.unappended_bytes
        self._is_appending = unwritten_bytes is not None
        self._primary_position = None
        if unwritten_bytes is None:
            return
        if is_primary:
            self._primary_position = Position(timeline, max(1, facts.history_bytes - unwritten_bytes))
        now = self._clock.now()
        is_due = self._recorded_at is None or observer_elapsed_s(self._recorded_at, now) >= RECORD_INTERVAL_S
        if is_due and (self._write_task is None or self._write_task.done()):
            self._recorded_at = now
            self._write_next(partial(self._write_record, timeline, facts.history_bytes, unwritten_bytes))

    def record_exit(self) -> None:
        """Save the last known position of a primary that has exited.

        Its append-only file may be newer than every saved position, for example if it was killed during a rewrite.
        """
        if self._primary_position is not None:
            self._write_next(partial(self._write_record, self._primary_position.timeline, self._primary_position.lsn, 0))
            self._primary_position = None

    def _write_next(self, write_record: Callable[[], None]) -> None:
        self._write_task = asyncio.create_task(_write(write_record, self._write_task), name="the position of an append-only file")

    async def _wait_until_written(self) -> None:
        if self._write_task is not None:
            await asyncio.wait([self._write_task], timeout=WRITE_TIMEOUT_S)

    async def record_stop(self, write_record: Callable[[], None]) -> None:
        """Save the final position of a server that has stopped, by calling `write_record`.

        If the disk is too slow for that, the previously saved position remains as a lower bound.
        """
        self._primary_position = None
        if self._is_appending:
            self._write_next(write_record)
            await self._wait_until_written()

    @property
    def is_final(self) -> bool:
        """Whether the last result of `position` is exact, as opposed to a lower bound."""
        return self._loaded is not None and self._loaded[1] is not None and self._loaded[1].is_final

    async def position(self, process: ProcessIdentity, facts: RedisFacts) -> Position | None:
        """Return a lower bound for the position of the data that the server loaded from its append-only file.

        Return None if it loaded no such file, or the position is unknown.
        """
        if facts.unappended_bytes is None or not facts.has_keys:
            return None
        key = (process, facts.replication_id)
        if self._loaded is None or self._loaded[0] != key:
            await self._wait_until_written()
            self._loaded = key, await in_thread(self._read_record)
        record = self._loaded[1]
        return None if record is None else Position(record.timeline, record.offset)


async def _write(write_record: Callable[[], None], previous: asyncio.Task[None] | None) -> None:
    if previous is not None:
        await asyncio.wait([previous])
    with contextlib.suppress(OSError, ActionError):
        await in_thread(write_record)
