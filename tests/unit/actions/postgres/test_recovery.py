from dataclasses import replace
from pathlib import Path

from actions.postgres.recovery import LOCK_SETTING, lock, unlock, was_primary, write_primary_marker
from tests.unit.actions.examples import instance


def test_lock_setting_is_appended_once_and_other_lines_are_kept(tmp_path: Path) -> None:
    auto_conf = tmp_path / "postgresql.auto.conf"
    auto_conf.write_text("# a comment\nsuperuser_reserved_connections = 5\n")
    lock(tmp_path)
    lock(tmp_path)
    assert auto_conf.read_bytes() == b"# a comment\nsuperuser_reserved_connections = 5\n" + LOCK_SETTING.encode() + b"\n"
    unlock(tmp_path)
    assert auto_conf.read_text() == "# a comment\nsuperuser_reserved_connections = 5\n"


def test_unlock_without_a_lock_writes_nothing(tmp_path: Path) -> None:
    unlock(tmp_path)
    assert not (tmp_path / "postgresql.auto.conf").exists()


def test_primary_marker_is_valid_until_a_newer_timeline_appears(tmp_path: Path) -> None:
    local = replace(instance(), data_dir=tmp_path)
    (tmp_path / "pg_wal").mkdir()
    (tmp_path / "pg_wal" / "000000020000000000000003").touch()
    assert not was_primary(local)
    write_primary_marker(local)
    write_primary_marker(local)
    assert was_primary(local)
    assert not was_primary(replace(local, node="another"))
    (tmp_path / "pg_wal" / "000000030000000000000003").touch()
    assert not was_primary(local)
