"""Keeps spans and latencies in SQLite. Every method blocks, and all must be called from one thread.

Spans that have ended are appended to `spans`. The current ones replace the small table `open_spans`, so that a save writes few pages.
Once a subject has MAX_LOOSE_SPANS there, they are moved into its row of `packed_spans`, so that a report reads few rows.
"""

from __future__ import annotations

import contextlib
import json
import sqlite3
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import structlog
from pydantic_core import from_json

from agent.monitoring.availability import old_history
from agent.monitoring.availability.recorder import Subject
from agent.monitoring.availability.report import HALF_HOUR_MS, HALF_HOURS
from agent.monitoring.availability.spans import DAY_MS, MAX_SUMMARIES, RETENTION_DAYS, Span, compact
from agent.monitoring.availability.timeline import Timeline
from agent.toolkit.files import StorageError, open_regular

log = structlog.get_logger()

FILE_NAME = "availability.sqlite"
FORMAT = 1
MAX_FORMAT = 100
"""A higher number is damage, and not the format of a newer version."""
SHARED_SPANS = 125_000
MIN_EXACT_SPANS = 250
MAX_EXACT_SPANS = 2000
"""The subjects share SHARED_SPANS equally, within these bounds. Their older spans are summarised."""
MAX_LOOSE_SPANS = 16
LOCK_TIMEOUT_S = 0.5

_TYPES = {name: "TEXT" if name in ("cause", "note") else "INTEGER" for name in Span._fields}
_SPAN_TABLE = f"""(
    subject INTEGER NOT NULL, {", ".join(f"{name} {kind} NOT NULL" for name, kind in _TYPES.items())}, PRIMARY KEY (subject, start_ms)
) WITHOUT ROWID"""
_SCHEMA = (
    "CREATE TABLE subjects (id INTEGER PRIMARY KEY, kind TEXT NOT NULL, name TEXT NOT NULL, UNIQUE (kind, name))",
    f"CREATE TABLE spans {_SPAN_TABLE}",
    f"CREATE TABLE open_spans {_SPAN_TABLE}",
    """CREATE TABLE latencies (
        half_hour INTEGER NOT NULL, subject INTEGER NOT NULL, runs INTEGER NOT NULL, total_s REAL NOT NULL, PRIMARY KEY (half_hour, subject)
    ) WITHOUT ROWID""",
    f"PRAGMA user_version = {FORMAT}",
)
_PACKED_TABLE = "CREATE TABLE IF NOT EXISTS packed_spans (subject INTEGER PRIMARY KEY, end_ms INTEGER NOT NULL, spans BLOB NOT NULL)"
_VALUES = f"VALUES (?{', ?' * len(Span._fields)})"
# SQLite does not notice a damaged value, which the casts keep from having another type. The result has one row for each subject, because
# the driver competes with the event loop for the interpreter lock at each row.
_SELECT = f"""SELECT
    (SELECT CAST(spans AS BLOB) FROM packed_spans WHERE subject = wanted.value AND end_ms > :start_ms),
    (SELECT json_group_array(json_array({", ".join(f"CAST({name} AS {kind})" for name, kind in _TYPES.items())})) FROM spans
        WHERE subject = wanted.value AND start_ms < :end_ms AND end_ms > max(:start_ms, start_ms))
    FROM json_each(:subjects) AS wanted ORDER BY wanted.rowid"""  # noqa: S608 - constants
_ADD_LATENCY = """INSERT INTO latencies VALUES (?, ?, ?, ?)
    ON CONFLICT (half_hour, subject) DO UPDATE SET runs = runs + excluded.runs, total_s = total_s + excluded.total_s"""
_EXPIRED = """SELECT value FROM json_each(:subjects)
    WHERE NOT EXISTS (SELECT 1 FROM spans WHERE subject = value AND end_ms > :oldest_ms)
    AND NOT EXISTS (SELECT 1 FROM packed_spans WHERE subject = value AND end_ms > :oldest_ms)"""
_FOREVER_MS = 1 << 62

Latencies = Mapping[tuple[str, int], tuple[int, float]]
"""The number of runs and their total duration, by check and half hour."""


