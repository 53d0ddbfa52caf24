import json
from pathlib import Path

import pytest

from actions.redis.aof_position import MAX_POSITIONS, POSITIONS_FILE, AofPosition, current_aof_file, last_position, record_position


def grow(file: Path, size: int) -> None:
    file.parent.mkdir(exist_ok=True)
    with file.open("ab") as opened:
        opened.truncate(size)


@pytest.fixture
def config(tmp_path: Path) -> Path:
    file = tmp_path / "redis.conf"
    file.write_text('appendonly yes\nappendfilename "all.aof"\n')
    return file


def test_current_aof_file_is_the_newest_incremental_file(config: Path, tmp_path: Path) -> None:
    assert current_aof_file(config, tmp_path) is None
    grow(tmp_path / "all.aof", 9)
    assert current_aof_file(config, tmp_path) == tmp_path / "all.aof"
    for name in ("all.aof.9.incr.aof", "all.aof.10.incr.aof", "all.aof.11.base.rdb", "other.aof.12.incr.aof", "all.aof.x.incr.aof"):
        grow(tmp_path / "appendonlydir" / name, 9)
    assert current_aof_file(config, tmp_path) == tmp_path / "appendonlydir" / "all.aof.10.incr.aof"


def test_truncated_file_falls_back_to_an_older_recorded_position(config: Path, tmp_path: Path) -> None:
    file = tmp_path / "all.aof"
    for size, offset in ((100, 90), (200, 190)):
        grow(file, size)
        record_position(config, tmp_path, 3, offset, 5)
    assert last_position(config, tmp_path) == AofPosition(file.stat().st_ino, 105, 3, 90), (
        "data that has not been written yet does not count"
    )
    grow(file, 205)
    assert last_position(config, tmp_path) == AofPosition(file.stat().st_ino, 205, 3, 190)
    grow(file, 104)
    assert last_position(config, tmp_path) is None
    record_position(config, tmp_path, 4, 60, 0)
    grow(file, 300)
    assert last_position(config, tmp_path) == AofPosition(file.stat().st_ino, 104, 4, 60), (
        "positions in the truncated part are no longer valid"
    )


def test_recorded_position_does_not_apply_to_a_replaced_file(config: Path, tmp_path: Path) -> None:
    file = tmp_path / "all.aof"
    grow(file, 100)
    record_position(config, tmp_path, 3, 90, 0)
    copy = tmp_path / "copy"
    copy.write_bytes(file.read_bytes())
    copy.rename(file)
    assert last_position(config, tmp_path) is None
    record_position(config, tmp_path, 4, 10, 0)
    assert json.loads((tmp_path / POSITIONS_FILE).read_text()) == [[file.stat().st_ino, 100, 4, 10, False]], (
        "the positions of the replaced file are discarded"
    )


@pytest.mark.parametrize("text", ["", "{", "[1]", "[[1, 2]]", '[["a", 1, 1, 1]]', "7"])
def test_damaged_positions_file_is_ignored_and_overwritten(config: Path, tmp_path: Path, text: str) -> None:
    grow(tmp_path / "all.aof", 100)
    (tmp_path / POSITIONS_FILE).write_text(text)
    assert last_position(config, tmp_path) is None
    for offset in range(2 * MAX_POSITIONS):
        record_position(config, tmp_path, 3, offset, 0)
    assert last_position(config, tmp_path) == AofPosition((tmp_path / "all.aof").stat().st_ino, 100, 3, 2 * MAX_POSITIONS - 1)
    assert (tmp_path / POSITIONS_FILE).read_text().count("[") == 1 + MAX_POSITIONS


def test_the_position_after_a_clean_stop_is_final_until_the_file_changes(config: Path, tmp_path: Path) -> None:
    file = tmp_path / "all.aof"
    grow(file, 100)
    record_position(config, tmp_path, 3, 80, 0)
    record_position(config, tmp_path, 3, 90, 0, is_final=True)
    assert last_position(config, tmp_path) == AofPosition(file.stat().st_ino, 100, 3, 90, is_final=True)
    grow(file, 101)
    assert last_position(config, tmp_path) == AofPosition(file.stat().st_ino, 100, 3, 90, is_final=False)
