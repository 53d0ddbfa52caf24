import struct
from pathlib import Path

import pytest

from actions.postgres import half_record
from actions.postgres.files import segment_suffix

PAGE = 8192
SIZE = 8 * PAGE
BEGIN = 3 * SIZE
HEAD = 24
FIRST_HEAD = 40


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    (tmp_path / "pg_wal").mkdir()
    return tmp_path


def wal_file(data_dir: Path, timeline: int) -> Path:
    return data_dir / "pg_wal" / f"{timeline:08X}{segment_suffix(3, SIZE)}"


def receive(data_dir: Path, switch: int, length: int, pages: int = 8) -> None:
    """Write the first `pages` pages of timeline 1's segment, with the start of a record of `length` bytes at `switch`."""
    content = bytearray(SIZE)
    for page in range(pages):
        struct.pack_into("=HHIQI4x", content, page * PAGE, 0xD118, 2 * (page == 0), 1, BEGIN + page * PAGE, 0)
    struct.pack_into("=QII", content, HEAD, 7, SIZE, PAGE)
    struct.pack_into("=I", content, switch - BEGIN, length)
    wal_file(data_dir, 1).write_bytes(content)


MIDDLE = BEGIN + 5 * PAGE + 800
ROOM = 3 * PAGE - 800 - 2 * HEAD
"""The record bytes that fit after MIDDLE. The two pages that follow each start with a header."""


@pytest.mark.parametrize(
    ("switch", "length", "leaves"),
    [
        (MIDDLE, 0, False),
        (MIDDLE, ROOM, False),
        (MIDDLE, ROOM + 1, True),
        (BEGIN + SIZE - 8, 9, True),
        (BEGIN + SIZE - 8, 8, False),
    ],
)
def test_a_record_that_does_not_fit_goes_on_in_the_next_file(data_dir: Path, switch: int, length: int, leaves: bool) -> None:
    receive(data_dir, switch, length)
    assert half_record.record_spans_segments(data_dir, 1, switch) is leaves


@pytest.mark.parametrize(("page", "head"), [(0, FIRST_HEAD), (4, HEAD)])
def test_a_record_at_the_beginning_of_a_page_stands_after_its_head(data_dir: Path, page: int, head: int) -> None:
    receive(data_dir, BEGIN + page * PAGE + head, SIZE)
    assert half_record.record_spans_segments(data_dir, 1, BEGIN + page * PAGE)


def test_a_file_that_was_not_received_whole_is_streamed_from_its_beginning(data_dir: Path) -> None:
    receive(data_dir, MIDDLE, SIZE, pages=7)
    assert not half_record.record_spans_segments(data_dir, 1, MIDDLE)


def test_what_is_not_here_is_no_half(data_dir: Path) -> None:
    assert not half_record.record_spans_segments(data_dir, 1, MIDDLE)
    receive(data_dir, MIDDLE, SIZE)
    assert not half_record.record_spans_segments(data_dir, 1, BEGIN + SIZE)


def test_the_new_timeline_begins_with_what_the_old_one_has_up_to_the_switch(data_dir: Path) -> None:
    receive(data_dir, MIDDLE, SIZE)
    half_record.create_first_segment(data_dir, 1, MIDDLE, 2)
    old, new = (wal_file(data_dir, timeline).read_bytes() for timeline in (1, 2))
    assert new == old[: MIDDLE - BEGIN].ljust(SIZE, b"\0")
    assert sorted(path.name for path in (data_dir / "pg_wal").iterdir()) == [wal_file(data_dir, timeline).name for timeline in (1, 2)]
