"""Closes the gaps that a failover leaves in the WAL archive. A restore to `latest` would stop at one without an error.

There are two kinds. Postgres looks for the latest timeline by counting upwards until a history file is missing, so a number that was
reserved and never used hides all later timelines. And a standby regards the WAL that it receives as archived, so segments that the old
primary had not archived yet never are.

The new primary still has these files, the unused numbers as placeholders. They are marked .ready, and Postgres's own archiver sends them.
An archive_command may refuse a file that the archive already has, and would then be stuck on it. So restore_command is tried first, and
a waiting file that the archive has is withdrawn. Without a working restore_command only placeholders are sent, and WAL is not verified.

A group with `backups` has no restore_command. Its repositories are listed instead, and `send_again` gets the names that they lack.
"""

from __future__ import annotations

import contextlib
import re
import signal
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path

from actions.base import ActionError
from actions.ownership import create_file
from actions.postgres import files
from actions.postgres.archive import MAX_TIMELINES, archived_size, configured_restore_command
from actions.postgres.archive_history import History, segment_number
from actions.postgres.instance import PostgresInstance
from actions.postgres.process import process_title, processes_of, signal_server_process
from actions.postgres.session import PostgresSession
from agent.toolkit.threads import in_thread

COPY_LABEL = "quorate member"
"""The label of base backups that rebuild a member. They are not kept, so they close no gap."""
MAX_SEGMENTS = 256
"""How many segments back one pass checks."""
SEGMENT_NAME = re.compile(r"[0-9A-F]{24}")
ARCHIVER_QUERY = """
SELECT current_setting('archive_mode') <> 'off', coalesce(last_failed_wal, ''),
  (SELECT setting::bigint FROM pg_settings WHERE name = 'wal_segment_size')
FROM pg_stat_archiver
"""


@dataclass(slots=True)
class Gaps:
    """What one pass found. The archive is continuous if both are empty."""

    pending: list[str] = field(default_factory=list)
    """Files that the archiver has yet to send."""
    lost: str = ""
    """A file that could not be sent, if no base backup was taken since."""


async def close_gaps(instance: PostgresInstance, session: PostgresSession, timeline: int) -> Gaps:
    """Check and repair the archive of a primary on `timeline` once. Call it again while files are pending. Raises ActionError."""
    is_archiving, last_failed, segment_bytes = (await session.rows(ARCHIVER_QUERY))[0]
    history = await in_thread(files.read_history, instance.data_dir, timeline)
    if not is_archiving or not history:
        return Gaps()
    audit = _Audit(instance, await configured_restore_command(instance, session), str(last_failed), int(segment_bytes))
    try:
        await audit.run(timeline, history)
        audit.gaps.lost = await in_thread(_persist_gap, instance.data_dir, timeline, audit.gaps.lost)
    except OSError as error:
        raise ActionError(f"cannot check the WAL archive: {error}") from error
    await in_thread(wake_archiver, instance.data_dir)
    return audit.gaps


