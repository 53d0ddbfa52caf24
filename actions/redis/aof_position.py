"""Record the position in the group's history that an append-only file has reached.

Redis writes no replication ID into that file, so a server that starts from it cannot tell how recent its data is. Records beside the file
state that at a given size it held the stream up to an offset of a timeline. If the file loses its end in a power failure, an older record
still applies; none applies to a different file (a rewrite, a copy or a backup). All functions block.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple

from actions.base import ActionError
from actions.redis import files

DATES_FILE = "quorate.dates"
KEPT_DATES = 8


class AofPosition(NamedTuple):
    """An append-only file of this size holds the stream up to `offset` of `timeline`."""

    inode: int
    bytes: int
    timeline: int
    offset: int
    is_final: bool = False
    """The primary was stopped cleanly there, so the file holds nothing more."""


def newest_file(config_file: Path, data_dir: Path) -> Path | None:
    """Return the append-only file that is being written. Redis 7 has several numbered ones in a directory; older versions have one."""
    name = files.setting(config_file, "appendfilename") or "appendonly.aof"
    folder = data_dir / (files.setting(config_file, "appenddirname") or files.DATA["appenddirname"])
    numbered = ((part.name.split(".")[-3], part) for part in folder.glob(f"{name}.*.incr.aof"))
    parts = [(int(number), part) for number, part in numbered if number.isdecimal()]
    if parts:
        return max(parts)[1]
    single = data_dir / name
    return single if single.is_file() else None


def note_date(config_file: Path, data_dir: Path, timeline: int, offset: int, unwritten_bytes: int, *, is_final: bool = False) -> None:
    """Durably record that the file holds the stream up to `offset` once it has grown by `unwritten_bytes`."""
    file = newest_file(config_file, data_dir)
    if file is None:
        return
    now = file.stat()
    date = AofPosition(now.st_ino, now.st_size + unwritten_bytes, timeline, offset, is_final)
    dates = _read(data_dir)
    if dates[-1:] == (date,):
        return
    still_true = [each for each in dates if each.inode == date.inode and each.bytes <= date.bytes and each[1:] != date[1:]]
    rows = [each if each.is_final else each[:-1] for each in [*still_true, date][-KEPT_DATES:]]  # the format that earlier versions can read
    files.replace(data_dir / DATES_FILE, json.dumps(rows), durable=True)


def last_date(config_file: Path, data_dir: Path) -> AofPosition | None:
    """Return the position that the file has at least reached, or None if no record applies to it."""
    try:
        file = newest_file(config_file, data_dir)
        now = None if file is None else file.stat()
    except (OSError, ActionError):
        return None
    for date in reversed(_read(data_dir)):
        if now is not None and date.inode == now.st_ino and date.bytes <= now.st_size:
            return date._replace(is_final=date.is_final and date.bytes == now.st_size)
    return None


def _read(data_dir: Path) -> tuple[AofPosition, ...]:
    """Return the recorded positions, or none if the file is missing or invalid."""
    try:
        return tuple(_date_of(*each) for each in json.loads(files.read(data_dir / DATES_FILE)))
    except (ActionError, ValueError, TypeError):
        return ()


def _date_of(inode: int, size: int, timeline: int, offset: int, *more: object) -> AofPosition:
    return AofPosition(int(inode), int(size), int(timeline), int(offset), more == (True,))
