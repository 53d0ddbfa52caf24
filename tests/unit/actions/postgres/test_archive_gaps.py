import sys

import pytest

from actions.postgres.archive_gaps import complete_files
from actions.postgres.archive_history import History, segment_name

SIZE = 1 << 20
NAME = segment_name(1, 5, SIZE)


@pytest.mark.parametrize(
    ("first_page", "is_ready", "history", "replayed_lsn", "is_complete"),
    [
        pytest.param(5, False, History(1), 6 * SIZE, True, id="replayed"),
        pytest.param(5, False, History(1), 6 * SIZE - 1, False, id="half received"),
        pytest.param(5, False, History(2, ((1, 5 * SIZE + 99),)), 9 * SIZE, False, id="the member switched timelines in this segment"),
        pytest.param(2, False, History(1), 9 * SIZE, False, id="recycled"),
        pytest.param(5, True, History(0), 0, True, id="left for the archiver of a stopped server"),
    ],
)
def test_only_complete_wal_segments_are_offered_for_archiving(tmp_path, first_page, is_ready, history, replayed_lsn, is_complete):
    wal = tmp_path / "pg_wal"
    (wal / "archive_status").mkdir(parents=True)
    (wal / NAME).write_bytes((bytes(8) + (first_page * SIZE).to_bytes(8, sys.byteorder)).ljust(SIZE, b"\0"))
    (wal / "archive_status" / f"{NAME}.{'ready' if is_ready else 'done'}").touch()
    names = (NAME, segment_name(1, 6, SIZE), "archive_status", f"../pg_wal/{NAME}")
    assert complete_files(tmp_path, names, history, replayed_lsn) == [wal / NAME] * is_complete
