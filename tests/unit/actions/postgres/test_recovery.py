from dataclasses import replace
from pathlib import Path

from actions.postgres.recovery import LOCK_SETTING, lock, unlock, was_primary, write_primary_marker
from tests.unit.actions.examples import instance


def test_a_lock_comes_last_once_and_leaves_every_other_line(tmp_path: Path) -> None:
    auto = tmp_path / "postgresql.auto.conf"
    auto.write_text("# a comment\nsuperuser_reserved_connections = 5\n")
    lock(tmp_path)
    lock(tmp_path)
    assert auto.read_bytes() == b"# a comment\nsuperuser_reserved_connections = 5\n" + LOCK_SETTING.encode() + b"\n"
    unlock(tmp_path)
    assert auto.read_text() == "# a comment\nsuperuser_reserved_connections = 5\n"


def test_what_was_never_locked_is_not_written(tmp_path: Path) -> None:
    unlock(tmp_path)
    assert not (tmp_path / "postgresql.auto.conf").exists()


def test_a_primary_is_known_until_another_timeline_is_here(tmp_path: Path) -> None:
    own = replace(instance(), data_dir=tmp_path)
    (tmp_path / "pg_wal").mkdir()
    (tmp_path / "pg_wal" / "000000020000000000000003").touch()
    assert not was_primary(own)
    write_primary_marker(own)
    write_primary_marker(own)
    assert was_primary(own)
    assert not was_primary(replace(own, node="another"))
    (tmp_path / "pg_wal" / "000000030000000000000003").touch()
    assert not was_primary(own)
