from pathlib import Path

import pytest

from actions.postgres import external_directories


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    """A version 16 cluster whose tablespace and WAL are in other directories, which also contain unrelated files."""
    for name in ("fast/PG_16_202307071/1/1", "fast/PG_15_202209061/1", "fast/mine", "fast/quorate-n1-1/PG_16_202307071/1", "wal/0001"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    for name in ("wal/archive_status", "wal/lost+found", "wal/quorate-n1-1", "data/pg_tblspc"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "data/PG_VERSION").write_text("16\n")
    (tmp_path / "data/pg_tblspc/16400").symlink_to(tmp_path / "fast")
    (tmp_path / "data/pg_wal").symlink_to(tmp_path / "wal")
    return tmp_path / "data"


def names(directory: Path) -> list[str]:
    return sorted(path.name for path in directory.iterdir())


def test_base_backup_alternates_between_two_external_directories() -> None:
    first = external_directories.alternate_directory(Path("/fast"), "n1")
    second = external_directories.alternate_directory(first, "n1")
    assert (first, second) == (Path("/fast/quorate-n1-1"), Path("/fast/quorate-n1-2"))
    assert external_directories.alternate_directory(second, "n1") == first
    assert external_directories.alternate_directory(first, "n2") not in (first, second)


def test_a_tablespace_stays_on_this_members_own_disk(data_dir: Path) -> None:
    mapping = external_directories.tablespace_mapping(data_dir, "n1", {16400: "/there/fast", 16500: "/there/new"})
    assert external_directories.has_tablespace_in(data_dir, str(data_dir.parent / "fast"))
    assert not external_directories.has_tablespace_in(data_dir, "/there/fast")
    assert mapping == {"/there/fast": data_dir.parent / "fast/quorate-n1-1", "/there/new": Path("/there/new/quorate-n1-1")}


def test_only_this_clusters_linked_files_are_removed(data_dir: Path) -> None:
    external_directories.remove_linked_files(data_dir)
    external_directories.remove_linked_files(data_dir)
    assert names(data_dir.parent / "fast") == ["PG_15_202209061", "mine", "quorate-n1-1"]
    assert names(data_dir.parent / "wal") == ["lost+found", "quorate-n1-1"]


def test_directory_created_by_an_earlier_copy_is_removed_entirely(data_dir: Path) -> None:
    link = data_dir / "pg_tblspc/16400"
    link.unlink()
    link.symlink_to(data_dir.parent / "fast/quorate-n1-1")
    external_directories.remove_linked_files(data_dir)
    assert names(data_dir.parent / "fast") == ["PG_15_202209061", "PG_16_202307071", "mine"]


def test_removing_linked_files_keeps_a_pg_wal_that_is_not_a_symlink(data_dir: Path) -> None:
    (data_dir / "pg_wal").unlink()
    (data_dir / "pg_wal").mkdir()
    (data_dir / "pg_wal/0001").touch()
    external_directories.remove_linked_files(data_dir)
    assert external_directories.link_target(data_dir, "pg_wal") is None
    assert names(data_dir / "pg_wal") == ["0001"]
    assert external_directories.has_tablespaces(data_dir)
