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

from actions.ownership import created
from actions.postgres.files import segment_place
from agent.toolkit.files import sync_folder

_PAGE = struct.Struct("=HHIQI4x")
"""A page's head: magic number, flags, timeline, address, how much of a record goes on here."""
_FILE = struct.Struct("=QII")
"""What the first page has after that: system identifier, size of a file, size of a page."""
_LENGTH = struct.Struct("=I")
"""What a record begins with."""


def leaves_its_file(data_dir: Path, timeline: int, switch_lsn: int) -> bool:
    """Whether what is here of `timeline` from `switch_lsn` on is the beginning of a record that goes on in the next file."""
    try:
        path = _segment(data_dir, timeline, switch_lsn)
        with path.open("rb") as file:
            size, page_size = map(int, _FILE.unpack(file.read(_PAGE.size + _FILE.size)[_PAGE.size :])[1:])
            begin = switch_lsn % size
            last_page = size - page_size
            if begin % page_size == 0:
                begin += _PAGE.size if begin else _PAGE.size + _FILE.size
            file.seek(begin)
            length: int = _LENGTH.unpack(file.read(_LENGTH.size))[0]
            file.seek(last_page)
            address: int = _PAGE.unpack(file.read(_PAGE.size))[3]
    except (FileNotFoundError, struct.error):
        return False
    later_pages = last_page // page_size - begin // page_size
    is_whole_file = address == switch_lsn - switch_lsn % size + last_page
    return is_whole_file and length > size - begin - later_pages * _PAGE.size


def begin_timeline(data_dir: Path, parent: int, switch_lsn: int, child: int) -> None:
    """Give `child` its first file, from its parent's. The server has to be down, and to have come to `switch_lsn`."""
    old = _segment(data_dir, parent, switch_lsn)
    # a start removes what begins like this
    size = old.stat().st_size
    draft = old.with_name("xlogtemp.quorate")
    draft.unlink(missing_ok=True)
    with created(draft, data_dir.stat()) as file:
        with old.open("rb") as source:
            shutil.copyfileobj(source, file)
        file.truncate(switch_lsn % size)
        os.posix_fallocate(file.fileno(), 0, size)
        os.fsync(file.fileno())
    draft.rename(old.with_name(f"{child:08X}{old.name[8:]}"))
    sync_folder(old.parent)


def _segment(data_dir: Path, timeline: int, lsn: int) -> Path:
    """The file that has this place of this timeline; FileNotFoundError where none of the timeline is here."""
    for path in (data_dir / "pg_wal").glob(f"{timeline:08X}{'?' * 16}"):
        size = path.stat().st_size
        return path.with_name(f"{timeline:08X}{segment_place(lsn // size, size)}")
    raise FileNotFoundError(f"no WAL of timeline {timeline}")
