"""The command journal: each command's start, steps and outcome. A line is written before the action that it describes.

Only a start is synced to disk. The other lines outlast a crash of the agent anyway, and after a power failure they would only make a
message more precise, which is not worth a dozen syncs in each failover.

At startup the agent reads which commands a crash interrupted. They are finished or undone by new decisions; a step is never resumed
blindly. A line torn by a crash is dropped, and one that a full disk truncated is removed so that the next is intact. At 1 MiB the file is
rotated to `journal.old` (one is kept), and unfinished entries are carried over.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from agent.toolkit.clock import Clock
from agent.toolkit.codec import CodecError, dumps, loads
from agent.toolkit.files import StorageError, make_private_dir, sync_directory, write_all, write_error
from agent.toolkit.threads import JobTimeout, Ticket, Worker

MAX_BYTES = 1 << 20
MAX_TEXT_LENGTH = 500
WRITE_TIMEOUT_S = 5.0


class JournalOutcome(StrEnum):
    """The outcome of a command."""

    DONE = "done"
    FAILED = "failed"
    DROPPED = "dropped"
    """A crash interrupted the command, and its epoch has ended. It was not resumed."""


@dataclass(frozen=True, slots=True)
class JournalLine:
    """Base class of journal lines. `entry` identifies the command; `wall_s` is Unix time, for display only."""

    entry: str
    wall_s: float


@dataclass(frozen=True, slots=True)
class Begun(JournalLine):
    """A command is about to run."""

    command: str
    epoch: int
    group: str
    incarnation: str


@dataclass(frozen=True, slots=True)
class Stepping(JournalLine):
    """A step of the command is about to run."""

    step: str


@dataclass(frozen=True, slots=True)
class Ended(JournalLine):
    """The command ended."""

    outcome: JournalOutcome
    sentence: str


@dataclass(frozen=True, slots=True)
class JournalEntry:
    """A command that has not ended. `steps` are in order, and the last one may be incomplete."""

    begun: Begun
    steps: tuple[str, ...] = ()


class Journal:
    """The journal of one agent. Create it with `open`. If a write raises `StorageError`, the action must not be performed."""

    def __init__(self, path: Path, incarnation: str, clock: Clock) -> None:
        self._path = path
        self._incarnation = incarnation
        self._clock = clock
        self._worker = Worker("quorate-journal")
        self._lock = asyncio.Lock()
        self._unfinished: dict[str, JournalEntry] = {}
        self._fd = -1
        self._size = 0

    @classmethod
    def open(cls, directory: Path, incarnation: str, clock: Clock) -> Journal:
        """Open the journal in `directory`, and remove a torn last line. It blocks, so call it only at startup. Raises `StorageError`."""
        journal = cls(make_private_dir(directory) / "journal.jsonl", incarnation, clock)
        try:
            journal._load()
        except OSError as error:
            raise write_error(journal._path, error) from error
        return journal

    def unfinished(self) -> tuple[JournalEntry, ...]:
        """Return the commands that have not ended, oldest first. Those of another incarnation were interrupted by a crash."""
        return tuple(self._unfinished.values())

    async def begin(self, command: str, epoch: int, group: str) -> str:
        """Record that a command is about to run, and return the ID of its entry."""
        entry = self._clock.nonce()
        await self._add(Begun(entry, self._clock.wall_s(), command, epoch, group, self._incarnation))
        return entry

    async def step(self, entry: str, name: str) -> None:
        """Record that a step is about to run. Does nothing if `entry` is empty, as for a command that must not depend on the disk."""
        if entry:
            await self._add(Stepping(entry, self._clock.wall_s(), name[:MAX_TEXT_LENGTH]))

    async def end(self, entry: str, outcome: JournalOutcome, sentence: str) -> None:
        """Record the command's outcome. Does nothing if `entry` is empty."""
        if entry:
            await self._add(Ended(entry, self._clock.wall_s(), outcome, sentence[:MAX_TEXT_LENGTH]))

    async def close(self) -> None:
        """Close the file."""
        self._worker.stop()
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    # ------------------------------------------------------------------ appending

    async def _add(self, line: JournalLine) -> None:
        if not isinstance(line, Begun) and line.entry not in self._unfinished:
            raise ValueError(f"no command {line.entry} was begun, or it has ended")
        async with self._lock:
            try:
                await self._worker.run(lambda ticket: self._append(line, ticket), WRITE_TIMEOUT_S)
            except JobTimeout:
                raise StorageError(f"timed out after {WRITE_TIMEOUT_S:g} s writing {self._path}") from None
            except OSError as error:
                raise write_error(self._path, error) from error
            _apply(self._unfinished, line)

    def _append(self, line: JournalLine, ticket: Ticket) -> None:
        content = dumps(line) + b"\n"
        if self._size + len(content) > MAX_BYTES:
            self._rotate()
        ticket.claim()
        try:
            write_all(self._fd, content)
            if isinstance(line, Begun):
                os.fsync(self._fd)
        except OSError:
            os.ftruncate(self._fd, self._size)
            raise
        self._size += len(content)

    def _rotate(self) -> None:
        unfinished_lines = b"".join(dumps(line) + b"\n" for line in _to_lines(self._unfinished.values()))
        temp_path = self._path.with_suffix(".new")
        fd = os.open(temp_path, os.O_CREAT | os.O_TRUNC | os.O_WRONLY | os.O_APPEND | os.O_CLOEXEC, 0o600)
        try:
            write_all(fd, unfinished_lines)
            os.fsync(fd)
            self._path.replace(self._path.with_suffix(".old"))
            temp_path.replace(self._path)
            sync_directory(self._path.parent)
        except OSError:
            os.close(fd)
            raise
        os.close(self._fd)
        self._fd = fd
        self._size = len(unfinished_lines)

    # ------------------------------------------------------------------ startup

    def _load(self) -> None:
        if not self._path.exists() and self._path.with_suffix(".old").exists():
            # a crash between the two renames of a rotation: the old file still holds everything
            self._path.with_suffix(".old").replace(self._path)
        self._fd = os.open(self._path, os.O_CREAT | os.O_RDWR | os.O_APPEND | os.O_CLOEXEC, 0o600)
        content = self._path.read_bytes()
        complete_size = content.rfind(b"\n") + 1
        if complete_size != len(content):
            os.ftruncate(self._fd, complete_size)
            os.fsync(self._fd)
        sync_directory(self._path.parent)
        self._size = complete_size
        for text in content[:complete_size].splitlines():
            try:
                line = loads(JournalLine, text)
            except CodecError:
                continue  # skip a corrupt line; its command is then unknown, or appears unfinished
            _apply(self._unfinished, line)


def _apply(entries: dict[str, JournalEntry], line: JournalLine) -> None:
    if isinstance(line, Begun):
        entries[line.entry] = JournalEntry(line)
    elif isinstance(line, Stepping) and line.entry in entries:
        entry = entries[line.entry]
        entries[line.entry] = replace(entry, steps=(*entry.steps, line.step))
    elif isinstance(line, Ended):
        entries.pop(line.entry, None)


def _to_lines(entries: Iterable[JournalEntry]) -> Iterable[JournalLine]:
    for entry in entries:
        yield entry.begun
        for step in entry.steps:
            yield Stepping(entry.begun.entry, entry.begun.wall_s, step)
