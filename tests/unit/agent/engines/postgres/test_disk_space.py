"""Tests when a file system counts as nearly full or full."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.engines.postgres.reader import MIN_FREE_BYTES, DiskSpace


def test_shortage_is_reported_until_twice_the_minimum_is_free(monkeypatch: pytest.MonkeyPatch) -> None:
    free_bytes = {"/data": 10 * MIN_FREE_BYTES, "/wal": MIN_FREE_BYTES}
    monkeypatch.setattr(os, "statvfs", lambda directory: SimpleNamespace(f_bavail=free_bytes[str(directory)], f_frsize=1))
    disk_space = DiskSpace((Path("/data"), Path("/wal")))
    assert disk_space.shortage() == ""
    free_bytes["/wal"] -= 1
    assert disk_space.shortage() == "the file system of /wal is nearly full (32.0 MiB free)"
    free_bytes["/wal"] = 2 * MIN_FREE_BYTES - 1
    assert disk_space.shortage() == "the file system of /wal is nearly full (64.0 MiB free)"
    free_bytes["/wal"] += 1
    assert disk_space.shortage() == ""
    free_bytes["/wal"] = MIN_FREE_BYTES
    assert disk_space.shortage() == ""


def test_only_a_completely_full_file_system_counts_as_exhausted(monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader without a failover candidate keeps running on its last 30 MB, so paging an operator at that point would be a false alarm."""
    free_bytes = MIN_FREE_BYTES - 1
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_bavail=free_bytes, f_frsize=1))
    assert DiskSpace((Path("/data"),)).exhausted() == ""
    free_bytes = 0
    assert DiskSpace((Path("/data"),)).exhausted() == "the file system of /data is full"
    assert DiskSpace((Path("/data"),)).shortage() == "the file system of /data is full (0 B free)"


def test_directory_that_cannot_be_checked_reports_no_shortage(tmp_path: Path) -> None:
    assert DiskSpace((tmp_path / "gone", tmp_path)).shortage() == ""