class _Audit:
    def __init__(self, instance: PostgresInstance, restore_command: str, last_failed: str, segment_bytes: int) -> None:
        self._instance = instance
        self._wal_dir = instance.data_dir / "pg_wal"
        self._restore_command = restore_command
        self._last_failed = last_failed
        self._segment_bytes = segment_bytes
        self.gaps = Gaps()
        self._sizes: dict[str, int | None] = {}

    async def run(self, timeline: int, history: tuple[tuple[int, int], ...]) -> None:
        history_name = files.history_path(self._instance.data_dir, timeline).name
        await self._check_leftovers(timeline)
        if await self._has_status(history_name, "ready"):  # a placeholder must not be the newest history file in the archive
            self.gaps.pending.append(history_name)
            return
        if await self._archived_size(history_name) is None:
            self._restore_command = ""
        else:  # segments first, because the next checkpoint may recycle them
            newest = history[-1][1] // self._segment_bytes
            for number in sorted({switch_lsn // self._segment_bytes for _, switch_lsn in history[-MAX_TIMELINES:]}):
                if newest - number <= MAX_SEGMENTS:
                    await self._check_segments_before(number, history)
        for number in range(timeline - 1, max(1, timeline - MAX_TIMELINES), -1):
            await self._check_history(number)

    async def _check_leftovers(self, timeline: int) -> None:
        """Stop waiting to archive WAL files of earlier timelines that are already in the archive.

        Such files are left from when this member was last the primary, and another member may have archived them since.
        """
        waiting = await in_thread(lambda: sorted(path.stem for path in (self._wal_dir / "archive_status").glob("*.ready")))
        for name in [name for name in waiting if name < f"{timeline:08X}"][:MAX_SEGMENTS]:
            size = await self._archived_size(name)
            if size is not None and (name.endswith((".history", ".backup")) or size == self._segment_bytes):
                await self._withdraw(name)
            elif self._restore_command:
                self.gaps.pending.append(name)

    async def _check_history(self, number: int) -> None:
        name = files.history_path(self._instance.data_dir, number).name
        if self._restore_command:
            if await self._archived_size(name) is None and await self._is_in_pg_wal(name):
                await self._send(name)
        elif await in_thread(files.is_placeholder, self._instance.data_dir, number) and not await self._has_status(name, "done"):
            if name == self._last_failed:
                await self._withdraw(name)
                self.gaps.lost = name
            else:
                await self._send(name)

    async def _check_segments_before(self, switch_segment: int, history: tuple[tuple[int, int], ...]) -> None:
        """Find the segments before `switch_segment` that the archive lacks, and queue them for archiving or report them as lost.

        `switch_segment` is the segment in which a timeline began. The search goes backwards from it. Segments are archived in order, so it
        ends at the first segment that is in the archive.
        """
        missing: list[str] = []
        for number in range(switch_segment - 1, 0, -1):
            name = self._segment_name(number, history)
            size = await self._archived_size(name)
            if size is None and len(missing) < MAX_SEGMENTS and await self._is_in_pg_wal(name):
                missing.append(name)
                continue
            if size != self._segment_bytes and (size is not None or await self._has_older_segment(number, history)):
                self.gaps.lost = name
            break
        for name in reversed(missing):
            await self._send(name)

    async def _has_older_segment(self, number: int, history: tuple[tuple[int, int], ...]) -> bool:
        """Return whether the archive has any WAL segment older than segment `number`.

        If it has none, no backup needs this segment. Only a sample of the older segments is checked, at growing distances.
        """
        distance = 1
        while distance < number:
            if await self._archived_size(self._segment_name(number - distance, history)) is not None:
                return True
            distance += 1 + distance // 4
        return False

    def _segment_name(self, number: int, history: tuple[tuple[int, int], ...]) -> str:
        """Return the file name of WAL segment `number`, using the timeline on which the segment was completed.

        The segment must have been completed before the last timeline switch in `history`.
        """
        timeline = next((timeline for timeline, switch_lsn in history if number < switch_lsn // self._segment_bytes), history[-1][0])
        return f"{timeline:08X}{files.segment_suffix(number, self._segment_bytes)}"

    async def _archived_size(self, name: str) -> int | None:
        if self._restore_command and name not in self._sizes:
            self._sizes[name] = await archived_size(self._instance, self._restore_command, name)
        return self._sizes.get(name)

    async def _is_in_pg_wal(self, name: str) -> bool:
        return await in_thread((self._wal_dir / name).is_file)

    def _status_path(self, name: str, status: str) -> Path:
        return _status_file(self._instance.data_dir, name, status)

    async def _has_status(self, name: str, status: str) -> bool:
        return await in_thread(self._status_path(name, status).exists)

    async def _send(self, name: str) -> None:
        """Mark a WAL file as ready for the archiver.

        If the file has been archived in the meantime, the next check of the archive takes it out of the archiver's queue.
        """
        if name not in self.gaps.pending:
            await in_thread(_mark_ready, self._instance.data_dir, name)
            self.gaps.pending.append(name)

    async def _withdraw(self, name: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            await in_thread(self._status_path(name, "ready").rename, self._status_path(name, "done"))


def send_again(data_dir: Path, names: Iterable[str]) -> tuple[str, ...]:
    """Make a primary's archiver send the named WAL files again, and return the names that are not in pg_wal.

    The archive must accept duplicates.
    """
    absent = []
    is_changed = False
    try:
        for name in names:
            if not (data_dir / "pg_wal" / name).is_file():
                absent.append(name)
            elif not _status_file(data_dir, name, "ready").exists():
                _mark_ready(data_dir, name)
                is_changed = True
    except OSError as error:
        raise ActionError(f"cannot repair the WAL archive: {error}") from error
    if is_changed:
        wake_archiver(data_dir)
    return tuple(absent)


def complete_files(data_dir: Path, names: Iterable[str], history: History, replayed_lsn: int) -> list[Path]:
    """Return the complete WAL segments among `names` on a member that is not the primary, oldest first.

    A file with the right name may be half received, or recycled. It is complete if this member was the primary and left it for the
    archiver, or if it has replayed the segment to its end.
    """
    paths = []
    for name in sorted(filter(SEGMENT_NAME.fullmatch, names)):
        path = data_dir / "pg_wal" / name
        with contextlib.suppress(OSError, ZeroDivisionError):
            size = path.stat().st_size
            number = segment_number(name, size)
            is_replayed = history.segment(number, size) == name and (number + 1) * size <= replayed_lsn
            with path.open("rb") as file:
                page_address = int.from_bytes(file.read(16)[8:], sys.byteorder)
            if page_address == number * size and (is_replayed or _status_file(data_dir, name, "ready").exists()):
                paths.append(path)
    return paths


def waiting_since_wall_s(data_dir: Path) -> float | None:
    """Return when the oldest file that the archiver has yet to send became ready, or None if no file is waiting."""
    times = []
    for name in sorted(files.waiting_for_archive(data_dir))[:MAX_SEGMENTS]:
        with contextlib.suppress(OSError):
            times.append(_status_file(data_dir, name, "ready").stat().st_mtime)
    return min(times, default=None)


def _status_file(data_dir: Path, name: str, status: str) -> Path:
    return data_dir / "pg_wal" / "archive_status" / f"{name}.{status}"


def _mark_ready(data_dir: Path, name: str) -> None:
    with create_file(_status_file(data_dir, name, "ready"), data_dir.stat(), exclusive=False):
        _status_file(data_dir, name, "done").unlink(missing_ok=True)


def wake_archiver(data_dir: Path) -> None:
    """Signal the archiver, which would otherwise notice the changed status files only after a minute."""
    for pid in processes_of(data_dir):
        if ": archiver" in process_title(pid):
            signal_server_process(pid, data_dir, signal.SIGHUP)


def _persist_gap(data_dir: Path, timeline: int, lost: str) -> str:
    """Save the name of a WAL segment that the archive has lost, and return the saved name, or an empty string if there is none.

    The name is kept on disk until the next base backup, because once later files are archived, no check would find the gap again.
    """
    marker = data_dir / "pg_wal" / f"{timeline:08X}.quorate-gap"
    if _was_backed_up(data_dir, timeline):
        marker.unlink(missing_ok=True)
    elif lost and not marker.exists():
        files.write_durably(marker, lost.encode())
    return files.read_bytes(marker).decode(errors="replace") if marker.exists() else ""


def _was_backed_up(data_dir: Path, timeline: int) -> bool:
    """Return whether a backup history file shows a base backup of this primary on its current timeline."""
    backups = (data_dir / "pg_wal").glob(f"{timeline:08X}*.backup")
    return any(f"LABEL: {COPY_LABEL}\n".encode() not in files.read_bytes(backup) for backup in backups)
