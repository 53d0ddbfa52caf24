"""The local coordinator's operations on SQLite: one synchronous connection, used by one thread at a time.

Each change is one BEGIN IMMEDIATE transaction with one new index. It first releases the locks of sessions whose process is gone, so that
readers see what Consul would show.

A change calls `claim` right before COMMIT, which raises if the caller has stopped waiting. A failure before COMMIT changes nothing.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import astuple
from pathlib import Path

from agent.coordination.coordinator import Committed, Refused, Snapshot
from agent.coordination.local.file import BUSY, LOCKED, FileGuard, connect, describe_error
from agent.coordination.transaction_effect import apply_transaction
from agent.decision.transaction import Entry, Transaction, Verb
from agent.toolkit.errors import CoordinationError, CoordinationRefused
from agent.toolkit.system.processes import ProcessIdentity, current_process, has_exited

MAX_SESSIONS = 1000
MAX_TOMBSTONES = 1000
"""The number of deleted keys whose index is kept individually. Older deletions raise a floor that applies to every key prefix."""

Claim = Callable[[], None]


class Store:
    """One connection to the store. Every call raises `CoordinationError`, or `CoordinationRefused` if it certainly changed nothing."""

    def __init__(self, path: Path, busy_timeout_s: float, guard: FileGuard | None = None) -> None:
        self._path = path
        self._db = connect(path, busy_timeout_s)
        self.guard = guard or FileGuard.of(path)
        self._process = current_process()

    def close(self) -> None:
        self._db.close()

    # ------------------------------------------------------------------ reading

    def identity(self) -> str:
        with self._read_transaction():
            return str(self._db.execute("SELECT identity FROM store").fetchone()[0])

    def read(self, key_prefix: str) -> Snapshot:
        """Return all entries under `key_prefix`, with the index of the latest change there, including deletions."""
        upper_bound = key_prefix + "\U0010ffff"
        with self._read_transaction():
            rows = self._db.execute(
                "SELECT key, value, idx, session FROM entries WHERE key >= ? AND key < ? ORDER BY key", (key_prefix, upper_bound)
            )
            entries = {key: Entry(value, index, session) for key, value, index, session in rows}
            deleted_index = self._db.execute(
                "SELECT max(floor, coalesce((SELECT max(idx) FROM tombstones WHERE key >= ? AND key < ?), 0)) FROM store",
                (key_prefix, upper_bound),
            ).fetchone()[0]
        return Snapshot(max([deleted_index, *(entry.index for entry in entries.values())]), entries)

    def session_is_alive(self, session: str) -> bool:
        with self._read_transaction():
            return self._is_session_alive(session)

    def has_dead_sessions(self) -> bool:
        """Return whether `sweep` would find a session to end."""
        with self._read_transaction():
            return bool(self._dead_sessions())

    def version(self) -> int:
        """Return a number that changes whenever another connection commits.

        It is specific to this connection. The inodes are not checked.
        """
        try:
            return int(self._db.execute("PRAGMA data_version").fetchone()[0])
        except sqlite3.Error as error:
            raise CoordinationError(describe_error(error, self._path)) from error

    # ------------------------------------------------------------------ writing

    def transact(self, transaction: Transaction, busy_timeout_s: float, claim: Claim) -> Committed | Refused:
        """Run a transaction that has passed `validate_transaction`. If it is refused, none of its operations is applied."""
        with self._write_transaction(busy_timeout_s):
            swept = self._sweep(self._current_index() + 1)
            index = self._current_index() + 1
            refused = self._apply(transaction, index)
            if swept or not refused:
                self._commit(claim)
            return refused or Committed(index)

    def open_session(self, session: str, name: str, busy_timeout_s: float, claim: Claim) -> None:
        with self._write_transaction(busy_timeout_s):
            self._sweep(self._current_index() + 1)
            if self._db.execute("SELECT count(*) FROM sessions").fetchone()[0] >= MAX_SESSIONS:
                raise CoordinationRefused(f"{self._path} already has {MAX_SESSIONS} sessions, which is the limit")
            self._db.execute("INSERT INTO sessions VALUES (?, ?, ?, ?, ?, ?)", (session, name, *astuple(self._process)))
            self._commit(claim)

    def close_session(self, session: str, busy_timeout_s: float, claim: Claim) -> None:
        with self._write_transaction(busy_timeout_s):
            self._end_session(session, self._current_index() + 1)
            self._commit(claim)

    def sweep(self, busy_timeout_s: float, claim: Claim) -> None:
        """Release the locks of sessions whose process is gone."""
        with self._write_transaction(busy_timeout_s):
            if self._sweep(self._current_index() + 1):
                self._commit(claim)

    def _apply(self, transaction: Transaction, index: int) -> Refused | None:
        before = {operation.key: entry for operation in transaction if (entry := self._entry(operation.key)) is not None}
        locking = {operation.session or "" for operation in transaction if operation.verb is Verb.LOCK}
        after = apply_transaction(transaction, before, set(filter(self._is_session_alive, locking)), index)
        if isinstance(after, Refused):
            return after
        for key, entry in after.items():
            if entry.index == index:
                self._write(key, entry)
        for key in before.keys() - after.keys():
            self._delete(key, index)
        self._db.execute("UPDATE store SET idx = ?", (index,))
        return None

    # ------------------------------------------------------------------ helpers

    def _entry(self, key: str) -> Entry | None:
        row = self._db.execute("SELECT value, idx, session FROM entries WHERE key = ?", (key,)).fetchone()
        return None if row is None else Entry(*row)

    def _write(self, key: str, entry: Entry) -> None:
        self._db.execute("INSERT OR REPLACE INTO entries VALUES (?, ?, ?, ?)", (key, entry.value, entry.index, entry.session))
        self._db.execute("DELETE FROM tombstones WHERE key = ?", (key,))

    def _delete(self, key: str, index: int) -> None:
        self._db.execute("DELETE FROM entries WHERE key = ?", (key,))
        self._db.execute("INSERT OR REPLACE INTO tombstones VALUES (?, ?)", (key, index))
        self._prune_tombstones()

    def _prune_tombstones(self) -> None:
        count = self._db.execute("SELECT count(*) FROM tombstones").fetchone()[0]
        if count > MAX_TOMBSTONES:
            limit = self._db.execute("SELECT idx FROM tombstones ORDER BY idx LIMIT 1 OFFSET ?", (count // 2,)).fetchone()[0]
            self._db.execute("DELETE FROM tombstones WHERE idx <= ?", (limit,))
            self._db.execute("UPDATE store SET floor = max(floor, ?)", (limit,))

    def _current_index(self) -> int:
        return int(self._db.execute("SELECT idx FROM store").fetchone()[0])

    def _is_session_alive(self, session: str) -> bool:
        row = self._db.execute("SELECT pid, started, boot, namespace FROM sessions WHERE id = ?", (session,)).fetchone()
        return row is not None and not has_exited(ProcessIdentity(*row), self._process)

    def _dead_sessions(self) -> list[str]:
        rows = self._db.execute("SELECT id, pid, started, boot, namespace FROM sessions").fetchall()
        return [row[0] for row in rows if has_exited(ProcessIdentity(*row[1:]), self._process)]

    def _sweep(self, index: int) -> bool:
        dead = self._dead_sessions()
        for session in dead:
            self._end_session(session, index)
        return bool(dead)

    def _end_session(self, session: str, index: int) -> None:
        self._db.execute("DELETE FROM sessions WHERE id = ?", (session,))
        if self._db.execute("UPDATE entries SET session = NULL, idx = ? WHERE session = ?", (index, session)).rowcount:
            self._db.execute("UPDATE store SET idx = ?", (index,))

    @contextlib.contextmanager
    def _read_transaction(self) -> Iterator[None]:
        self.guard.check()
        try:
            self._db.execute("BEGIN")
            yield
        except sqlite3.Error as error:
            raise CoordinationError(describe_error(error, self._path)) from error
        finally:
            self._roll_back()

    @contextlib.contextmanager
    def _write_transaction(self, busy_timeout_s: float) -> Iterator[None]:
        self.guard.check()
        try:
            self._db.execute(f"PRAGMA busy_timeout = {max(1, round(busy_timeout_s * 1000))}")
            self._db.execute("BEGIN IMMEDIATE")
            yield
        except sqlite3.Error as error:
            code = getattr(error, "sqlite_errorcode", 0) & 0xFF
            error_type = CoordinationError if code in {BUSY, LOCKED} else CoordinationRefused
            raise error_type(f"{describe_error(error, self._path)}; nothing was changed") from error
        finally:
            self._roll_back()

    def _commit(self, claim: Claim) -> None:
        claim()
        try:
            self._db.execute("COMMIT")
        except sqlite3.Error as error:
            raise CoordinationError(f"{describe_error(error, self._path)}; the outcome of the change is unknown") from error
        self.guard.check()

    def _roll_back(self) -> None:
        with contextlib.suppress(sqlite3.Error):  # do not hide the original error
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
