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

POSITIONS_FILE = "quorate.dates"
MAX_POSITIONS = 8


class AofPosition(NamedTuple):
    """An append-only file of this size holds the stream up to `offset` of `timeline`."""

    inode: int
    bytes: int
    timeline: int
    offset: int
    is_final: bool = False
    """The primary was stopped cleanly there, so the file holds nothing more."""


def current_aof_file(config_file: Path, data_dir: Path) -> Path | None:
    """Return the append-only file that is being written. Redis 7 has several numbered ones in a directory; older versions have one."""
    name = files.setting(config_file, "appendfilename") or "appendonly.aof"
    directory = data_dir / (files.setting(config_file, "appenddirname") or files.DATA_FILE_DEFAULTS["appenddirname"])
    numbered = ((part.name.split(".")[-3], part) for part in directory.glob(f"{name}.*.incr.aof"))
    parts = [(int(number), part) for number, part in numbered if number.isdecimal()]
    if parts:
        return max(parts)[1]
    legacy_file = data_dir / name
    return legacy_file if legacy_file.is_file() else None


def record_position(config_file: Path, data_dir: Path, timeline: int, offset: int, unwritten_bytes: int, *, is_final: bool = False) -> None:
    """Durably record which replication offset the append-only file has reached.

    The file contains everything up to `offset` once it has grown by another `unwritten_bytes`.
    """
    file = current_aof_file(config_file, data_dir)
    if file is None:
        return
    status = file.stat()
    position = AofPosition(status.st_ino, status.st_size + unwritten_bytes, timeline, offset, is_final)
    positions = _read_positions(data_dir)
    if positions[-1:] == (position,):
        return
    still_valid = [
        entry for entry in positions if entry.inode == position.inode and entry.bytes <= position.bytes and entry[1:] != position[1:]
    ]
    rows = [*still_valid, position][-MAX_POSITIONS:]
    files.replace(data_dir / POSITIONS_FILE, json.dumps(rows), durable=True)


def last_position(config_file: Path, data_dir: Path) -> AofPosition | None:
    """Return a lower bound for the replication position of the append-only file, or None if no recorded position applies to the file."""
    try:
        file = current_aof_file(config_file, data_dir)
        status = None if file is None else file.stat()
    except OSError, ActionError:
        return None
    for position in reversed(_read_positions(data_dir)):
        if status is not None and position.inode == status.st_ino and position.bytes <= status.st_size:
            return position._replace(is_final=position.is_final and position.bytes == status.st_size)
    return None


def _read_positions(data_dir: Path) -> tuple[AofPosition, ...]:
    """Return the recorded positions, or none if the file is missing or invalid."""
    try:
        return tuple(_parse_position(*entry) for entry in json.loads(files.read(data_dir / POSITIONS_FILE)))
    except ActionError, ValueError, TypeError:
        return ()


def _parse_position(inode: int, size: int, timeline: int, offset: int, *flags: object) -> AofPosition:
    return AofPosition(int(inode), int(size), int(timeline), int(offset), flags == (True,))
