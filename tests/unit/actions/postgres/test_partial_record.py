import struct
from pathlib import Path

import pytest

from actions.postgres import partial_record
from actions.postgres.files import segment_suffix

PAGE = 8192
SIZE = 8 * PAGE
SEGMENT_START = 3 * SIZE
PAGE_HEADER_BYTES = 24
LONG_PAGE_HEADER_BYTES = 40


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    (tmp_path / "pg_wal").mkdir()
    return tmp_path


def wal_file(data_dir: Path, timeline: int) -> Path:
    return data_dir / "pg_wal" / f"{timeline:08X}{segment_suffix(3, SIZE)}"


def receive(data_dir: Path, switch: int, length: int, pages: int = 8) -> None:
    """Write a WAL segment of timeline 1 with `pages` valid pages, in which a record of `length` bytes starts at the LSN `switch`."""
    content = bytearray(SIZE)
    for page in range(pages):
        struct.pack_into("=HHIQI4x", content, page * PAGE, 0xD118, 2 * (page == 0), 1, SEGMENT_START + page * PAGE, 0)
    struct.pack_into("=QII", content, PAGE_HEADER_BYTES, 7, SIZE, PAGE)
    struct.pack_into("=I", content, switch - SEGMENT_START, length)
    wal_file(data_dir, 1).write_bytes(content)


MIDDLE = SEGMENT_START + 5 * PAGE + 800
REMAINING_BYTES = 3 * PAGE - 800 - 2 * PAGE_HEADER_BYTES
"""The record bytes that fit after MIDDLE. The two pages that follow each start with a header."""


@pytest.mark.parametrize(
    ("switch", "length", "spans"),
    [
        (MIDDLE, 0, False),
        (MIDDLE, REMAINING_BYTES, False),
        (MIDDLE, REMAINING_BYTES + 1, True),
        (SEGMENT_START + SIZE - 8, 9, True),
        (SEGMENT_START + SIZE - 8, 8, False),
    ],
)
def test_record_that_does_not_fit_spans_into_the_next_segment(data_dir: Path, switch: int, length: int, spans: bool) -> None:
    receive(data_dir, switch, length)
    assert partial_record.record_spans_segments(data_dir, 1, switch) is spans


@pytest.mark.parametrize(("page", "header_bytes"), [(0, LONG_PAGE_HEADER_BYTES), (4, PAGE_HEADER_BYTES)])
def test_record_at_the_start_of_a_page_is_read_after_the_page_header(data_dir: Path, page: int, header_bytes: int) -> None:
    receive(data_dir, SEGMENT_START + page * PAGE + header_bytes, SIZE)
    assert partial_record.record_spans_segments(data_dir, 1, SEGMENT_START + page * PAGE)


def test_record_in_a_partly_received_segment_does_not_count_as_spanning(data_dir: Path) -> None:
    receive(data_dir, MIDDLE, SIZE, pages=7)
    assert not partial_record.record_spans_segments(data_dir, 1, MIDDLE)


def test_record_in_a_missing_segment_does_not_count_as_spanning(data_dir: Path) -> None:
    assert not partial_record.record_spans_segments(data_dir, 1, MIDDLE)
    receive(data_dir, MIDDLE, SIZE)
    assert not partial_record.record_spans_segments(data_dir, 1, SEGMENT_START + SIZE)


def test_first_segment_of_a_new_timeline_copies_the_old_one_up_to_the_switch(data_dir: Path) -> None:
    receive(data_dir, MIDDLE, SIZE)
    partial_record.create_first_segment(data_dir, 1, MIDDLE, 2)
    old, new = (wal_file(data_dir, timeline).read_bytes() for timeline in (1, 2))
    assert new == old[: MIDDLE - SEGMENT_START].ljust(SIZE, b"\0")
    assert sorted(path.name for path in (data_dir / "pg_wal").iterdir()) == [wal_file(data_dir, timeline).name for timeline in (1, 2)]
