"""Where tests keep their files. On a disk, a test that copies data mostly waits, and delays the fsyncs of all other tests."""

from __future__ import annotations

import os
import shutil
import tempfile
import time

MEMORY = "/dev/shm"
DISK = "/tmp"
DEFAULT_TIER_BYTES = 2 << 30
ALL_TIERS_BYTES = 8 << 30
"""The space that all concurrent tests need."""
SLOW_FSYNC_S = 0.005
"""Typical of a spinning disk, or of a cloud volume with few IOPS."""
FSYNC_COUNT = 40


def scratch_base(needed_bytes: int) -> str:
    """Return /dev/shm if it has enough space, or else /tmp."""
    return MEMORY if os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > needed_bytes else DISK


def is_slow(directory: str) -> bool:
    """Return whether tests that share this file system would make each other miss the agent's deadlines."""
    with tempfile.TemporaryFile(dir=directory) as file:
        began_s = time.monotonic()
        for _ in range(FSYNC_COUNT):
            os.write(file.fileno(), b"x")
            os.fsync(file.fileno())
        return time.monotonic() - began_s > FSYNC_COUNT * SLOW_FSYNC_S
