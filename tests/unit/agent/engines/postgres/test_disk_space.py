"""Tests when a file system counts as nearly full or full."""

from pathlib import Path

from agent.engines.postgres.reader import MIN_FREE_BYTES, DiskSpace
from agent.engines.postgres.server_files import free_space


def test_shortage_is_reported_until_twice_the_minimum_is_free() -> None:
    free_bytes = {Path("/data"): 10 * MIN_FREE_BYTES, Path("/wal"): MIN_FREE_BYTES}
    disk_space = DiskSpace((Path("/data"), Path("/wal")))
    assert disk_space.shortage(free_bytes) == ""
    free_bytes[Path("/wal")] -= 1
    assert disk_space.shortage(free_bytes) == "the file system of /wal is nearly full (32.0 MiB free)"
    free_bytes[Path("/wal")] = 2 * MIN_FREE_BYTES - 1
    assert disk_space.shortage(free_bytes) == "the file system of /wal is nearly full (64.0 MiB free)"
    free_bytes[Path("/wal")] += 1
    assert disk_space.shortage(free_bytes) == ""
    free_bytes[Path("/wal")] = MIN_FREE_BYTES
    assert disk_space.shortage(free_bytes) == ""


def test_only_a_completely_full_file_system_counts_as_exhausted() -> None:
    """A leader without a failover candidate keeps running on its last 30 MB, so paging an operator at that point would be a false alarm."""
    free_bytes = MIN_FREE_BYTES - 1
    assert DiskSpace((Path("/data"),)).exhausted({Path("/data"): free_bytes}) == ""
    free_bytes = 0
    assert DiskSpace((Path("/data"),)).exhausted({Path("/data"): free_bytes}) == "the file system of /data is full"
    assert DiskSpace((Path("/data"),)).shortage({Path("/data"): free_bytes}) == "the file system of /data is full (0 B free)"


def test_directory_that_cannot_be_checked_reports_no_shortage(tmp_path: Path) -> None:
    directories = (tmp_path / "gone", tmp_path)
    assert DiskSpace(directories).shortage(free_space(directories)) == ""
