"""Tells a primary's commits from the WAL that it writes by itself, such as checkpoints and lists of running transactions."""

from __future__ import annotations

from agent.toolkit.instant import Instant, observer_elapsed_s

FLUSH_DELAY_S = 1.0
"""With synchronous_commit off, a commit is visible before it is flushed, by up to three times wal_writer_delay."""


class LastCommit:
    """Compares consecutive polls of one server."""

    def __init__(self) -> None:
        self._seen: tuple[int, int] | None = None
        """The timeline and the count of ended transactions at the last poll."""
        self._unflushed_since: Instant | None = None
        self._lsn = 0

    def observe(self, timeline: int, ended_transactions: int, flushed_lsn: int, now: Instant) -> int:
        """Record a poll of a primary, and return an LSN that includes every commit. A transaction that wrote and rolled back counts too."""
        if self._seen != (timeline, ended_transactions):
            self._seen = timeline, ended_transactions
            self._unflushed_since = now
        if self._unflushed_since is not None:
            self._lsn = flushed_lsn
            if observer_elapsed_s(self._unflushed_since, now) >= FLUSH_DELAY_S:
                self._unflushed_since = None
        return self._lsn
