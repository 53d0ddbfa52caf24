"""Handle a partial WAL record from a failed primary that continues in a segment that the new primary's history never reaches.

Postgres keeps requesting that next segment from the new primary and does not reread the start of the record. Once the primary has written
that far, the standby panics, because it has the second segment of the new timeline but not the first. (Seen on 15 and 18. A bulk load often
ends like this, because a primary flushes each full segment.) This module creates the new timeline's first segment as a promotion would: the
old segment up to the switch point, and nothing after it. The next start reads it.
"""

from __future__ import annotations

import os
import shutil
import struct
from pathlib import Path

from actions.ownership import set_owner_like
from actions.postgres.files import segment_suffix
from agent.toolkit.files import replacing

_PAGE_HEADER = struct.Struct("=HHIQI4x")
"""A WAL page header: magic number, flags, timeline, page address, and the remaining length of a continued record."""
_LONG_HEADER = struct.Struct("=QII")
"""The additional fields of a segment's first page: system identifier, segment size and page size."""
_RECORD_LENGTH = struct.Struct("=I")
"""The first field of a WAL record: its total length."""


def record_spans_segments(data_dir: Path, timeline: int, switch_lsn: int) -> bool:
    """Return whether the local WAL of `timeline` at `switch_lsn` starts a record that continues in the next segment."""
    try:
        path = _segment_path(data_dir, timeline, switch_lsn)
        with path.open("rb") as file:
            size, page_size = map(int, _LONG_HEADER.unpack(file.read(_PAGE_HEADER.size + _LONG_HEADER.size)[_PAGE_HEADER.size :])[1:])
            offset = switch_lsn % size
            last_page = size - page_size
            if offset % page_size == 0:
                offset += _PAGE_HEADER.size if offset else _PAGE_HEADER.size + _LONG_HEADER.size
            file.seek(offset)
            length: int = _RECORD_LENGTH.unpack(file.read(_RECORD_LENGTH.size))[0]
            file.seek(last_page)
            address: int = _PAGE_HEADER.unpack(file.read(_PAGE_HEADER.size))[3]
    except FileNotFoundError, struct.error:
        return False
    later_pages = last_page // page_size - offset // page_size
    is_segment_complete = address == switch_lsn - switch_lsn % size + last_page
    return is_segment_complete and length > size - offset - later_pages * _PAGE_HEADER.size


def create_first_segment(data_dir: Path, parent: int, switch_lsn: int, child: int) -> None:
    """Create the first segment of timeline `child` from its parent's. The server must be down and must have reached `switch_lsn`."""
    parent_segment = _segment_path(data_dir, parent, switch_lsn)
    size = parent_segment.stat().st_size
    temporary = parent_segment.with_name("xlogtemp.quorate")  # Postgres removes files with this prefix at startup
    with replacing(parent_segment.with_name(f"{child:08X}{parent_segment.name[8:]}"), temporary, durable=True) as file:
        set_owner_like(file.fileno(), data_dir.stat())
        with parent_segment.open("rb") as source:
            shutil.copyfileobj(source, file)
        file.truncate(switch_lsn % size)
        os.posix_fallocate(file.fileno(), 0, size)


def _segment_path(data_dir: Path, timeline: int, lsn: int) -> Path:
    """Return the path of the segment that contains `lsn`. Raises FileNotFoundError if pg_wal has no segment of `timeline`."""
    for path in (data_dir / "pg_wal").glob(f"{timeline:08X}{'?' * 16}"):
        size = path.stat().st_size
        return path.with_name(f"{timeline:08X}{segment_suffix(lsn // size, size)}")
    raise FileNotFoundError(f"no WAL of timeline {timeline}")
