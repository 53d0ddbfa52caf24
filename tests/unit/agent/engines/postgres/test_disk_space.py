"""Tests when a file system counts as nearly full or full."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.engines.postgres.disk_space import MIN_FREE_BYTES, DiskSpace


def test_a_folder_without_room_is_named_until_there_is_room_for_a_while(monkeypatch: pytest.MonkeyPatch) -> None:
    free = {"/data": 10 * MIN_FREE_BYTES, "/wal": MIN_FREE_BYTES}
    monkeypatch.setattr(os, "statvfs", lambda folder: SimpleNamespace(f_bavail=free[str(folder)], f_frsize=1))
    room = DiskSpace((Path("/data"), Path("/wal")))
    assert room.shortage() == ""
    free["/wal"] -= 1
    assert room.shortage() == "the file system of /wal is nearly full (32.0 MiB free)"
    free["/wal"] = 2 * MIN_FREE_BYTES - 1
    assert room.shortage() == "the file system of /wal is nearly full (64.0 MiB free)"
    free["/wal"] += 1
    assert room.shortage() == ""
    free["/wal"] = MIN_FREE_BYTES
    assert room.shortage() == ""


def test_only_one_without_a_block_left_is_said_to_fail_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    """A leader without a failover candidate keeps running on its last 30 MB, so paging an operator at that point would be a false alarm."""
    free = MIN_FREE_BYTES - 1
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_bavail=free, f_frsize=1))
    assert DiskSpace((Path("/data"),)).exhausted() == ""
    free = 0
    assert DiskSpace((Path("/data"),)).exhausted() == "the file system of /data is full"
    assert DiskSpace((Path("/data"),)).shortage() == "the file system of /data is full (0 B free)"


def test_what_cannot_be_asked_is_no_reason_to_step_aside(tmp_path: Path) -> None:
    assert DiskSpace((tmp_path / "gone", tmp_path)).shortage() == ""