@dataclass(frozen=True, slots=True)
class Changes:
    """What has happened since the last save."""

    ended: Sequence[tuple[Subject, Span]]
    open: Sequence[tuple[Subject, Span]]
    latencies: Latencies
    subjects: Collection[Subject]
    """All that are configured."""
    wall_ms: int


class Store:
    """The file of one node. Its methods raise StorageError. A damaged file is set aside, and the next call begins a new one."""

    def __init__(self, directory: Path, old_intervals_s: Mapping[str, float], wall_ms: int) -> None:
        """The old history of the checks in `old_intervals_s` is imported, up to `wall_ms`, when the file is created."""
        self._path = directory / FILE_NAME
        self._old_intervals_s = old_intervals_s
        self._started_wall_ms = wall_ms
        self._is_prepared = False

    def save(self, changes: Changes) -> None:
        """Store the changes. To store ended spans twice is harmless."""
        with self._transaction() as database:
            ids = _ids(database, {*changes.subjects, *(subject for subject, _ in changes.ended)})
            database.executemany(f"INSERT OR REPLACE INTO spans {_VALUES}", ((ids[subject], *span) for subject, span in changes.ended))
            database.execute("DELETE FROM open_spans")
            database.executemany(f"INSERT INTO open_spans {_VALUES}", ((ids[subject], *span) for subject, span in changes.open))
            latencies = ((number, ids.get(Subject("check", name)), *sums) for (name, number), sums in changes.latencies.items())
            database.executemany(_ADD_LATENCY, (row for row in latencies if row[1] is not None))
            current = changes.wall_ms // HALF_HOUR_MS
            database.execute("DELETE FROM latencies WHERE half_hour <= ? OR half_hour > ?", (current - HALF_HOURS, current))
            _forget_removed(database, [number for subject, number in ids.items() if subject not in changes.subjects], changes.wall_ms)
            max_exact = min(MAX_EXACT_SPANS, max(MIN_EXACT_SPANS, SHARED_SPANS // max(1, len(changes.subjects))))
            for subject in {subject for subject, _ in changes.ended}:
                _pack(database, ids[subject], max_exact)

    def read(self, subjects: Sequence[Subject], start_ms: int, end_ms: int) -> Iterator[tuple[Subject, Timeline]]:
        """Yield each subject with at least those of its ended spans that overlap the period."""
        with self._transaction() as database:
            ids = _ids(database, ())
            yield from zip(subjects, _select(database, [ids.get(subject) for subject in subjects], start_ms, end_ms), strict=True)

    def latencies(self, check: str) -> Latencies:
        statement = """SELECT CAST(half_hour AS INTEGER), CAST(runs AS INTEGER), CAST(total_s AS REAL)
            FROM latencies JOIN subjects ON id = subject WHERE kind = 'check' AND name = ?"""
        with self._transaction() as database:
            return {(check, number): (runs, total_s) for number, runs, total_s in database.execute(statement, (check,))}

    @contextlib.contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            with contextlib.closing(sqlite3.connect(self._path, timeout=LOCK_TIMEOUT_S, isolation_level=None)) as database:
                database.text_factory = _text
                database.execute("PRAGMA cache_size = -256")
                self._prepare(database)
                with database:
                    database.execute("BEGIN")
                    yield database
        except (sqlite3.Error, UnicodeDecodeError) as error:  # SQLite's message may quote a damaged schema
            reason = " ".join(str(error).split())
            if isinstance(error, _Damaged | UnicodeDecodeError) or getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGE_CODES:
                reason = f"it is damaged ({reason}), and was renamed to {self._set_aside().name}"
                log.warning("checks.history_lost", path=str(self._path), reason=reason)
            raise StorageError(f"cannot use {self._path}: {reason}") from None

    def _prepare(self, database: sqlite3.Connection) -> None:
        """Create the tables or, on first use, verify the file and end the spans that the previous agent left open."""
        (version,) = database.execute("PRAGMA user_version").fetchone()
        if FORMAT < version <= MAX_FORMAT:
            raise StorageError(f"a newer version of quorate wrote {self._path}; upgrade, or move the file away")
        if version == FORMAT and self._is_prepared:
            return
        with database:
            database.execute("BEGIN")
            if version != FORMAT:
                for statement in _SCHEMA:
                    database.execute(statement)
                self._import_old_history(database)
            elif (finding := database.execute("PRAGMA quick_check(1)").fetchone()[0]) != "ok":
                raise _Damaged(finding)
            database.execute(_PACKED_TABLE)
            database.execute("INSERT OR IGNORE INTO spans SELECT * FROM open_spans")
        self._is_prepared = True

    def _import_old_history(self, database: sqlite3.Connection) -> None:
        path = self._path.with_name(old_history.FILE_NAME)
        try:
            with open_regular(path) as file:
                content = file.read(old_history.MAX_FILE_BYTES)
            ids = _ids(database, [Subject("check", name) for name in self._old_intervals_s])
            for name, span, *sums in old_history.read_half_hours(content, self._old_intervals_s, self._started_wall_ms):
                number = ids[Subject("check", name)]
                database.execute(f"INSERT OR IGNORE INTO spans {_VALUES}", (number, *span))
                database.execute(_ADD_LATENCY, (span.start_ms // HALF_HOUR_MS, number, *sums))
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as error:
            log.warning("checks.history_lost", path=str(path), reason=str(error))

    def _set_aside(self) -> Path:
        copy = self._path.with_name(f"{FILE_NAME}.damaged")
        with contextlib.suppress(OSError):
            self._path.replace(copy)
            self._path.with_name(f"{FILE_NAME}-journal").unlink(missing_ok=True)
        return copy


class _Damaged(sqlite3.DatabaseError):
    """SQLite's own check, or the checksum of a value, has found damage."""


_DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CONSTRAINT)
"""The statements are constant, so the last two mean that the tables are not the expected ones."""


def _text(value: bytes) -> str:
    return value.decode(errors="replace")


def _select(database: sqlite3.Connection, numbers: Sequence[int | None], start_ms: int, end_ms: int) -> Iterator[Timeline]:
    for packed, loose in database.execute(_SELECT, {"subjects": json.dumps(numbers), "start_ms": start_ms, "end_ms": end_ms}):
        try:
            timeline = Timeline.of() if packed is None else Timeline.unpack(packed)
            timeline.add(map(Span._make, from_json(loose)))
        except ValueError as error:
            raise _Damaged(str(error)) from None
        yield timeline


def _ids(database: sqlite3.Connection, new: Iterable[Subject]) -> dict[Subject, int]:
    """Return the ID of every subject, after adding the new ones."""
    database.executemany("INSERT OR IGNORE INTO subjects (kind, name) VALUES (?, ?)", new)
    return {Subject(kind, name): number for number, kind, name in database.execute("SELECT id, kind, name FROM subjects")}


def _forget_removed(database: sqlite3.Connection, removed: Sequence[int], wall_ms: int) -> None:
    """Delete the removed subjects whose last span is older than RETENTION_DAYS. Until then, one that returns continues its history."""
    parameters = {"subjects": json.dumps(removed), "oldest_ms": wall_ms - RETENTION_DAYS * DAY_MS}
    for (number,) in database.execute(_EXPIRED, parameters).fetchall():
        database.execute("DELETE FROM spans WHERE subject = ?", (number,))
        database.execute("DELETE FROM packed_spans WHERE subject = ?", (number,))
        database.execute("DELETE FROM latencies WHERE subject = ?", (number,))
        database.execute("DELETE FROM subjects WHERE id = ?", (number,))


def _pack(database: sqlite3.Connection, number: int, max_exact: int) -> None:
    """Move the subject's loose spans into its packed row if there are enough of them, and summarise the oldest beyond the limit."""
    (count,) = database.execute("SELECT count(*) FROM spans WHERE subject = ?", (number,)).fetchone()
    if count < MAX_LOOSE_SPANS:
        return
    (timeline,) = _select(database, [number], 0, _FOREVER_MS)
    if len(timeline.starts_ms) > max_exact + MAX_SUMMARIES:
        timeline = Timeline.of(compact(timeline.spans(), max_exact))
    database.execute("DELETE FROM spans WHERE subject = ?", (number,))
    database.execute("INSERT OR REPLACE INTO packed_spans VALUES (?, ?, ?)", (number, max(timeline.ends_ms, default=0), timeline.pack()))
